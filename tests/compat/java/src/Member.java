import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConsumerGroupListing;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.clients.consumer.RoundRobinAssignor;
import org.apache.kafka.clients.consumer.StickyAssignor;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A group member and admin client that ../../python/groups.py controls line by line.
 * ../../README.md describes the protocol. Compiles against kafka-clients 2.8 to 4.x.
 */
public final class Member implements ConsumerRebalanceListener {
    private static final int TIMEOUT_S = 20;
    private static final Map<String, Class<?>> STRATEGIES = Map.of("range", RangeAssignor.class, "roundrobin",
        RoundRobinAssignor.class, "sticky", StickyAssignor.class, "cooperative-sticky", CooperativeStickyAssignor.class);

    private final String bootstrap;
    private final Admin admin;
    private KafkaConsumer<String, String> consumer;

    private Member(String bootstrap) {
        this.bootstrap = bootstrap;
        this.admin = Admin.create(Checks.withCredentials(Map.of("bootstrap.servers", bootstrap, "default.api.timeout.ms", TIMEOUT_S * 1000,
            "request.timeout.ms", TIMEOUT_S * 500)));
    }

    public static void main(String[] args) throws Exception {
        var commands = new LinkedBlockingQueue<String>();
        String endOfInput = "";
        var reader = new Thread(() -> {
            new BufferedReader(new InputStreamReader(System.in)).lines().forEach(commands::add);
            commands.add(endOfInput);
        });
        reader.setDaemon(true);
        reader.start();
        var member = new Member(Checks.argument(args, "bootstrap", "127.0.0.1:9092"));
        while (true) {
            String command = commands.poll(member.consumer == null ? 1000 : 0, TimeUnit.MILLISECONDS);
            if (endOfInput.equals(command)) break;
            if (command != null) emit(member.execute(command.split(" ")));
            if (member.consumer != null) member.poll();
        }
        if (member.consumer != null) member.leave();
        System.exit(0);
    }

    private static synchronized void emit(String line) {
        System.out.println(line.strip());
    }

    private String execute(String[] args) {
        try {
            return switch (args[0]) {
                case "create" -> create(args[1], Integer.parseInt(args[2]));
                case "write" -> write(args[1], Integer.parseInt(args[2]), Integer.parseInt(args[3]),
                    Integer.parseInt(args[4]), args[5]);
                case "join" -> join(args[1], args[2], args[3], args[4], args[5]);
                case "commit" -> "committed " + (args[1].equals("sync") ? commitSync() : commitAsync());
                case "seek" -> "sought " + seek(Long.parseLong(args[1]));
                case "leave" -> leave();
                case "list" -> "groups " + groups();
                case "describe" -> "group " + describe(args[1]);
                case "offsets" -> "offsets " + formatOffsets(get(admin.listConsumerGroupOffsets(args[1]).partitionsToOffsetAndMetadata()));
                case "ends" -> "ends " + endOffsets(args[1], Integer.parseInt(args[2]));
                case "set-offset" -> awaitDone(admin.alterConsumerGroupOffsets(args[1],
                    Map.of(partition(args[2], args[3]), new OffsetAndMetadata(Long.parseLong(args[4])))).all());
                case "delete-offset" -> awaitDone(admin.deleteConsumerGroupOffsets(args[1],
                    Set.of(partition(args[2], args[3]))).all());
                case "delete-group" -> awaitDone(admin.deleteConsumerGroups(List.of(args[1])).all());
                case "delete" -> awaitDone(admin.deleteTopics(List.of(args[1])).all());
                default -> "error UNSUPPORTED " + args[0];
            };
        } catch (Exception error) {
            return "error " + formatError(error);
        }
    }

    private static String formatError(Throwable error) {
        Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
        return Errors.forException(cause).name() + " " + String.valueOf(cause).replace('\n', ' ');
    }

    // Topics and records.

    private String create(String topic, int partitions) throws Exception {
        var settings = Map.of("retention.ms", "-1");
        return awaitDone(admin.createTopics(List.of(new NewTopic(topic, partitions, (short) -1).configs(settings))).all());
    }

