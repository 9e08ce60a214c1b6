import com.fasterxml.jackson.databind.ObjectMapper;
import io.apicurio.registry.utils.converter.avro.AvroData;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.storage.Converter;

/** Writes Apicurio's Avro with Confluent's framing and registry API. Confluent's converter is not on Maven Central. */
public final class AvroConverter implements Converter {
    private final AvroData avro = new AvroData(100);
    private final Map<List<String>, Integer> ids = new HashMap<>();
    private String registry;
    private String suffix;

    @Override
    public void configure(Map<String, ?> settings, boolean isKey) {
        registry = (String) settings.get("schema.registry.url");
        suffix = isKey ? "-key" : "-value";
    }

    @Override
    public byte[] fromConnectData(String topic, Schema schema, Object value) {
        if (value == null) {
            return null;
        }
        var avroSchema = avro.fromConnectSchema(schema);
        var version = List.of(topic + suffix, avroSchema.toString());
        try {
            if (!ids.containsKey(version)) {
                ids.put(version, register(version.get(0), version.get(1)));
            }
            var out = new ByteArrayOutputStream();
            out.write(ByteBuffer.allocate(5).put((byte) 0).putInt(ids.get(version)).array());
            var encoder = EncoderFactory.get().directBinaryEncoder(out, null);
            new GenericDatumWriter<>(avroSchema).write(avro.fromConnectData(schema, value), encoder);
            return out.toByteArray();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private int register(String subject, String schema) throws IOException {
        var request = URI.create(registry + "/subjects/" + subject + "/versions").toURL().openConnection();
        request.setDoOutput(true);
        request.setRequestProperty("Content-Type", "application/json");
        var json = new ObjectMapper();
        json.writeValue(request.getOutputStream(), Map.of("schema", schema));
        return json.readTree(request.getInputStream()).get("id").asInt();
    }

    @Override
    public SchemaAndValue toConnectData(String topic, byte[] value) {
        throw new UnsupportedOperationException("this converter is only for source connectors");
    }
}
