import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListStreamsGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Tests Kafka Streams with a word count that has a repartition topic and a changelog: at least
 * once, or exactly once with `--guarantee exactly_once_v2`. Instances are separate processes so
 * that they can be killed. With `--protocol streams`, the broker assigns tasks and creates the
 * internal topics (KIP-1071).
 */
public final class WordCount {
    /** Longer than the session timeout, which is 45 s in the streams protocol. */
    private static final int TIMEOUT_S = 120;
    private static final int PARTITIONS = 3;
    private static final List<String> WORDS = List.of("leat", "mill", "wheel", "water", "stream", "stone", "corn", "race");

    private final Checks checks = new Checks();
    private final String bootstrap;
    private final String guarantee;
    private final boolean exactlyOnce;
    private final String protocol;
    private final String name = "compat-streams-" + Long.toHexString(ThreadLocalRandom.current().nextLong());
    private final String lines = name + "-lines";
    private final String counts = name + "-counts";
    private final String repartition = name + "-words-repartition";
    private final String changelog = name + "-store-changelog";
    private final Path directory;
    private final Admin admin;
    private final KafkaConsumer<String, Long> reader;
    private final Map<String, Long> expected = new TreeMap<>();
    private final Map<String, Long> counted = new TreeMap<>();
    private final List<Process> running = new ArrayList<>();
    private int written;
    private boolean succeeded;

