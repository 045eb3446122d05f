import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * ShareWorker INPUT OUTPUT is a member of a share group. It writes each record to OUTPUT, and accepts it when that write is
 * acknowledged. See jvm_test.go for the commands.
 */
public class ShareWorker {
    public static void main(String[] args) throws Exception {
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String file; (file = commands.readLine()) != null; ) {
            var settings = new Properties();
            settings.load(new FileReader(file));
            try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
                 var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
                consumer.subscribe(List.of(args[0]));
                System.out.println("done");
                while (!commands.ready()) {
                    var writes = new ArrayList<Future<?>>();
                    for (var record : consumer.poll(Duration.ofSeconds(1))) {
                        writes.add(producer.send(new ProducerRecord<>(args[1], record.value(), record.value())));
                    }
                    try {
                        for (var write : writes) {
                            write.get();
                        }
                    } catch (Exception e) {
                        e.printStackTrace();
                        Runtime.getRuntime().halt(1); // a consumer that is closed could accept the records
                    }
                    consumer.commitSync();
                }
                commands.readLine();
            }
            System.out.println("done");
        }
    }
}
