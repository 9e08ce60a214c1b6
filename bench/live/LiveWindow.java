import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;
import org.apache.kafka.streams.state.WindowStore;

/** A steady load, and the Kafka Streams application that sums it in windows. Both run until they are killed. */
public class LiveWindow {
  static final int USERS = 1000;
  static final Duration WINDOW = Duration.ofSeconds(10);

  /** `load BOOTSTRAP ROWS_PER_S` or `streams BOOTSTRAP STATE_DIRECTORY`. */
  public static void main(String[] args) {
    if (args[0].equals("load")) {
      load(args[1], Integer.parseInt(args[2]));
    } else {
      streams(args[1], args[2]);
    }
  }

  /** The time of a row follows from its number, so each user has the same number of rows in each window. */
  static void load(String bootstrap, int rate) {
    var serializer = new StringSerializer();
    try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", bootstrap), serializer, serializer)) {
      producer.partitionsFor("events");
      long startMs = System.currentTimeMillis() / WINDOW.toMillis() * WINDOW.toMillis();
      long startNs = System.nanoTime();
      for (long row = 0; ; row++) {
        long aheadNs = startNs + row * 1_000_000_000 / rate - System.nanoTime();
        if (aheadNs > 0) {
          LockSupport.parkNanos(Math.max(aheadNs, 1_000_000));
        }
        String value = "{\"id\":" + row + ",\"pageid\":\"page_" + row % 97 + "\",\"amount\":" + row % 5000 / 100.0
            + ",\"referrer\":\"https://example.com/" + row % 13 + "\"}";
        producer.send(new ProducerRecord<>("events", null, startMs + row * 1000 / rate, "user_" + row % USERS, value));
      }
    }
  }

  static void streams(String bootstrap, String stateDirectory) {
    var mapper = new ObjectMapper();
    var builder = new StreamsBuilder();
    Materialized<String, byte[], WindowStore<Bytes, byte[]>> store = Materialized.with(Serdes.String(), Serdes.ByteArray());
    store.withStoreType(BuiltInDslStoreSuppliers.IN_MEMORY);
    builder.stream("events", Consumed.with(Serdes.String(), Serdes.ByteArray()))
        .groupByKey()
        .windowedBy(TimeWindows.ofSizeAndGrace(WINDOW, Duration.ofSeconds(1)))
        .aggregate(() -> new byte[16], (user, row, sums) -> add(sums, parse(mapper, row)), store)
        // Unlike EmitStrategy.onWindowClose(), this keeps the record cache, so the changelog gets one update per key and commit.
        .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
        .toStream()
        .map((window, sums) -> KeyValue.pair(window.key() + "@" + window.window().start(), toJson(ByteBuffer.wrap(sums))))
        .to("sums", Produced.with(Serdes.String(), Serdes.String()));
    var config = new Properties();
    config.putAll(Map.of("application.id", "live", "bootstrap.servers", bootstrap, "state.dir", stateDirectory,
        "processing.guarantee", "exactly_once_v2", "replication.factor", 3));
    // On two cores, a commit of 32 tasks takes longer than the default of 100 ms, and leaves no time for rows.
    config.put("commit.interval.ms", 2000);
    var streams = new KafkaStreams(builder.build(), config);
    streams.setStateListener((state, previous) -> System.out.println(state));
    streams.setUncaughtExceptionHandler(error -> {
      error.printStackTrace();
      return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
    });
    streams.start();
  }

  static JsonNode parse(ObjectMapper mapper, byte[] row) {
    try {
      return mapper.readTree(row);
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }

  static byte[] add(byte[] sums, JsonNode row) {
    var old = ByteBuffer.wrap(sums);
    return ByteBuffer.allocate(16).putLong(old.getLong() + 1).putDouble(old.getDouble() + row.get("amount").asDouble()).array();
  }

  static String toJson(ByteBuffer sums) {
    return "{\"n\":" + sums.getLong() + ",\"total\":" + sums.getDouble() + "}";
  }
}