    private String write(String topic, int partitions, int from, int to, String codec) throws Exception {
        // The default since 3.0. Without it, a killed broker may lose records.
        Map<String, Object> settings = Checks.withCredentials(Map.of("bootstrap.servers", bootstrap, "compression.type", codec,
            "linger.ms", 50, "enable.idempotence", true));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            var sent = IntStream.range(from, to).mapToObj(i -> producer.send(
                new ProducerRecord<>(topic, i % partitions, Sample.EPOCH_MS + 1000L * i, "" + i, "value " + i))).toList();
            for (var future : sent) get(future);
            return "written " + sent.size();
        }
    }

    // The member.

    private String join(String group, String topic, String strategy, String instance, String sessionMs) {
        Map<String, Object> config = Checks.withCredentials(Map.of("bootstrap.servers", bootstrap, "group.id", group,
            "auto.offset.reset", "earliest", "enable.auto.commit", "false",
            "default.api.timeout.ms", TIMEOUT_S * 1000, "request.timeout.ms", TIMEOUT_S * 500));
        if (strategy.equals("consumer")) {
            // The broker computes the assignment and sets the session timeout.
            config.put("group.protocol", "consumer");
        } else {
            config.putAll(Map.of("partition.assignment.strategy", STRATEGIES.get(strategy).getName(),
                "session.timeout.ms", sessionMs, "heartbeat.interval.ms", "300"));
        }
        if (!instance.equals("-")) config.put("group.instance.id", instance);
        consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic), this);
        return "joining";
    }

    private void poll() {
        try {
            for (var r : consumer.poll(Duration.ofMillis(50))) emit("record " + r.partition() + " " + r.offset() + " " + r.key());
        } catch (Exception error) {
            emit("lost " + formatError(error));
            leave();
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> added) {
        emit("assigned " + formatPartitions(consumer.assignment()));
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> revoked) {
        if (!revoked.isEmpty()) emit("revoked " + formatPartitions(revoked));
    }

    private String commitSync() {
        consumer.commitSync();
        return formatOffsets(consumer.committed(consumer.assignment()));
    }

    private String commitAsync() throws Exception {
        var result = new AtomicReference<Object>();
        consumer.commitAsync((offsets, error) -> result.set(error == null ? offsets : error));
        for (int i = 0; result.get() == null && i < TIMEOUT_S * 20; i++) poll();
        // The client does not retry an asynchronous commit. The caller repeats it until the offsets are right.
        boolean isLost = Sample.KILLS && result.get() instanceof org.apache.kafka.clients.consumer.RetriableCommitFailedException;
        if (!isLost && result.get() instanceof Exception error) throw error;
        return formatOffsets(consumer.committed(consumer.assignment()));
    }

    private String seek(long time) {
        var request = consumer.assignment().stream().collect(Collectors.toMap(tp -> tp, tp -> time));
        Map<TopicPartition, OffsetAndMetadata> found = new HashMap<>();
        consumer.offsetsForTimes(request).forEach((tp, at) -> found.put(tp, new OffsetAndMetadata(at.offset())));
        found.forEach((tp, at) -> consumer.seek(tp, at.offset()));
        return formatOffsets(found);
    }

    private String leave() {
        var leaving = consumer;
        consumer = null;
        leaving.close();
        return "left";
    }

    // The admin.

    /** Newer clients rename two of these methods, but older ones lack the new names. */
    @SuppressWarnings({"deprecation", "removal"})
    private String groups() throws Exception {
        return get(admin.listConsumerGroups().all()).stream().map(ConsumerGroupListing::groupId).collect(Collectors.joining(" "));
    }

    @SuppressWarnings({"deprecation", "removal"})
    private String describe(String group) throws Exception {
        var description = get(admin.describeConsumerGroups(List.of(group)).all()).get(group);
        Stream<String> members = description.members().stream().map(m -> formatPartitions(m.assignment().topicPartitions()).replace(' ', ','));
        return description.state() + " " + (description.partitionAssignor().isEmpty() ? "-" : description.partitionAssignor()) + " "
            + members.collect(Collectors.joining(" "));
    }

    private String endOffsets(String topic, int partitions) throws Exception {
        var request = IntStream.range(0, partitions).boxed()
            .collect(Collectors.toMap(p -> new TopicPartition(topic, p), p -> OffsetSpec.latest()));
        Map<TopicPartition, OffsetAndMetadata> found = new HashMap<>();
        get(admin.listOffsets(request).all()).forEach((tp, at) -> found.put(tp, new OffsetAndMetadata(at.offset())));
        return formatOffsets(found);
    }

    // Helpers.

    private static <T> T get(Future<T> future) throws Exception {
        return future.get(TIMEOUT_S, TimeUnit.SECONDS);
    }

    private static String awaitDone(Future<?> future) throws Exception {
        get(future);
        return "done";
    }

    private static TopicPartition partition(String topic, String partition) {
        return new TopicPartition(topic, Integer.parseInt(partition));
    }

    private static String formatPartitions(Collection<TopicPartition> partitions) {
        return partitions.stream().map(TopicPartition::partition).collect(Collectors.toCollection(TreeSet::new)).stream()
            .map(String::valueOf).collect(Collectors.joining(" "));
    }

    private static String formatOffsets(Map<TopicPartition, OffsetAndMetadata> offsets) {
        return offsets.entrySet().stream().filter(e -> e.getValue() != null)
            .map(e -> e.getKey().partition() + ":" + e.getValue().offset()).collect(Collectors.joining(" "));
    }
}