    private WordCount(String bootstrap, String guarantee, String protocol) throws Exception {
        this.bootstrap = bootstrap;
        this.protocol = protocol;
        this.guarantee = guarantee;
        this.exactlyOnce = guarantee.equals("exactly_once_v2");
        this.directory = Files.createTempDirectory("streams");
        this.admin = Admin.create(Checks.withCredentials(Map.of("bootstrap.servers", bootstrap, "default.api.timeout.ms", TIMEOUT_S * 1000)));
        this.reader = new KafkaConsumer<>(Checks.withCredentials(Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", "earliest",
            "isolation.level", exactlyOnce ? "read_committed" : "read_uncommitted")),
            new StringDeserializer(), new LongDeserializer());
    }

    public static void main(String[] args) throws Exception {
        String bootstrap = Checks.argument(args, "bootstrap", "127.0.0.1:9092");
        String guarantee = Checks.argument(args, "guarantee", "at_least_once");
        String protocol = Checks.argument(args, "protocol", "classic");
        if (args[0].equals("instance")) {
            instance(bootstrap, guarantee, protocol, args[1], args[2]);
            return;
        }
        var program = new WordCount(bootstrap, guarantee, protocol);
        Runtime.getRuntime().addShutdownHook(new Thread(program::cleanUp));
        program.run();
        int code = program.checks.finish();
        program.succeeded = code == 0;
        System.exit(code);
    }

    /** Runs one instance of the application until it is terminated. */
    private static void instance(String bootstrap, String guarantee, String protocol, String name, String directory) {
        var builder = new StreamsBuilder();
        builder.stream(name + "-lines", Consumed.with(Serdes.String(), Serdes.String()))
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word, Grouped.with("words", Serdes.String(), Serdes.String()))
            .count(Materialized.as("store"))
            .toStream().to(name + "-counts", Produced.with(Serdes.String(), Serdes.Long()));
        var settings = new Properties();
        settings.putAll(Checks.withCredentials(Map.of("application.id", name, "bootstrap.servers", bootstrap, "state.dir", directory,
            "commit.interval.ms", 200, "num.stream.threads", 2,
            "repartition.purge.interval.ms", 500, "statestore.cache.max.bytes", 100_000)));
        if (protocol.equals("streams")) {
            settings.put("group.protocol", protocol);
        } else {
            settings.putAll(Map.of("session.timeout.ms", 6000, "heartbeat.interval.ms", 500));
        }
        settings.put("processing.guarantee", guarantee);
        // A killed instance blocks its partitions until its transaction is aborted.
        settings.put("producer.transaction.timeout.ms", 5000);
        var streams = new KafkaStreams(builder.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> streams.close(Duration.ofSeconds(10))));
        streams.start();
    }

    private void run() {
        checks.check("create the topics of lines and of counts", () -> {
            var topics = List.of(new NewTopic(lines, PARTITIONS, (short) -1),
                new NewTopic(counts, PARTITIONS, (short) -1).configs(Map.of("cleanup.policy", "compact")));
            get(admin.createTopics(topics).all());
            reader.assign(partitions(counts));
        });
        var instances = new ArrayList<Process>();
        checks.check("two instances count: the totals are right", () -> {
            write(2000);
            instances.add(start("one"));
            instances.add(start("two"));
            awaitExactCounts();
        });
        checks.check("the repartition topic is deleted from, the changelog compacted", () -> {
            Checks.equal(config(repartition, "cleanup.policy"), "delete", "cleanup.policy of the repartition topic");
            Checks.equal(config(repartition, "retention.ms"), "-1", "retention.ms of the repartition topic");
            Checks.equal(config(changelog, "cleanup.policy"), "compact", "cleanup.policy of the changelog");
        });
        checks.check("the group has the members of both instances, each with a task", () ->
            Checks.eventually("four members with partitions", () -> {
                if (protocol.equals("streams")) {
                    var description = get(admin.describeStreamsGroups(List.of(name)).all()).get(name);
                    return description.groupState().toString().equals("Stable") && description.members().size() == 4
                        && description.members().stream().noneMatch(m -> m.assignment().activeTasks().isEmpty());
                }
                var description = get(admin.describeConsumerGroups(List.of(name)).all()).get(name);
                return description.groupState().toString().equals("Stable") && description.members().size() == 4
                    && description.members().stream().noneMatch(m -> m.assignment().topicPartitions().isEmpty());
            }));
        if (protocol.equals("streams")) {
            checks.check("kafka-streams-groups has its offsets and members", () -> {
                Checks.equal(runGroupsTool("--describe", "--group", name, "--offsets").contains(lines), true, "the tool has its offsets");
                Checks.equal(runGroupsTool("--describe", "--group", name, "--members").contains("ACTIVE"), true, "the tool has its members");
            });
        }
        checks.check("what is counted is deleted from the repartition topic", () -> {
            write(100);
            Checks.eventually("its records are gone", () -> offsets(repartition, OffsetSpec.earliest()).values().stream()
                .anyMatch(start -> start > 0));
            awaitExactCounts();
        });
        checks.check("one is killed: the other restores the counts from the changelog and continues", () -> {
            instances.get(0).destroyForcibly().waitFor();
            write(500);
            awaitExactCounts();
        });
        checks.check("the other is killed too and loses its disk: another one starts with the correct totals", () -> {
            instances.get(1).destroyForcibly().waitFor();
            write(500);
            instances.add(start("three"));
            awaitExactCounts();
        });
        checks.check("killed while processing and restarted: nothing is lost", () -> {
            write(20_000);
            Checks.eventually("it is running", () -> {
                read();
                return counted.get("leat") > expected.get("leat") / 2;
            });
            instances.get(2).destroyForcibly().waitFor();
            write(100);
            instances.add(start("three"));
            if (exactlyOnce) {
                awaitExactCounts();
                return;
            }
            Checks.eventually("all is counted", this::isCaughtUp);
            // At least once: records that were uncommitted at the kill may be counted twice.
            for (String word : WORDS) {
                Checks.equal(counted.get(word) >= expected.get(word), true, word + " is " + counted.get(word) + ", enough");
            }
        });
        checks.check("it leaves when it is closed; delete the topics and the group", () -> {
            instances.get(3).destroy();
            instances.get(3).waitFor(TIMEOUT_S, TimeUnit.SECONDS);
            // Streams members stay in the group until their session expires, so that a restart
            // keeps its tasks.
            Checks.eventually("the group is empty", () -> protocol.equals("streams")
                ? get(admin.describeStreamsGroups(List.of(name)).all()).get(name).members().isEmpty()
                : get(admin.describeConsumerGroups(List.of(name)).all()).get(name).members().isEmpty());
            if (protocol.equals("streams")) {
                // Uses Kafka's tool, which can also delete the internal topics.
                Checks.equal(runGroupsTool("--list").lines().anyMatch(name::equals), true, "the tool lists the group");
                runGroupsTool("--reset-offsets", "--group", name, "--input-topic", lines, "--to-earliest", "--execute");
                var reset = get(admin.listStreamsGroupOffsets(Map.of(name, new ListStreamsGroupOffsetsSpec())).all()).get(name);
                Checks.equal(reset.get(new TopicPartition(lines, 0)).offset(), 0L, "the offset after a reset");
                runGroupsTool("--delete", "--group", name);
                Checks.equal(runGroupsTool("--list").lines().anyMatch(name::equals), false, "the tool lists the deleted group");
                var remaining = get(admin.listTopics().names());
                var existing = List.of(lines, counts, repartition, changelog).stream().filter(remaining::contains).toList();
                get(admin.deleteTopics(existing).all());
                return;
            }
            get(admin.deleteConsumerGroups(List.of(name)).all());
            get(admin.deleteTopics(List.of(lines, counts, repartition, changelog)).all());
        });
    }

    /** Returns the output of `kafka-streams-groups`. */
    private String runGroupsTool(String... arguments) throws Exception {
        var command = new ArrayList<>(List.of(Path.of(System.getProperty("java.home"), "bin", "java").toString(), "-Xmx128M",
            "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
            "org.apache.kafka.tools.streams.StreamsGroupCommand", "--bootstrap-server", bootstrap));
        command.addAll(List.of(arguments));
        var process = new ProcessBuilder(command).redirectErrorStream(true).start();
        running.add(process);
        var printed = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        Checks.equal(process.waitFor(), 0, "the tool's exit code, which printed: " + printed + "; it");
        return printed;
    }

    private Process start(String instance) throws Exception {
        var command = List.of(Path.of(System.getProperty("java.home"), "bin", "java").toString(), "-Xmx256M",
            "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"), "WordCount", "instance",
            name, directory.resolve(instance).toString(), "--bootstrap", bootstrap, "--guarantee", guarantee,
            "--protocol", protocol);
        var process = new ProcessBuilder(command).redirectErrorStream(true)
            .redirectOutput(directory.resolve(instance + ".log").toFile()).start();
        running.add(process);
        return process;
    }

    /** Writes lines of four words, and updates the expected totals. */
    private void write(int count) throws Exception {
        Map<String, Object> settings = Checks.withCredentials(Map.of("bootstrap.servers", bootstrap, "compression.type", "lz4"));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            var sent = new ArrayList<Future<?>>();
            for (int i = written; i < written + count; i++) {
                int line = i;
                var words = IntStream.range(0, 4).mapToObj(j -> WORDS.get(line % (j + 4) + j % 2)).toList();
                words.forEach(word -> expected.merge(word, 1L, Long::sum));
                sent.add(producer.send(new ProducerRecord<>(lines, i % PARTITIONS, "" + i, String.join(" ", words))));
            }
            for (var future : sent) get(future);
        }
        written += count;
    }

    private void read() {
        reader.poll(Duration.ofMillis(50)).forEach(r -> counted.put(r.key(), r.value()));
    }

    /** Whether all input has been counted and committed, and all counts have been read back. */
    private boolean isCaughtUp() throws Exception {
        read();
        var endOffsets = offsets(lines, OffsetSpec.latest());
        endOffsets.putAll(offsets(repartition, OffsetSpec.latest()));
        var committed = get(admin.listConsumerGroupOffsets(name).partitionsToOffsetAndMetadata());
        // A transaction marker follows the last record.
        int markers = exactlyOnce ? 1 : 0;
        boolean done = endOffsets.entrySet().stream().allMatch(e -> e.getValue() == 0
            || Optional.ofNullable(committed.get(e.getKey())).map(c -> c.offset() >= e.getValue() - markers).orElse(false));
        var written = offsets(counts, OffsetSpec.latest());
        return done && written.entrySet().stream().allMatch(e -> reader.position(e.getKey()) >= e.getValue());
    }

    private void awaitExactCounts() throws Exception {
        Checks.eventually("the totals, " + expected, () -> {
            read();
            return counted.equals(expected);
        });
        Checks.eventually("all is committed", this::isCaughtUp);
        Checks.equal(counted, expected, "what is counted");
    }

    private Map<TopicPartition, Long> offsets(String topic, OffsetSpec spec) throws Exception {
        var request = partitions(topic).stream().collect(Collectors.toMap(tp -> tp, tp -> spec));
        var found = new HashMap<TopicPartition, Long>();
        get(admin.listOffsets(request).all()).forEach((tp, at) -> found.put(tp, at.offset()));
        return found;
    }

    private String config(String topic, String key) throws Exception {
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        return get(admin.describeConfigs(List.of(resource)).all()).get(resource).get(key).value();
    }

    private static List<TopicPartition> partitions(String topic) {
        return IntStream.range(0, PARTITIONS).mapToObj(p -> new TopicPartition(topic, p)).toList();
    }

    private static <T> T get(Future<T> future) throws Exception {
        return future.get(TIMEOUT_S, TimeUnit.SECONDS);
    }

    /** Stops all processes, and removes all files if the run succeeded. */
    private void cleanUp() {
        for (var process : running) process.destroyForcibly();
        if (!succeeded) {
            System.out.println("the instances' logs are in " + directory);
            return;
        }
        try (var files = Files.walk(directory)) {
            files.sorted(Comparator.reverseOrder()).forEach(f -> f.toFile().delete());
        } catch (Exception ignored) {
            // leftovers are in the temporary directory
        }
    }
}
