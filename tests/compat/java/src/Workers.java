import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Tests share groups. A record is done once a broker confirms that a worker accepted it. If brokers
 * are killed or a partition moves to another member, a confirmation may be lost. Only such records
 * may be redelivered.
 */
public final class Workers {
    private static final int TIMEOUT_S = 60;
    private static final int PARTITIONS = 3;
    private static final int RECORDS = 3_000;

    private final Checks checks = new Checks();
    private final String bootstrap;
    private final String name = "compat-workers-" + Long.toHexString(ThreadLocalRandom.current().nextLong());
    private final Admin admin;
    /** Delivery count of each record. */
    private final Map<String, Integer> delivered = new ConcurrentHashMap<>();
    /**
     * Records that were accepted and confirmed, accepted with an unknown outcome, and redelivered
     * after confirmation.
     */
    private final Set<String> confirmed = ConcurrentHashMap.newKeySet();
    private final Set<String> unconfirmed = ConcurrentHashMap.newKeySet();
    private final Set<String> redelivered = ConcurrentHashMap.newKeySet();

    private Workers(String bootstrap) {
        this.bootstrap = bootstrap;
        this.admin = Admin.create(Checks.withCredentials(Map.of("bootstrap.servers", bootstrap)));
    }

    public static void main(String[] args) {
        var workers = new Workers(args.length == 2 ? args[1] : System.getenv("BOOTSTRAP"));
        workers.run();
        workers.admin.close();
        System.exit(workers.checks.finish());
    }

    private KafkaShareConsumer<String, String> consumer(String mode) {
        Map<String, Object> config = Checks.withCredentials(Map.of("bootstrap.servers", bootstrap, "group.id", name,
            "share.acknowledgement.mode", mode, "max.poll.records", 50));
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        return consumer;
    }

    private void write(int from, int to) throws Exception {
        try (var producer = new KafkaProducer<>(Checks.withCredentials(Map.of("bootstrap.servers", bootstrap)), new StringSerializer(), new StringSerializer())) {
            for (int i = from; i < to; i++) producer.send(new ProducerRecord<>(name, i % PARTITIONS, null, "job-" + i));
        }
    }

