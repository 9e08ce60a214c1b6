import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.BitSet;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.SplittableRandom;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * A producer of records with random keys, and a tailing consumer: KeyedLoad BOOTSTRAP TOPIC PARTITIONS.
 *
 * <p>Each line of input is a command: "load RATE SECONDS RECORDS_MAX", where a rate of 0 is unlimited,
 * or "probe", which writes to every partition. It prints a line of JSON once the consumer has
 * received every record. Any failure ends the process.
 */
public final class KeyedLoad {
    private static final int VALUE_BYTES = 1024, TIMEOUT_S = 300;
    /** A probe retries at once, so that it measures the brokers and not its own backoff. */
    private static final Map<String, Object> PROBE = Map.of(
        "enable.idempotence", false, "retry.backoff.ms", 50, "retry.backoff.max.ms", 50, "reconnect.backoff.max.ms", 50,
        "max.block.ms", 1000 * TIMEOUT_S, "delivery.timeout.ms", 1000 * TIMEOUT_S);

    private static final SplittableRandom random = new SplittableRandom(1);
    private static final Semaphore received = new Semaphore(0);
    private static String bootstrap, topic;
    private static int partitions, sequence;

    public static void main(String[] args) throws InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        bootstrap = args[0];
        topic = args[1];
        partitions = Integer.parseInt(args[2]);
        new Thread(KeyedLoad::consume).start();
        var producer = producer(Map.of());
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            if (input.next().equals("load")) {
                run(producer, input.nextInt(), input.nextInt(), input.nextInt(), false);
            } else {
                try (var probe = producer(PROBE)) {
                    run(probe, 0, Integer.MAX_VALUE, partitions, true);
                }
            }
        }
        System.exit(0);
    }

    private static KafkaProducer<byte[], byte[]> producer(Map<String, Object> overrides) {
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap, "acks", "all", "linger.ms", 1));
        config.putAll(overrides);
        return new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
    }

    private static void run(KafkaProducer<byte[], byte[]> producer, int rate, int seconds, int recordsMax, boolean isProbe)
            throws InterruptedException {
        long[] latencies = new long[recordsMax];
        byte[] key = new byte[8], value = new byte[VALUE_BYTES];
        random.nextBytes(value);
        long start = System.nanoTime();
        int count = 0;
        while (count < recordsMax) {
            long due = rate == 0 ? System.nanoTime() : start + TimeUnit.SECONDS.toNanos(count) / rate;
            if (due - start >= TimeUnit.SECONDS.toNanos(seconds)) break;
            for (long remaining; (remaining = due - System.nanoTime()) > 0; ) LockSupport.parkNanos(remaining);
            int index = count++;
            // The producer copies both arrays before it returns.
            random.nextBytes(key);
            ByteBuffer.wrap(value).putInt(sequence++);
            producer.send(new ProducerRecord<>(topic, isProbe ? index : null, key, value), (metadata, error) -> {
                if (error != null) fail(error);
                latencies[index] = System.nanoTime() - due;
            });
        }
        producer.flush();
        long acknowledged = System.nanoTime();
        if (!received.tryAcquire(count, TIMEOUT_S, TimeUnit.SECONDS)) {
            throw new IllegalStateException("the consumer received only " + received.availablePermits() + " of " + count + " records");
        }
        long end = System.nanoTime();
        Arrays.sort(latencies, 0, count);
        System.out.printf(
            "{\"records\": %s, \"records_per_s\": %s, \"p50_us\": %s, \"p99_us\": %s, \"consumer_lag_s\": %s, \"batch_bytes\": %s}%n",
            count, count * 1e9 / (end - start), latencies[count / 2] / 1e3, latencies[(int) (count * 0.99)] / 1e3, (end - acknowledged) / 1e9,
            batchBytes(producer));
    }

    /** The average of up to a minute. The cost of a record depends on it more than on anything else. */
    private static Object batchBytes(KafkaProducer<?, ?> producer) {
        return producer.metrics().values().stream()
            .filter(metric -> metric.metricName().name().equals("batch-size-avg")).findAny().orElseThrow().metricValue();
    }

    private static void consume() {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(IntStream.range(0, partitions).mapToObj(partition -> new TopicPartition(topic, partition)).toList());
        // A duplicate must not hide a missing record.
        var seen = new BitSet();
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                int number = ByteBuffer.wrap(record.value()).getInt();
                if (!seen.get(number)) received.release();
                seen.set(number);
            }
        }
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
