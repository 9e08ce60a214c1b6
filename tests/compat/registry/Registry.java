import java.io.ByteArrayOutputStream;
import java.lang.reflect.Proxy;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.SchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.formats.avro.registry.confluent.RegistryAvroFormatFactory;
import org.apache.flink.table.api.DataTypes;
import org.apache.flink.table.connector.source.DynamicTableSource;
import org.apache.flink.table.data.GenericArrayData;
import org.apache.flink.table.data.GenericRowData;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.StringData;
import org.apache.flink.table.data.TimestampData;
import org.apache.flink.table.types.DataType;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Confluent's registry client for Java, or Flink's format avro-confluent as a table uses it. Flink's
 * jar has the client without Confluent's serializers, so this program frames the client's records.
 */
public final class Registry {
    private static final String URL = System.getenv("REGISTRY_URL");
    private static final String USER = System.getenv("COMPAT_USER");
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Checks CHECKS = new Checks();

    public static void main(String[] args) throws Exception {
        JsonNode orders = JSON.readTree(Path.of("orders.json").toFile());
        if (args[0].equals("flink")) {
            checkFlink(orders);
        } else {
            checkSubjects();
            checkAvro(orders);
            if (USER != null) checkCredentials();
        }
        System.exit(CHECKS.finish());
    }

    private static Map<String, String> password(String password) {
        return Map.of("basic.auth.credentials.source", "USER_INFO", "basic.auth.user.info", USER + ":" + password);
    }

    /** The settings of the registry client. */
    private static Map<String, String> settings(Map<String, String> credentials) {
        if (USER == null) return Map.of();
        var settings = new HashMap<>(credentials);
        settings.put("schema.registry.ssl.truststore.type", "PEM");
        settings.put("schema.registry.ssl.truststore.location", System.getenv("COMPAT_CA"));
        return settings;
    }

    /** A new client, so that no result comes from the cache of another. */
    private static SchemaRegistryClient registry() {
        return new CachedSchemaRegistryClient(URL, 100, settings(password(System.getenv("COMPAT_PASSWORD"))));
    }

    private static int errorCode(Callable<?> call) throws Exception {
        try {
            call.call();
        } catch (RestClientException error) {
            return error.getErrorCode();
        }
        throw new AssertionError("no error");
    }

    private static AvroSchema recordSchema(String moreFields) {
        String schema = "{'type':'record','name':'Reading','fields':[{'name':'a','type':'int'}" + moreFields + "]}";
        return new AvroSchema(schema.replace('\'', '"'));
    }

    private static void checkSubjects() {
        String subject = "compat-java/readings";
        AvroSchema first = recordSchema("");
        AvroSchema second = recordSchema(",{'name':'java','type':'string','default':''}");
        AvroSchema incompatible = recordSchema(",{'name':'missing','type':'string'}");
        CHECKS.check("registers, looks up and lists versions", () -> {
            registry().register(subject, first);
            int id = registry().register(subject, second, true);
            Checks.equal(registry().getAllVersions(subject), List.of(1, 2), "the versions");
            Checks.equal(registry().getId(subject, second), id, "the id");
            Checks.equal(registry().getVersion(subject, first), 1, "the version");
            Checks.equal(registry().getLatestSchemaMetadata(subject).getSchema(), second.canonicalString(), "the text");
            Checks.equal(registry().getSchemaById(id).canonicalString(), second.canonicalString(), "the schema");
            Checks.equal(List.copyOf(registry().getAllSubjectsById(id)), List.of(subject), "the subjects");
            Checks.equal(registry().getAllVersionsById(id).iterator().next().getVersion(), 2, "the version");
            Checks.equal(registry().getSchemas("compat-java/", false, true).size(), 1, "the number of latest schemas");
        });
        CHECKS.check("enforces the compatibility level and the mode", () -> {
            String reasons = registry().testCompatibilityVerbose(subject, incompatible).toString();
            Checks.equal(reasons.contains("missing"), true, "whether " + reasons + " names the field");
            Checks.equal(errorCode(() -> registry().register(subject, incompatible)), 409, "the error");
            registry().updateCompatibility(subject, "NONE");
            Checks.equal(registry().getCompatibility(subject), "NONE", "the level");
            registry().setMode("READONLY", subject);
            Checks.equal(errorCode(() -> registry().register(subject, incompatible)), 42205, "the error");
            registry().setMode("READWRITE", subject);
            registry().register(subject, incompatible);
        });
        CHECKS.check("deletes, and reports errors by code", () -> {
            Checks.equal(registry().deleteSchemaVersion(subject, "3"), 3, "the deleted version");
            Checks.equal(errorCode(() -> registry().deleteSubject(subject, true)), 40405, "the error");
            Checks.equal(registry().deleteSubject(subject), List.of(1, 2), "the deleted versions");
            registry().deleteSubject(subject, true);
            Checks.equal(errorCode(() -> registry().getAllVersions(subject)), 40401, "the error");
        });
    }

