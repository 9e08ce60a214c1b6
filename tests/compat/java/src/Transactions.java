import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTransactionsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Tests transactions: atomicity, offsets committed in a transaction, and producer fencing. */
final class Transactions {
    private static final int TIMEOUT_S = 20;

    private final Checks checks;
    private final String bootstrap;
    private final Admin admin;
    private final String id;
    private final TopicPartition source;
    private final TopicPartition target;

    Transactions(Checks checks, String bootstrap, Admin admin, String name) {
        this.checks = checks;
        this.bootstrap = bootstrap;
        this.admin = admin;
        this.id = name + "-txn";
        this.source = new TopicPartition(id + "-source", 0);
        this.target = new TopicPartition(id + "-target", 0);
    }

    void run() {
        checks.check("transactions: what is aborted is not read, what is committed is, in order", () -> {
            for (var tp : List.of(source, target)) {
                var topic = new NewTopic(tp.topic(), Optional.of(1), Optional.empty());
                Checks.applyChange(TopicExistsException.class, () -> admin.createTopics(List.of(topic)).all().get(TIMEOUT_S, TimeUnit.SECONDS));
            }
            try (var producer = producer()) {
                for (int i = 0; i < 6; i++) {
                    producer.beginTransaction();
                    for (int j = 0; j < 10; j++) producer.send(new ProducerRecord<>(source.topic(), 0, "k", i + "/" + j));
                    if (i % 2 == 0) {
                        producer.commitTransaction();
                    } else {
                        producer.flush();
                        producer.abortTransaction();
                    }
                }
            }
            Checks.equal(read(source, "read_committed", 30).get(10), "2/0", "the first value of the second transaction");
            Checks.equal(read(source, "read_uncommitted", 60).size(), 60, "what is there");
        });
        checks.check("transactions: read, write and commit offsets at once", () -> {
            try (var producer = producer(); var consumer = consumer("read_committed", id)) {
                consumer.subscribe(List.of(source.topic()));
                int processed = 0;
                long next = -1;
                long deadline = System.nanoTime() + TIMEOUT_S * 1_000_000_000L;
                while (processed < 30) {
                    if (System.nanoTime() > deadline) throw new AssertionError(processed + " of 30 records in time");
                    var records = consumer.poll(Duration.ofMillis(200));
                    if (records.isEmpty()) continue;
                    producer.beginTransaction();
                    records.forEach(r -> producer.send(new ProducerRecord<>(target.topic(), 0, r.key(), r.value())));
                    Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
                    records.forEach(r -> offsets.put(source, new OffsetAndMetadata(r.offset() + 1)));
                    producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                    producer.commitTransaction();
                    processed += records.count();
                    next = offsets.get(source).offset();
                }
                // Four transactions of ten records and one marker precede the last. A coordinator that
                // takes over may repeat a marker.
                long expected = next;
                Checks.equal(Sample.KILLS ? expected >= 54 : expected == 54, true, "that " + expected + " follows the last record");
                // The group's partition receives its marker after the producer gets its response.
                Checks.eventually("the committed offset is " + expected, () -> {
                    var committed = admin.listConsumerGroupOffsets(id).partitionsToOffsetAndMetadata().get(TIMEOUT_S, TimeUnit.SECONDS);
                    return committed.get(source) != null && committed.get(source).offset() == expected;
                });
            }
            Checks.equal(read(target, "read_committed", 30).get(29), "4/9", "the last value");
        });
        checks.check("transactions: the next producer fences the one before; they are described and listed", () -> {
            try (var fenced = producer()) {
                fenced.beginTransaction();
                fenced.send(new ProducerRecord<>(target.topic(), 0, "k", "late")).get(TIMEOUT_S, TimeUnit.SECONDS);
                var open = admin.describeTransactions(List.of(id)).description(id).get(TIMEOUT_S, TimeUnit.SECONDS);
                Checks.equal(open.state(), TransactionState.ONGOING, "the state");
                Checks.equal(open.topicPartitions().contains(target), true, "that it has the partition");
                producer().close();
                Checks.assertRejected(KafkaException.class, () -> {
                    fenced.commitTransaction();
                    return null;
                });
            }
            Checks.eventually("it is listed", () -> {
                try {
                    var listed = admin.listTransactions(new ListTransactionsOptions()).all().get(TIMEOUT_S, TimeUnit.SECONDS);
                    return listed.stream().anyMatch(t -> t.transactionalId().equals(id));
                } catch (ExecutionException error) {
                    if (isBrokerLookupFailure(error.getCause())) return false;
                    throw error;
                }
            });
            Checks.equal(read(target, "read_committed", 30).contains("late"), false, "that its record counts");
        });
        checks.check("transactions: delete the topics", () ->
            Checks.applyChange(UnknownTopicOrPartitionException.class,
                () -> admin.deleteTopics(List.of(source.topic(), target.topic())).all().get(TIMEOUT_S, TimeUnit.SECONDS)));
    }

    /**
     * Whether a call to all brokers failed because one just died: the admin client looks that
     * broker up again (AdminApiDriver.maybeRetryLookup, Kafka 4.3.1), which AllBrokersStrategy
     * rejects.
     */
    private static boolean isBrokerLookupFailure(Throwable error) {
        return error instanceof IllegalArgumentException && error.getMessage().startsWith("Unexpected key set: [BrokerKey(");
    }

    private KafkaProducer<String, String> producer() {
        var producer = new KafkaProducer<>(Checks.withCredentials(Map.of("bootstrap.servers", bootstrap, "transactional.id", id,
            "max.block.ms", TIMEOUT_S * 1000)), new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    private KafkaConsumer<String, String> consumer(String isolation, String group) {
        return new KafkaConsumer<>(Checks.withCredentials(Map.of("bootstrap.servers", bootstrap, "isolation.level", isolation,
            "group.id", group, "enable.auto.commit", false, "auto.offset.reset", "earliest")),
            new StringDeserializer(), new StringDeserializer());
    }

    /** Reads a partition's values, and checks their count. */
    private List<String> read(TopicPartition tp, String isolation, int count) {
        try (var consumer = consumer(isolation, "unused")) {
            consumer.assign(List.of(tp));
            consumer.seekToBeginning(List.of(tp));
            List<String> values = new ArrayList<>();
            long deadline = System.nanoTime() + TIMEOUT_S * 1_000_000_000L;
            while (values.size() < count) {
                if (System.nanoTime() > deadline) throw new AssertionError(values.size() + " of " + count + " records in time");
                consumer.poll(Duration.ofMillis(200)).forEach(r -> values.add(r.value()));
            }
            Checks.equal(values.size(), count, "the number of records");
            return values;
        }
    }
}
