import static org.apache.kafka.common.config.ConfigResource.Type.TOPIC;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.ListConfigResourcesOptions;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetOutOfRangeException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicCollection;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.InvalidConfigurationException;
import org.apache.kafka.common.errors.InvalidPartitionsException;
import org.apache.kafka.common.errors.InvalidTopicException;
import org.apache.kafka.common.errors.RecordTooLargeException;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.errors.UnknownTopicIdException;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Tests the Java client: Admin, the producer with its defaults (idempotent), and the consumer with
 * assigned partitions.
 */
public final class Compat {
    private static final int TIMEOUT_S = 20;

    private final Checks checks = new Checks();
    private final String bootstrap;
    private final String topic = "compat-java-" + Long.toHexString(ThreadLocalRandom.current().nextLong());
    private final String scratch = topic + "-scratch";
    private final List<TopicPartition> allPartitions =
        IntStream.range(0, Sample.CODECS.size()).mapToObj(p -> new TopicPartition(topic, p)).toList();
    private final Admin admin;

    private Compat(String bootstrap) {
        this.bootstrap = bootstrap;
        this.admin = Admin.create(Checks.withCredentials(Map.of("bootstrap.servers", bootstrap, "default.api.timeout.ms", TIMEOUT_S * 1000,
            "request.timeout.ms", TIMEOUT_S * 500)));
    }

    public static void main(String[] args) {
        Compat compat = new Compat(Checks.argument(args, "bootstrap", "127.0.0.1:9092"));
        compat.topics();
        compat.configs();
        compat.records();
        compat.timestamps();
        compat.deletion();
        compat.deleteAllRecords();
        compat.limits();
        new Transactions(compat.checks, compat.bootstrap, compat.admin, compat.topic).run();
        compat.admin.close(Duration.ofSeconds(5));
        System.exit(compat.checks.finish());
    }

    private void topics() {
        checks.check("describe cluster: an id, a controller among the nodes", () -> {
            var cluster = admin.describeCluster();
            Checks.equal(get(cluster.clusterId()) != null, true, "cluster has an id");
            Checks.equal(get(cluster.nodes()).contains(get(cluster.controller())), true, "controller is a node");
        });
        checks.check("create topic, with settings: the response has its id and configs", () ->
            Checks.applyChange(TopicExistsException.class, () -> {
                var created = admin.createTopics(List.of(newTopic(topic, Sample.CODECS.size(), Sample.TOPIC_CONFIG)));
                Checks.equal(get(created.numPartitions(topic)), Sample.CODECS.size(), "partitions");
                Checks.equal(get(created.config(topic)).get("segment.ms").value(), "200000", "segment.ms");
                Checks.equal(get(created.topicId(topic)).equals(Uuid.ZERO_UUID), false, "id is zero");
                return null;
            }));
        checks.check("create topic again: TopicExistsException", () ->
            Checks.assertRejected(TopicExistsException.class, () -> get(admin.createTopics(List.of(newTopic(topic, 1, Map.of()))).all())));
        checks.check("create topic, bad name: InvalidTopicException", () ->
            Checks.assertRejected(InvalidTopicException.class, () -> create(topic + "/b", 1, Map.of())));
        checks.check("create topic, unknown setting: InvalidConfigurationException", () ->
            Checks.assertRejected(InvalidConfigurationException.class, () -> create(topic + "-no", 1, Map.of("no.such.setting", "1"))));
        checks.check("create topic, validate only: it is not created", () -> {
            var options = new CreateTopicsOptions().validateOnly(true);
            get(admin.createTopics(List.of(newTopic(topic + "-no", 1, Map.of())), options).all());
            Checks.equal(get(admin.listTopics().names()).contains(topic + "-no"), false, "listed");
        });
        checks.check("list and describe topics, by name and by id", () -> {
            Checks.eventually("topic is listed", () -> get(admin.listTopics().names()).contains(topic));
            TopicDescription byName = describe(topic);
            Checks.equal(byName.partitions().size(), Sample.CODECS.size(), "partitions");
            Checks.eventually("each has a leader in sync", () -> describe(topic).partitions().stream()
                .allMatch(p -> p.leader() != null && p.isr().contains(p.leader()) && p.replicas().contains(p.leader())));
            var byId = get(admin.describeTopics(TopicCollection.ofTopicIds(List.of(byName.topicId())))
                .allTopicIds());
            Checks.equal(byId.get(byName.topicId()).name(), topic, "name by id");
        });
        checks.check("describe an unknown topic: UnknownTopicOrPartitionException", () ->
            Checks.assertRejected(UnknownTopicOrPartitionException.class, () -> describe(topic + "-no")));
    }