    private static void checkCredentials() {
        CHECKS.check("authenticates with a token, and not with a wrong password", () -> {
            var token = Map.of("bearer.auth.credentials.source", "STATIC_TOKEN", "bearer.auth.token", System.getenv("COMPAT_TOKEN"));
            var client = new CachedSchemaRegistryClient(URL, 100, settings(token));
            Checks.equal(client.getAllVersions("compat-sql-avro-value"), List.of(1), "the versions");
            Checks.equal(errorCode(new CachedSchemaRegistryClient(URL, 100, settings(password("wrong")))::getAllSubjects), 401, "the error");
        });
    }

    private static void checkAvro(JsonNode orders) {
        CHECKS.check("avro: reads what it wrote", () -> {
            var schema = new AvroSchema(Files.readString(Path.of("order.avsc")));
            int id = registry().register("compat-java-avro-value", schema);
            List<byte[]> payloads = new ArrayList<>();
            for (JsonNode order : orders) {
                var decoder = DecoderFactory.get().jsonDecoder(schema.rawSchema(), order.toString());
                Object record = new GenericDatumReader<>(schema.rawSchema()).read(null, decoder);
                var out = new ByteArrayOutputStream();
                out.write(ByteBuffer.allocate(5).put((byte) 0).putInt(id).array());
                new GenericDatumWriter<>(schema.rawSchema()).write(record, EncoderFactory.get().directBinaryEncoder(out, null));
                payloads.add(out.toByteArray());
            }
            write("compat-java-avro", payloads);
            Checks.equal(readAvro("compat-java-avro", orders.size()), orders, "the records");
        });
        CHECKS.check("avro: reads what SQL wrote", () -> Checks.equal(readAvro("compat-sql-avro", orders.size()), orders, "the records"));
    }

    private static JsonNode readAvro(String topic, int count) throws Exception {
        var records = JSON.createArrayNode();
        for (byte[] payload : read(topic, count)) {
            var schema = (AvroSchema) registry().getSchemaBySubjectAndId(topic + "-value", ByteBuffer.wrap(payload).getInt(1));
            var decoder = DecoderFactory.get().binaryDecoder(payload, 5, payload.length - 5, null);
            records.add(JSON.readTree(new GenericDatumReader<>(schema.rawSchema()).read(null, decoder).toString()));
        }
        return records;
    }

