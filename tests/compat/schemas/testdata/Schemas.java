import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;

import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.CompatibilityChecker;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.RestService;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericData;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericRecord;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;

/** Confluent's Java client, as Apache Flink contains it. With arguments it is for TestSerializers, without for TestGeneratedAvroPairs. */
public class Schemas {
    static final HexFormat HEX = HexFormat.of();

    public static void main(String[] args) throws Exception {
        if (args.length == 0) {
            judgePairs();
            return;
        }
        String url = args[0], prefix = args[1];
        avro(url, prefix + "avro-value", new AvroSchema(args[2]));
        // The serializers for these two are not to be had, so the data is given, and the client does the rest.
        other(url, prefix, "json", args[3], "{\"id\":7,\"note\":\"a\"}".getBytes(StandardCharsets.UTF_8));
        other(url, prefix, "protobuf", args[4], HEX.parseHex("000807120161"));
    }

    static Map<String, String> login(String user) {
        return Map.of("basic.auth.credentials.source", "USER_INFO", "basic.auth.user.info", user + ":" + user + "-secret");
    }

    static CachedSchemaRegistryClient client(String url, String user) {
        return new CachedSchemaRegistryClient(url, 10, login(user));
    }

    static RestService service(String url, String user) {
        RestService service = new RestService(url);
        service.configure(login(user));
        return service;
    }

    static int status(Callable<?> attempt) throws Exception {
        try {
            attempt.call();
            return 200;
        } catch (RestClientException e) {
            return e.getStatus();
        }
    }

    static void print(String format, int id, byte[] payload, Object read, Callable<?> writing, Callable<?> reading) throws Exception {
        byte[] data = ByteBuffer.allocate(5 + payload.length).put((byte) 0).putInt(id).put(payload).array();
        System.out.println(format + " " + HEX.formatHex(data) + " " + read + " " + status(writing) + " " + status(reading));
    }

    static void avro(String url, String subject, AvroSchema schema) throws Exception {
        GenericRecord order = new GenericData.Record(schema.rawSchema());
        order.put("id", 7);
        order.put("note", "a");
        int id = client(url, "bob").register(subject, schema);
        byte[] payload = write(schema.rawSchema(), order);
        Schema found = (Schema) client(url, "bob").getSchemaById(id).rawSchema();
        print("avro", id, payload, ((GenericRecord) read(found, found, payload)).get("id"),
            () -> client(url, "carl").register(subject, schema), () -> client(url, "carl").getSchemaById(id));
    }

    static void other(String url, String prefix, String format, String schema, byte[] payload) throws Exception {
        String subject = prefix + format + "-value", type = format.toUpperCase();
        service(url, "bob").registerSchema(schema, type, List.of(), subject);
        int id = service(url, "bob").getLatestVersion(subject).getId();
        var found = service(url, "bob").getId(id);
        print(format, id, payload, found.getSchemaType().equals(type) && found.getSchemaString().contains("Order") ? 7 : 0,
            () -> service(url, "carl").registerSchema(schema, type, List.of(), subject), () -> service(url, "carl").getId(id));
    }

    static byte[] write(Schema schema, Object value) throws Exception {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        new GenericDatumWriter<>(schema).write(value, EncoderFactory.get().directBinaryEncoder(out, null));
        return out.toByteArray();
    }

    static Object read(Schema writer, Schema reader, byte[] data) throws Exception {
        return new GenericDatumReader<>(writer, reader).read(null, DecoderFactory.get().binaryDecoder(data, null));
    }

    /** Each line has the old schema, the new one and data of the old one in hex. The output has the verdict of BACKWARD, and what became of the data. */
    static void judgePairs() throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = in.readLine()) != null;) {
            String[] parts = line.split("\t", -1);
            AvroSchema older, newer;
            try {
                older = new AvroSchema(parts[0]);
                newer = new AvroSchema(parts[1]);
            } catch (RuntimeException e) {
                System.out.println("invalid " + e.toString().replace('\n', ' '));
                continue;
            }
            boolean compatible = CompatibilityChecker.BACKWARD_CHECKER.isCompatible(newer, List.of(older)).isEmpty();
            String data = "read";
            for (int i = 2; i < parts.length; i++) {
                byte[] bytes = HEX.parseHex(parts[i]);
                if (!HEX.formatHex(write(older.rawSchema(), read(older.rawSchema(), older.rawSchema(), bytes))).equals(parts[i])) {
                    throw new IllegalStateException("Avro writes other bytes than Barnabas: " + line);
                }
                try {
                    read(older.rawSchema(), newer.rawSchema(), bytes);
                } catch (Exception | StackOverflowError e) {
                    data = "unread " + e.toString().replace('\n', ' ');
                }
            }
            System.out.println(compatible + " " + data);
        }
    }
}