    private void configs() {
        var resource = new ConfigResource(TOPIC, topic);
        checks.check("describe configs: what was set at creation, and a default", () -> {
            Config config = config(resource);
            Checks.equal(config.get("segment.ms").value(), "200000", "segment.ms");
            Checks.equal(config.get("segment.ms").source(), ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG, "its source");
            Checks.equal(config.get("cleanup.policy").value(), "delete", "cleanup.policy");
            Checks.equal(config.get("cleanup.policy").isDefault(), true, "cleanup.policy is the default");
        });
        checks.check("describe configs of the broker: Kafka's names", () -> {
            String id = get(admin.describeCluster().controller()).idString();
            var broker = new ConfigResource(ConfigResource.Type.BROKER, id);
            Config config = config(broker);
            for (String name : List.of("log.dirs", "num.partitions", "message.max.bytes", "auto.create.topics.enable")) {
                Checks.equal(config.get(name) != null, true, name + " is present");
            }
        });
        checks.check("alter configs incrementally: set, then back to the default", () -> {
            for (var op : List.of(AlterConfigOp.OpType.SET, AlterConfigOp.OpType.DELETE)) {
                String value = op == AlterConfigOp.OpType.SET ? "123456" : "1048588";
                alter(resource, "max.message.bytes", "123456", op);
                Checks.eventually("max.message.bytes is " + value, () ->
                    config(resource).get("max.message.bytes").value().equals(value));
            }
        });
        checks.check("alter configs, bad value: InvalidConfigurationException", () ->
            Checks.assertRejected(InvalidConfigurationException.class,
                () -> alter(resource, "retention.ms", "soon", AlterConfigOp.OpType.SET)));
        checks.check("list config resources", () ->
            Checks.equal(get(admin.listConfigResources(Set.of(TOPIC), new ListConfigResourcesOptions()).all()).contains(resource),
                true, "the topic is listed"));
    }

    private void records() {
        for (int p = 0; p < Sample.CODECS.size(); p++) {
            int partition = p;
            String codec = Sample.CODECS.get(p);
            checks.check("produce, " + codec + ": offsets in order", () -> {
                List<Long> offsets = produce(Map.of("compression.type", codec, "linger.ms", 50), topic, partition, Sample.RECORDS)
                    .stream().map(RecordMetadata::offset).toList();
                Checks.equal(offsets, IntStream.range(0, Sample.RECORDS).mapToObj(i -> (long) i).toList(), "offsets");
            });
            checks.check("read back, " + codec + ": order, keys, values, headers, timestamps", () -> {
                var records = read(new TopicPartition(topic, partition), 0L, Sample.RECORDS, "none");
                for (int i = 0; i < Sample.RECORDS; i++) {
                    var r = records.get(i);
                    Checks.equal(r.offset(), (long) i, "offset");
                    Checks.equal(r.timestampType(), TimestampType.CREATE_TIME, "timestamp type");
                    String mismatch = Sample.difference(Sample.record(topic, partition, i), r.timestamp(), r.key(), r.value(),
                        r.headers().toArray());
                    Checks.equal(mismatch, null, "difference at offset " + i);
                }
            });
            checks.check("read from the middle, " + codec, () -> {
                var records = read(new TopicPartition(topic, partition), 333L, 3, "none");
                Checks.equal(records.stream().map(ConsumerRecord::offset).toList(), List.of(333L, 334L, 335L), "offsets");
            });
        }
        checks.check("acks=1 and acks=0 are written too, LogAppendTime is the broker's", () -> {
            create(scratch, 2, Map.of("message.timestamp.type", "LogAppendTime"));
            long before = System.currentTimeMillis() - 1000;
            for (String acks : List.of("1", "0")) {
                // A killed broker may lose such records.
                produce(Sample.KILLS ? Map.of() : Map.of("acks", acks, "enable.idempotence", false), scratch, 0, 20);
            }
            for (var r : read(new TopicPartition(scratch, 0), 0L, 40, "none")) {
                Checks.equal(r.timestampType(), TimestampType.LOG_APPEND_TIME, "timestamp type");
                Checks.equal(r.timestamp() >= before && r.timestamp() <= System.currentTimeMillis() + 1000, true, "time is now");
            }
        });
        checks.check("describe producers: the idempotent one of partition 0", () -> {
            var tp = allPartitions.get(0);
            var states = get(admin.describeProducers(List.of(tp)).partitionResult(tp)).activeProducers();
            Checks.equal(states.size(), 1, "producers");
            Checks.equal(states.get(0).lastSequence(), Sample.RECORDS - 1, "last sequence");
        });
        checks.check("describe log dirs: the topic's partitions have a size", () -> {
            int node = get(admin.describeCluster().controller()).id();
            var replicas = get(admin.describeLogDirs(List.of(node)).allDescriptions()).get(node).values().stream()
                .flatMap(d -> d.replicaInfos().entrySet().stream())
                .filter(e -> e.getKey().topic().equals(topic) && e.getValue().size() > 0).count();
            Checks.equal(replicas, (long) Sample.CODECS.size(), "replicas with a size");
        });
    }

