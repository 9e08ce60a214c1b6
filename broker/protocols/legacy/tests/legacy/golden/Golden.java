// Generates the files in this directory with the classes of Apache Kafka 3.9, the last release that has
// the legacy versions:
//
//   java -cp 'LIBS/*' Golden.java .
//
// LIBS holds kafka-clients 3.9.2 with lz4-java, snappy-java and slf4j-api.

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;

import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.common.protocol.types.BoundField;
import org.apache.kafka.common.protocol.types.Schema;
import org.apache.kafka.common.protocol.types.Struct;
import org.apache.kafka.common.protocol.types.TaggedFields;
import org.apache.kafka.common.protocol.types.Type;
import org.apache.kafka.common.record.CompressionType;
import org.apache.kafka.common.record.MemoryRecords;
import org.apache.kafka.common.record.MemoryRecordsBuilder;
import org.apache.kafka.common.record.TimestampType;

public class Golden {
    /** The oldest version that Kafka 4 has, by API key. ListOffsets is missing: Kafka cannot translate it. */
    static final Map<Integer, Integer> OLDEST_CURRENT = new TreeMap<>(Map.ofEntries(
        Map.entry(0, 3), Map.entry(1, 4), Map.entry(8, 2), Map.entry(9, 1), Map.entry(19, 2), Map.entry(20, 1),
        Map.entry(23, 2), Map.entry(27, 1), Map.entry(29, 1), Map.entry(30, 1), Map.entry(31, 1), Map.entry(32, 1),
        Map.entry(34, 1), Map.entry(35, 1), Map.entry(38, 1), Map.entry(39, 1), Map.entry(40, 1), Map.entry(41, 1)));

    static int counter;

    public static void main(String[] args) throws Exception {
        Path directory = Path.of(args[0]);
        List<String> versions = new ArrayList<>(List.of("# API key, version, request: legacy, current; response: current, legacy"));
        OLDEST_CURRENT.forEach((key, current) -> {
            ApiMessageType api = ApiMessageType.fromApiKey(key.shortValue());
            for (int version = 0; version < current; version++) {
                versions.add(key + " " + version
                    + " " + translate(api.newRequest(), api.requestSchemas()[version], version, current)
                    + " " + translate(api.newResponse(), api.responseSchemas()[current], current, version));
            }
        });
        Files.write(directory.resolve("versions.txt"), versions);

        List<String> sets = new ArrayList<>(List.of("# format, codec, message set"));
        for (byte magic = 0; magic < 2; magic++) {
            for (String codec : List.of("none", "gzip", "snappy", "lz4")) {
                sets.add(magic + " " + codec + " " + hex(messageSet(magic, CompressionType.forName(codec))));
            }
        }
        Files.write(directory.resolve("message_sets.txt"), sets);
    }

    /** A sample message in one version, and the same message in another. */
    static String translate(ApiMessage message, Schema schema, int from, int to) {
        counter = 0;
        Struct sample = (Struct) sample("", schema);
        ByteBuffer bytes = ByteBuffer.allocate(sample.sizeOf());
        sample.writeTo(bytes);
        message.read(new ByteBufferAccessor(bytes.flip().duplicate()), (short) from);
        return hex(bytes) + " " + hex(MessageUtil.toByteBuffer(message, (short) to));
    }

    /** A distinct value for each field, except for those that the other version cannot represent. */
    static Object sample(String name, Type type) {
        if (type instanceof Schema schema) {
            Struct struct = new Struct(schema);
            for (BoundField field : schema.fields()) {
                struct.set(field, sample(field.def.name, field.def.type));
            }
            return struct;
        }
        if (type instanceof TaggedFields) return new TreeMap<>();
        if (type.isArray()) {
            Type element = type.arrayElementType().get();
            return new Object[] {sample(name, element), sample(name, element)};
        }
        int number = ++counter;
        if (name.equals("commit_timestamp")) return -1L;
        if (name.equals("pattern_type")) return (byte) 3;
        if (name.equals("config_source")) return (byte) 1;
        if (name.equals("error_code")) return (short) (number % 30);
        return switch (type.toString().replace("COMPACT_", "").replace("NULLABLE_", "")) {
            case "BOOLEAN" -> true;
            case "INT8" -> (byte) number;
            case "INT16" -> (short) number;
            case "INT32" -> number;
            case "INT64" -> (long) number;
            case "STRING" -> type.isNullable() && number % 2 == 0 ? null : "s" + number;
            case "BYTES" -> ByteBuffer.wrap(utf8("b" + number));
            case "RECORDS" -> MemoryRecords.readableRecords(ByteBuffer.wrap(utf8("r" + number)));
            default -> throw new IllegalArgumentException(name + " is a " + type);
        };
    }

    static ByteBuffer messageSet(byte magic, CompressionType codec) {
        MemoryRecordsBuilder builder = MemoryRecords.builder(
            ByteBuffer.allocate(1024), magic, Compression.of(codec).build(), TimestampType.CREATE_TIME, 100);
        builder.append(1000, utf8("key"), utf8("value"));
        builder.append(3000, null, utf8(""));
        builder.append(2000, utf8("deleted"), (byte[]) null);
        return builder.build().buffer();
    }

    static byte[] utf8(String string) {
        return string.getBytes(StandardCharsets.UTF_8);
    }

    static String hex(ByteBuffer buffer) {
        byte[] bytes = new byte[buffer.remaining()];
        buffer.get(bytes);
        return HexFormat.of().formatHex(bytes);
    }
}
