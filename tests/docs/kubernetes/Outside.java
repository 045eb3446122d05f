import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes and reads as the user shop until its input ends. It fails if a record is rejected or lost. outside.py does the same. */
public class Outside {
    public static void main(String[] args) throws Exception {
        var settings = new Properties();
        settings.put("bootstrap.servers", args[0]);
        settings.put("security.protocol", "SASL_SSL");
        settings.put("ssl.truststore.type", "PEM");
        settings.put("ssl.truststore.location", "ca.crt");
        settings.put("sasl.mechanism", "SCRAM-SHA-512");
        settings.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"shop\" password=\""
            + Files.readString(Path.of("password")) + "\";");
        settings.put("group.id", "shop.java");
        settings.put("auto.offset.reset", "earliest");
        Set<String> acknowledged = ConcurrentHashMap.newKeySet();
        Set<String> read = new HashSet<>();
        var rejected = new AtomicInteger();
        var input = CompletableFuture.runAsync(() -> {
            try {
                System.in.transferTo(OutputStream.nullOutputStream());
            } catch (java.io.IOException e) {
                throw new java.io.UncheckedIOException(e);
            }
        });
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("shop.orders"));
            producer.send(new ProducerRecord<>("shop.orders", "first")).get();
            System.out.println("writing");
            for (int n = 0; !input.isDone(); n++) {
                String key = "java-" + n;
                producer.send(new ProducerRecord<>("shop.orders", key, key), (metadata, error) -> {
                    if (error == null) {
                        acknowledged.add(key);
                    } else if (rejected.getAndIncrement() == 0) {
                        error.printStackTrace();
                    }
                });
                consumer.poll(Duration.ZERO).forEach(record -> read.add(record.value()));
                Thread.sleep(50);
            }
            producer.flush();
            for (int tries = 0; tries < 120 && !read.containsAll(acknowledged); tries++) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> read.add(record.value()));
            }
        }
        long lost = acknowledged.stream().filter(key -> !read.contains(key)).count();
        System.out.printf("Java: %d acknowledged, %d rejected, %d lost%n", acknowledged.size(), rejected.get(), lost);
        System.exit(acknowledged.isEmpty() || rejected.get() + lost > 0 ? 1 : 0);
    }
}