    private void run() {
        checks.check("workers: a group starts at the first record", () -> {
            admin.createTopics(List.of(new NewTopic(name, Optional.of(PARTITIONS), Optional.empty()))).all().get(TIMEOUT_S, TimeUnit.SECONDS);
            write(0, RECORDS);
            var group = new ConfigResource(ConfigResource.Type.GROUP, name);
            var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(group, List.of(earliest))).all().get(TIMEOUT_S, TimeUnit.SECONDS);
        });
        checks.check("workers: more of them than partitions do every job once, whatever they release or leave behind", () -> {
            var done = new AtomicBoolean();
            List<Thread> threads = new ArrayList<>();
            List<Throwable> failures = new ArrayList<>();
            for (int i = 0; i < 5; i++) {
                // The first worker leaves in the middle of its work.
                boolean leavesEarly = i == 0;
                threads.add(new Thread(() -> work(done, leavesEarly)));
            }
            for (Thread thread : threads) {
                thread.setUncaughtExceptionHandler((t, error) -> { synchronized (failures) { failures.add(error); } });
                thread.start();
            }
            int jobs = RECORDS;
            // Long enough for each broker to be killed once or twice.
            for (int second = 0; Sample.KILLS && second < 30; second++, jobs += 200) {
                write(jobs, jobs + 200);
                Thread.sleep(1000);
            }
            int written = jobs;
            try {
                Checks.eventually("every job is done", () -> remainingJobs(written) == 0 && hasNoLag());
            } finally {
                done.set(true);
                for (Thread thread : threads) thread.join();
                if (!failures.isEmpty()) throw new AssertionError(failures.get(0));
            }
            Checks.equal(redelivered, Set.of(), "records redelivered after confirmation");
            System.out.println("     " + jobs + " jobs, " + unconfirmed.size() + " of them without a confirmation");
        });
        checks.check("workers: the group has nothing left", () -> {
            Checks.eventually("no lag", this::hasNoLag);
            Checks.eventually("no members", () ->
                admin.describeShareGroups(List.of(name)).all().get(TIMEOUT_S, TimeUnit.SECONDS).get(name).members().isEmpty());
        });
        checks.check("workers: what is polled counts as accepted by the next poll", () -> {
            write(0, 30);
            List<String> seen = new ArrayList<>();
            try (var consumer = consumer("implicit")) {
                long deadline = System.nanoTime() + TIMEOUT_S * 1_000_000_000L;
                while (seen.stream().distinct().count() < 30 && System.nanoTime() < deadline) {
                    consumer.poll(Duration.ofMillis(200)).forEach(record -> seen.add(record.value()));
                }
            }
            Checks.equal(seen.stream().distinct().count(), 30L, "the number of records");
            if (!Sample.KILLS) Checks.equal(seen.size(), 30, "the number of deliveries");
        });
        checks.check("workers: the group is moved back, and deleted", () -> {
            Map<TopicPartition, Long> first = new HashMap<>();
            IntStream.range(0, PARTITIONS).forEach(partition -> first.put(new TopicPartition(name, partition), 0L));
            Checks.eventually("it is moved", () -> {
                admin.alterShareGroupOffsets(name, first).all().get(TIMEOUT_S, TimeUnit.SECONDS);
                return true;
            });
            try (var consumer = consumer("explicit")) {
                long deadline = System.nanoTime() + TIMEOUT_S * 1_000_000_000L;
                var records = consumer.poll(Duration.ofMillis(200));
                while (records.isEmpty() && System.nanoTime() < deadline) records = consumer.poll(Duration.ofMillis(200));
                Checks.equal(records.iterator().next().offset(), 0L, "the first offset");
                records.forEach(record -> consumer.acknowledge(record, AcknowledgeType.RENEW));
                consumer.commitSync();
            }
            admin.deleteShareGroupOffsets(name, Set.of(name)).all().get(TIMEOUT_S, TimeUnit.SECONDS);
            admin.deleteShareGroups(List.of(name)).all().get(TIMEOUT_S, TimeUnit.SECONDS);
            admin.deleteTopics(List.of(name)).all().get(TIMEOUT_S, TimeUnit.SECONDS);
        });
    }

    /** Accepts most records, releases some on first delivery, and renews the lock of others. */
    private void work(AtomicBoolean done, boolean leavesEarly) {
        try (var consumer = consumer("explicit")) {
            int polled = 0;
            while (!done.get()) {
                var records = consumer.poll(Duration.ofMillis(200));
                if (leavesEarly && !records.isEmpty() && ++polled == 3) return;
                Map<Integer, List<String>> accepted = new HashMap<>();
                for (var record : records) {
                    if (confirmed.contains(record.value())) redelivered.add(record.value());
                    int count = delivered.merge(record.value(), 1, Integer::sum);
                    if (count == 1 && record.offset() % 10 == 3) {
                        consumer.acknowledge(record, AcknowledgeType.RELEASE);
                    } else {
                        consumer.acknowledge(record, AcknowledgeType.ACCEPT);
                        accepted.computeIfAbsent(record.partition(), partition -> new ArrayList<>()).add(record.value());
                    }
                }
                consumer.commitSync().forEach((partition, error) -> {
                    if (error.isPresent() && !Sample.KILLS && rejectedAcknowledgements(consumer) > 0) throw error.get();
                    var acknowledged = accepted.remove(partition.partition());
                    if (acknowledged != null) (error.isPresent() ? unconfirmed : confirmed).addAll(acknowledged);
                });
                accepted.values().forEach(unconfirmed::addAll);
            }
        }
    }

    /**
     * Counts the acknowledgements that a broker rejected. Others fail inside the client, which does
     * not send them for partitions that have moved to another member.
     */
    private static double rejectedAcknowledgements(KafkaShareConsumer<String, String> consumer) {
        var totals = consumer.metrics().values().stream().filter(it -> it.metricName().name().equals("acknowledgements-error-total"));
        return totals.mapToDouble(it -> (double) it.metricValue()).max().orElseThrow();
    }

    /** Whether the group has no records left. */
    private boolean hasNoLag() throws Exception {
        try {
            var offsets = admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec())).partitionsToOffsetInfo(name).get(TIMEOUT_S, TimeUnit.SECONDS);
            return offsets.size() == PARTITIONS && offsets.values().stream().allMatch(it -> it.lag().equals(Optional.of(0L)));
        } catch (ExecutionException error) {
            if (!Sample.KILLS) throw error;
            return false;
        }
    }

    /** Counts the records that no worker has accepted. */
    private long remainingJobs(int jobs) {
        return IntStream.range(0, jobs).mapToObj(i -> "job-" + i).filter(job -> !confirmed.contains(job) && !unconfirmed.contains(job)).count();
    }
}