    private void timestamps() {
        checks.check("list offsets: earliest, latest, newest timestamp", () -> {
            Checks.equal(offsets(OffsetSpec.earliest()), forAllPartitions(0), "earliest");
            Checks.equal(offsets(OffsetSpec.latest()), forAllPartitions(Sample.RECORDS), "latest");
            Checks.equal(offsets(OffsetSpec.maxTimestamp()), forAllPartitions(Sample.maxTimestampOffset()), "newest");
        });
        checks.check("seek by timestamp: exact offset and timestamp, in every codec", () -> {
            try (var consumer = consumer("none")) {
                for (long time : Sample.seekTimes()) {
                    int want = Sample.firstAtOrAfter(time, 0);
                    Map<TopicPartition, Long> request = new HashMap<>();
                    allPartitions.forEach(tp -> request.put(tp, time));
                    consumer.offsetsForTimes(request, Duration.ofSeconds(TIMEOUT_S)).forEach((tp, got) -> {
                        Checks.equal(got == null ? -1L : got.offset(), (long) want, tp.partition() + " at " + time);
                        if (got != null) Checks.equal(got.timestamp(), Sample.timestamp(want), "timestamp");
                    });
                }
            }
        });
        checks.check("read past the end: OffsetOutOfRangeException", () ->
            Checks.assertRejected(OffsetOutOfRangeException.class,
                () -> read(allPartitions.get(0), Sample.RECORDS + 10L, 1, "none")));
        checks.check("position, lag and end offsets", () -> {
            try (var consumer = consumer("none")) {
                var tp = allPartitions.get(1);
                consumer.assign(List.of(tp));
                consumer.seekToEnd(List.of(tp));
                Checks.equal(consumer.position(tp, Duration.ofSeconds(TIMEOUT_S)), (long) Sample.RECORDS, "position at the end");
                Checks.equal(consumer.endOffsets(allPartitions).get(tp), (long) Sample.RECORDS, "end offset");
            }
        });
    }

    private void deletion() {
        checks.check("delete records: new low watermark, and nothing else is lost", () -> {
            var request = allPartitions.stream().collect(Collectors.toMap(tp -> tp, tp -> RecordsToDelete.beforeOffset(Sample.DELETED)));
            for (var deleted : admin.deleteRecords(request).lowWatermarks().values()) {
                Checks.equal(get(deleted).lowWatermark(), (long) Sample.DELETED, "low watermark");
            }
            Checks.equal(offsets(OffsetSpec.earliest()), forAllPartitions(Sample.DELETED), "earliest");
            for (var tp : allPartitions) {
                var first = read(tp, null, 1, "none").get(0);
                Checks.equal(first.offset(), (long) Sample.DELETED, "first offset");
                var want = Sample.record(topic, tp.partition(), Sample.DELETED);
                Checks.equal(Sample.difference(want, first.timestamp(), first.key(), first.value(), first.headers().toArray()),
                    null, "difference");
            }
        });
        checks.check("a read below the new start resets to it", () ->
            Checks.equal(read(allPartitions.get(3), 5L, 1, "earliest").get(0).offset(), (long) Sample.DELETED, "offset"));
        checks.check("a timestamp below the new start finds the start", () ->
            Checks.equal(offsets(OffsetSpec.forTimestamp(Sample.EPOCH_MS)), forAllPartitions(Sample.DELETED), "offset"));
        checks.check("delete records past the end: OffsetOutOfRangeException", () -> {
            var past = Map.of(allPartitions.get(0), RecordsToDelete.beforeOffset(Sample.RECORDS + 1));
            Checks.assertRejected(org.apache.kafka.common.errors.OffsetOutOfRangeException.class,
                () -> get(admin.deleteRecords(past).all()));
        });
    }

