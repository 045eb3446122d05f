import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** One application of the command start. */
class Application implements Runnable {
    private final String kind, name, topic;
    private final Properties settings = new Properties();

    private Application(String[] words) {
        kind = words[1];
        name = words[2];
        topic = words[3];
        settings.put("bootstrap.servers", Adapter.bootstrap);
    }

    static void start(String command) {
        new Thread(new Application(command.split(" "))).start();
    }

    private void report(String event, Object text) {
        Adapter.out.println((name + " " + event + " " + text).replace('\n', ' '));
    }

    @Override
    public void run() {
        try {
            if (kind.equals("write") || kind.equals("stray")) write();
            else read();
            report("end", "");
        } catch (Exception e) {
            e.printStackTrace();
            report("fatal", e);
        }
    }

    private void write() throws InterruptedException {
        KafkaProducer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        for (int number = 0; ; number++) {
            if (kind.equals("stray") && number % 25 == 1) {
                ProducerRecord<String, String> stray = new ProducerRecord<>(topic + ".missing." + number, Integer.toString(number));
                new Thread(() -> producer.send(stray)).start(); // send blocks until the topic exists
            }
            try {
                producer.send(new ProducerRecord<>(topic, Integer.toString(number))).get();
                report("ok", number);
            } catch (ExecutionException e) {
                report("failed", e.getCause());
            }
            Thread.sleep(200);
        }
    }

    private void read() {
        if (!kind.equals("scan")) settings.put("group.id", name);
        TopicPartition partition = new TopicPartition(topic, 0);
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            long end = Long.MAX_VALUE;
            if (kind.equals("subscribe")) consumer.subscribe(List.of(topic));
            else consumer.assign(List.of(partition));
            if (kind.equals("scan")) {
                consumer.seek(partition, 0);
                end = consumer.endOffsets(List.of(partition)).get(partition);
            }
            for (long next = 0; next < end; ) {
                for (ConsumerRecord<String, String> r : consumer.poll(Duration.ofSeconds(1))) {
                    report("ok", r.offset());
                    next = r.offset() + 1;
                }
            }
        }
    }
}