    private static void checkFlink(JsonNode orders) {
        DataType type = DataTypes.ROW(
                DataTypes.FIELD("id", DataTypes.BIGINT()),
                DataTypes.FIELD("item", DataTypes.STRING()),
                DataTypes.FIELD("price", DataTypes.DOUBLE()),
                DataTypes.FIELD("tags", DataTypes.ARRAY(DataTypes.STRING())),
                DataTypes.FIELD("address", DataTypes.ROW(DataTypes.FIELD("city", DataTypes.STRING()))),
                DataTypes.FIELD("placed", DataTypes.TIMESTAMP(3))).notNull();
        List<RowData> rows = new ArrayList<>();
        orders.forEach(order -> rows.add(toRow(order)));
        CHECKS.check("avro-confluent: reads what it wrote", () -> {
            write("compat-flink-avro", serialize("compat-flink-avro", type, rows));
            Checks.equal(readRows("compat-flink-avro", type, rows.size()), rows, "the rows");
        });
        for (String topic : List.of("compat-sql-flink", "compat-sql-avro")) {
            CHECKS.check("avro-confluent: reads what SQL wrote to " + topic, () -> Checks.equal(readRows(topic, type, rows.size()), rows, "the rows"));
        }
        CHECKS.check("avro-confluent: derives the schema that SQL derives", () -> {
            byte[] own = serialize("compat-sql-flink", type, rows).get(0);
            Checks.equal(ByteBuffer.wrap(own), ByteBuffer.wrap(read("compat-sql-flink", 1).get(0)), "the record, with its schema id");
        });
    }

    private static RowData toRow(JsonNode order) {
        List<StringData> tags = new ArrayList<>();
        order.get("tags").forEach(tag -> tags.add(StringData.fromString(tag.asText())));
        return GenericRowData.of(
                order.get("id").asLong(),
                StringData.fromString(order.get("item").asText()),
                order.get("price").asDouble(),
                new GenericArrayData(tags.toArray()),
                GenericRowData.of(StringData.fromString(order.at("/address/city").asText())),
                TimestampData.fromEpochMillis(order.get("placed").asLong()));
    }

    /** The options of a table, without their prefix `avro-confluent.`. */
    private static Configuration formatOptions(String topic) {
        var options = new HashMap<>(Map.of("url", URL, "subject", topic + "-value"));
        settings(Map.of()).forEach((key, value) -> options.put("properties." + key, value));
        if (USER != null) {
            options.put("basic-auth.credentials-source", "USER_INFO");
            options.put("basic-auth.user-info", USER + ":" + System.getenv("COMPAT_PASSWORD"));
        }
        return Configuration.fromMap(options);
    }

    private static List<byte[]> serialize(String topic, DataType type, List<RowData> rows) throws Exception {
        var serializer = new RegistryAvroFormatFactory().createEncodingFormat(null, formatOptions(topic)).createRuntimeEncoder(null, type);
        serializer.open(null);
        return rows.stream().map(serializer::serialize).toList();
    }

    private static List<RowData> readRows(String topic, DataType type, int count) throws Exception {
        // The format asks the planner only for type information, which it does not need itself.
        var planner = (DynamicTableSource.Context) Proxy.newProxyInstance(
                Registry.class.getClassLoader(), new Class<?>[] {DynamicTableSource.Context.class}, (proxy, method, arguments) -> null);
        var deserializer = new RegistryAvroFormatFactory().createDecodingFormat(null, formatOptions(topic)).createRuntimeDecoder(planner, type);
        deserializer.open(null);
        List<RowData> rows = new ArrayList<>();
        for (byte[] payload : read(topic, count)) rows.add(deserializer.deserialize(payload));
        return rows;
    }

    private static Map<String, Object> kafkaSettings() {
        return Checks.withCredentials(Map.of("bootstrap.servers", System.getenv("BOOTSTRAP"), "fetch.max.wait.ms", 100));
    }

    private static void write(String topic, List<byte[]> payloads) throws Exception {
        try (var producer = new KafkaProducer<>(kafkaSettings(), new ByteArraySerializer(), new ByteArraySerializer())) {
            for (byte[] payload : payloads) producer.send(new ProducerRecord<>(topic, payload)).get();
        }
    }

    private static List<byte[]> read(String topic, int count) throws Exception {
        try (var consumer = new KafkaConsumer<>(kafkaSettings(), new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var partitions = List.of(new TopicPartition(topic, 0));
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            List<byte[]> payloads = new ArrayList<>();
            Checks.eventually(topic + " has its records", () -> {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> payloads.add(record.value()));
                return payloads.size() >= count;
            });
            return payloads;
        }
    }
}