    private void deleteAllRecords() {
        checks.check("delete records to the high watermark: empty, and offsets continue from there", () -> {
            var tp = allPartitions.get(1);
            var deleted = admin.deleteRecords(Map.of(tp, RecordsToDelete.beforeOffset(-1))).lowWatermarks().get(tp);
            Checks.equal(get(deleted).lowWatermark(), (long) Sample.RECORDS, "low watermark");
            Checks.equal(offsets(OffsetSpec.earliest()).get(1), (long) Sample.RECORDS, "earliest");
            try (var producer = producer(Map.of())) {
                var sent = producer.send(Sample.record(topic, 1, Sample.RECORDS));
                Checks.equal(get(sent).offset(), (long) Sample.RECORDS, "next offset");
            }
            Checks.equal(read(tp, null, 1, "none").get(0).offset(), (long) Sample.RECORDS, "first offset");
        });
    }

    private void limits() {
        String small = scratch + "-small";
        checks.check("a record over max.message.bytes: RecordTooLargeException", () -> {
            create(small, 1, Map.of("max.message.bytes", "2000"));
            Checks.assertRejected(RecordTooLargeException.class, () -> produce(Map.of(), small, 0, Sample.CHUNK));
        });
        checks.check("a record whose key and value are both null", () -> {
            byte[] none = null;
            long offset;
            try (var producer = producer(Map.of())) {
                offset = get(producer.send(new ProducerRecord<>(small, 0, 1L, none, none))).offset();
            }
            var r = read(new TopicPartition(small, 0), offset, 1, "none").get(0);
            Checks.equal(r.key() == null && r.value() == null && r.timestamp() == 1, true, "it is read back unchanged");
        });
        checks.check("add partitions, and write to a new one", () -> {
            Checks.applyChange(InvalidPartitionsException.class,
                () -> get(admin.createPartitions(Map.of(scratch, NewPartitions.increaseTo(4))).all()));
            Checks.eventually("four partitions", () -> describe(scratch).partitions().size() == 4);
            produce(Map.of(), scratch, 3, 20);
            Checks.equal(read(new TopicPartition(scratch, 3), 0L, 20, "none").size(), 20, "records");
        });
        checks.check("fewer partitions: InvalidPartitionsException", () ->
            Checks.assertRejected(InvalidPartitionsException.class,
                () -> get(admin.createPartitions(Map.of(scratch, NewPartitions.increaseTo(2))).all())));
        checks.check("delete topics, by name and by id: gone from the list", () -> {
            Uuid id = describe(small).topicId();
            delete(TopicCollection.ofTopicNames(List.of(scratch)));
            delete(TopicCollection.ofTopicIds(List.of(id)));
            Checks.eventually("gone", () -> {
                Set<String> names = get(admin.listTopics().names());
                return !names.contains(scratch) && !names.contains(small);
            });
        });
        checks.check("delete topic again: UnknownTopicOrPartitionException", () ->
            Checks.assertRejected(UnknownTopicOrPartitionException.class, () -> get(admin.deleteTopics(List.of(scratch)).all())));
        checks.check("a recreated topic has a new id and starts at offset 0", () -> {
            Uuid first = create(scratch, 1, Map.of());
            produce(Map.of(), scratch, 0, 5);
            delete(TopicCollection.ofTopicNames(List.of(scratch)));
            Checks.eventually("gone", () -> !get(admin.listTopics().names()).contains(scratch));
            Checks.equal(create(scratch, 1, Map.of()).equals(first), false, "the id is the old one");
            Checks.equal(produce(Map.of(), scratch, 0, 1).get(0).offset(), 0L, "first offset");
            delete(TopicCollection.ofTopicNames(List.of(scratch)));
        });
    }

    // Helpers.

    private static <T> T get(Future<T> future) throws Exception {
        return future.get(TIMEOUT_S, TimeUnit.SECONDS);
    }

    private static NewTopic newTopic(String name, int partitions, Map<String, String> configs) {
        return new NewTopic(name, Optional.of(partitions), Optional.empty()).configs(configs);
    }

