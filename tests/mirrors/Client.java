import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** What the tests of mirrors do with Kafka's Java client: COMMAND BOOTSTRAP TOPIC ARGUMENTS. */
public class Client {
    public static void main(String[] args) throws Exception {
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", args[1]));
        switch (args[0]) {
            case "transact" -> transact(config, args[2], Integer.parseInt(args[3]), Integer.parseInt(args[4]));
            case "consume" -> consume(config, args[2], args[3], Integer.parseInt(args[4]));
            default -> administer(config, new TopicPartition(args[2], 0), args);
        }
    }

    /** Commits the numbers in tens. Another producer's aborted records lie between them. */
    static void transact(Map<String, Object> config, String topic, int first, int end) throws Exception {
        try (var committer = producer(config, "committer"); var aborter = producer(config, "aborter")) {
            for (int start = first; start < end; start += 10) {
                committer.beginTransaction();
                aborter.beginTransaction();
                for (int number = start; number < start + 10; number++) {
                    var record = new ProducerRecord<>(topic, "" + number, "{\"n\":" + number + "}");
                    record.headers().add("from", "shop".getBytes());
                    committer.send(record).get();
                    aborter.send(new ProducerRecord<>(topic, "" + number, "aborted")).get();
                }
                aborter.abortTransaction();
                committer.commitTransaction();
            }
        }
    }

    static Producer<String, String> producer(Map<String, Object> shared, String id) {
        var config = new HashMap<>(shared);
        config.putAll(Map.of("transactional.id", id, "compression.type", "lz4", "linger.ms", 0));
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    /** Prints the keys of so many records, and commits them. */
    static void consume(Map<String, Object> config, String topic, String group, int count) {
        config.putAll(Map.of(
            "group.id", group, "auto.offset.reset", "earliest", "isolation.level", "read_committed",
            "enable.auto.commit", false, "max.poll.records", 1));
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            for (int read = 0; read < count; ) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    System.out.println(record.key());
                    read++;
                }
            }
            consumer.commitSync();
        }
    }

    static void administer(Map<String, Object> config, TopicPartition partition, String[] args) throws Exception {
        try (var admin = Admin.create(config)) {
            switch (args[0]) {
                case "trim" -> admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(Long.parseLong(args[3])))).all().get();
                case "commit" -> admin.alterConsumerGroupOffsets(args[3], Map.of(partition, new OffsetAndMetadata(Long.parseLong(args[4]), "note"))).all().get();
                case "committed" -> {
                    var offset = admin.listConsumerGroupOffsets(args[3]).partitionsToOffsetAndMetadata().get().get(partition);
                    System.out.println(offset == null ? "" : offset.offset() + " " + offset.metadata());
                }
                default -> throw new IllegalArgumentException(args[0]);
            }
        }
    }
}
