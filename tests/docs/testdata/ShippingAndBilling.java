import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;

/**
 * Two applications, with the settings in shipping.properties and billing.properties. Kafka Streams copies orders to shipped exactly
 * once, through an internal topic. A plain consumer and producer copy shipped to billed.
 */
public class ShippingAndBilling {
    public static void main(String[] args) throws Exception {
        Properties shipping = Utils.loadProps("shipping.properties");
        shipping.put("application.id", "shipping");
        shipping.put("processing.guarantee", "exactly_once_v2");
        shipping.put("state.dir", "streams");
        var topology = new StreamsBuilder();
        shipping.put("default.key.serde", Serdes.StringSerde.class.getName());
        shipping.put("default.value.serde", Serdes.StringSerde.class.getName());
        topology.stream("orders", Consumed.with(Serdes.String(), Serdes.String())).repartition()
                .peek((_, value) -> note("streamed", value)).to("shipped");
        var streams = new KafkaStreams(topology.build(), shipping);
        streams.setUncaughtExceptionHandler(error -> {
            System.out.println("FAILED shipping: " + error);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();

        var stopping = new AtomicBoolean();
        var billing = Thread.currentThread();
        billing.setUncaughtExceptionHandler((_, error) -> System.out.println("FAILED billing: " + error));
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping.set(true);
            streams.close();
            try {
                billing.join();
            } catch (InterruptedException e) {
                throw new IllegalStateException(e);
            }
        }));
        bill(Utils.loadProps("billing.properties"), stopping);
    }

    /** Prints when a record has reached a point of its way. */
    static void note(String event, String record) {
        System.out.println(event + " " + record + " " + System.currentTimeMillis());
    }

    static void bill(Properties settings, AtomicBoolean stopping) {
        settings.put("group.id", "billing");
        settings.put("auto.offset.reset", "earliest");
        settings.put("isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
                var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            consumer.subscribe(List.of("shipped"));
            while (!stopping.get()) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    note("polled", record.value());
                    producer.send(new ProducerRecord<>("billed", record.key(), record.value()), (_, error) -> {
                        if (error != null) {
                            System.out.println("FAILED billing: " + error);
                        } else {
                            note("billed", record.value());
                        }
                    });
                }
            }
        }
    }
}
