import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.LongStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The load of an application with Java's clients. runClientProgram in application_clients.go has the arguments and the output. */
public class Application {
    static volatile boolean measuring;
    static final AtomicLong acknowledged = new AtomicLong();
    // Not a list of objects: the collector would copy them in each pause, and its pauses would be the p99.
    static final LongStream.Builder latencies = LongStream.builder();

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> { // the other threads would keep the program alive
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        String address = args[0], topic = args[1];
        int producers = Integer.parseInt(args[4]);
        double rate = Double.parseDouble(args[3]) / producers;
        List<byte[]> events = new String(System.in.readAllBytes(), StandardCharsets.UTF_8).lines().map(String::getBytes).toList();
        for (int i = 0; i < Integer.parseInt(args[5]); i++) {
            Map<String, Object> config = Map.of("bootstrap.servers", address, "group.id", topic + "-" + i);
            var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            new Thread(() -> consume(consumer, topic)).start();
        }
        for (int i = 0; i < producers; i++) {
            Map<String, Object> config = Map.of("bootstrap.servers", address, "compression.type", args[2], "linger.ms", args[6]);
            var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
            int first = i;
            new Thread(() -> produce(producer, topic, events, first, rate)).start();
        }
        Thread.sleep(Long.parseLong(args[7]));
        System.out.println("begin");
        measuring = true;
        Thread.sleep(Long.parseLong(args[8]));
        measuring = false;
        synchronized (latencies) {
            long[] sorted = latencies.build().sorted().toArray();
            int n = sorted.length;
            System.out.println(acknowledged + " " + n + " " + sorted[n / 2] + " " + sorted[n * 99 / 100]);
            Runtime.getRuntime().halt(0);
        }
    }

    static void consume(KafkaConsumer<byte[], byte[]> consumer, String topic) {
        consumer.subscribe(List.of(topic));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                if (measuring && record.key() != null) {
                    synchronized (latencies) {
                        latencies.add(System.nanoTime() - ByteBuffer.wrap(record.key()).getLong());
                    }
                }
            }
        }
    }

    static void produce(KafkaProducer<byte[], byte[]> producer, String topic, List<byte[]> events, int first, double rate) {
        long began = System.nanoTime();
        for (int sent = 0; ; java.util.concurrent.locks.LockSupport.parkNanos(1_000_000)) {
            for (double due = (System.nanoTime() - began) / 1e9 * rate; sent < due; sent++) {
                byte[] key = ByteBuffer.allocate(8).putLong(System.nanoTime()).array();
                producer.send(new ProducerRecord<>(topic, key, events.get((sent * 7 + first) % events.size())), (written, error) -> {
                    if (error == null && measuring) {
                        acknowledged.incrementAndGet();
                    }
                });
            }
        }
    }
}