    private Uuid create(String name, int partitions, Map<String, String> configs) throws Exception {
        Uuid[] id = new Uuid[1];
        Checks.applyChange(TopicExistsException.class, () -> get(admin.createTopics(List.of(newTopic(name, partitions, configs))).all()));
        Checks.eventually(name + " is described", () -> {
            try {
                TopicDescription description = describe(name);
                id[0] = description.topicId();
                return description.partitions().stream().allMatch(p -> p.leader() != null);
            } catch (ExecutionException error) {
                if (error.getCause() instanceof UnknownTopicOrPartitionException) return false;
                throw error;
            }
        });
        return id[0];
    }

    private void delete(TopicCollection topics) throws Exception {
        var alreadyApplied = topics instanceof TopicCollection.TopicIdCollection ? UnknownTopicIdException.class : UnknownTopicOrPartitionException.class;
        Checks.applyChange(alreadyApplied, () -> get(admin.deleteTopics(topics).all()));
    }

    private TopicDescription describe(String name) throws Exception {
        return get(admin.describeTopics(List.of(name)).allTopicNames()).get(name);
    }

    private Config config(ConfigResource resource) throws Exception {
        return get(admin.describeConfigs(List.of(resource)).all()).get(resource);
    }

    private Void alter(ConfigResource resource, String name, String value, AlterConfigOp.OpType op) throws Exception {
        Collection<AlterConfigOp> change = List.of(new AlterConfigOp(new ConfigEntry(name, value), op));
        get(admin.incrementalAlterConfigs(Map.of(resource, change)).all());
        return null;
    }

    private TreeMap<Integer, Long> offsets(OffsetSpec spec) throws Exception {
        var request = allPartitions.stream().collect(Collectors.toMap(tp -> tp, tp -> spec));
        TreeMap<Integer, Long> found = new TreeMap<>();
        get(admin.listOffsets(request).all()).forEach((tp, info) -> found.put(tp.partition(), info.offset()));
        return found;
    }

    private TreeMap<Integer, Long> forAllPartitions(long offset) {
        TreeMap<Integer, Long> all = new TreeMap<>();
        allPartitions.forEach(tp -> all.put(tp.partition(), offset));
        return all;
    }

    private KafkaProducer<byte[], byte[]> producer(Map<String, Object> settings) {
        Map<String, Object> config = Checks.withCredentials(settings);
        config.put("bootstrap.servers", bootstrap);
        config.put("max.block.ms", TIMEOUT_S * 1000);
        config.put("request.timeout.ms", TIMEOUT_S * 500);
        config.put("delivery.timeout.ms", TIMEOUT_S * 1000);
        return new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
    }

    /** Produces the first `count` sample records, flushing every CHUNK. */
    private List<RecordMetadata> produce(Map<String, Object> settings, String targetTopic, int partition, int count) throws Exception {
        try (var producer = producer(settings)) {
            List<Future<RecordMetadata>> sent = new ArrayList<>();
            for (int i = 0; i < count; i++) {
                sent.add(producer.send(Sample.record(targetTopic, partition, i)));
                if (i % Sample.CHUNK == Sample.CHUNK - 1) producer.flush();
            }
            producer.flush();
            List<RecordMetadata> results = new ArrayList<>();
            for (var future : sent) results.add(get(future));
            return results;
        }
    }

    private KafkaConsumer<byte[], byte[]> consumer(String reset) {
        Map<String, Object> config = Checks.withCredentials(Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", reset,
            "enable.auto.commit", false, "default.api.timeout.ms", TIMEOUT_S * 1000, "request.timeout.ms", TIMEOUT_S * 500));
        return new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    /**
     * Reads `count` records from an offset (null for the beginning), and fails if fewer arrive in
     * time.
     */
    private List<ConsumerRecord<byte[], byte[]>> read(TopicPartition tp, Long offset, int count, String reset) {
        try (var consumer = consumer(reset)) {
            consumer.assign(List.of(tp));
            if (offset == null) {
                consumer.seekToBeginning(List.of(tp));
            } else {
                consumer.seek(tp, offset);
            }
            List<ConsumerRecord<byte[], byte[]>> records = new ArrayList<>();
            long deadline = System.nanoTime() + TIMEOUT_S * 1_000_000_000L;
            while (records.size() < count) {
                if (System.nanoTime() > deadline) throw new AssertionError(records.size() + " of " + count + " records in time");
                consumer.poll(Duration.ofMillis(500)).forEach(records::add);
            }
            return records.subList(0, count);
        }
    }
}
