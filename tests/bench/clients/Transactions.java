import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;

/** Exactly-once jobs with Java's clients. transactionLoad in transactions.go has the load, the arguments and the output. */
public class Transactions {
    static volatile boolean measuring, stopping;
    // Nanoseconds from the begin of each transaction.
    static final Queue<Long> written = new ConcurrentLinkedQueue<>();
    static final Queue<Long> committed = new ConcurrentLinkedQueue<>();
    static final Queue<Long> visible = new ConcurrentLinkedQueue<>();

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> { // the other threads would keep the program alive
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        String address = args[0];
        String[] topics = args[1].split(",");
        int partitions = Integer.parseInt(args[2]), readers = Integer.parseInt(args[3]);
        long pause = Long.parseLong(args[4]);
        var running = new CountDownLatch(topics.length + readers);
        var jobs = new ArrayList<Thread>();
        for (int i = 0; i < topics.length; i++) {
            String name = "job-" + i, topic = topics[i];
            var all = IntStream.range(0, partitions).mapToObj(p -> new TopicPartition(topic, p)).toList();
            jobs.add(new Thread(() -> write(address, name, all, pause, running)));
            if (i < readers) {
                new Thread(() -> read(address, all, running)).start();
            }
        }
        jobs.forEach(Thread::start);
        running.await();
        Thread.sleep(Long.parseLong(args[5]));
        System.out.println("begin");
        measuring = true;
        Thread.sleep(Long.parseLong(args[6]));
        measuring = false;
        System.out.println(committed.size() + " " + median(written) + " " + median(committed) + " " + median(visible));
        stopping = true;
        for (var job : jobs) { // an open transaction would time out during a later load
            job.join();
        }
        Runtime.getRuntime().halt(0);
    }

    static void write(String address, String name, List<TopicPartition> partitions, long pause, CountDownLatch running) {
        Map<String, Object> config = Map.of("bootstrap.servers", address, "transactional.id", name, "linger.ms", 0);
        var producer = new KafkaProducer<>(config, new LongSerializer(), new LongSerializer());
        var group = consumer(Map.of("bootstrap.servers", address, "group.id", name)).groupMetadata();
        producer.initTransactions();
        for (long offset = 0; !stopping; offset++) {
            long begin = System.nanoTime();
            producer.beginTransaction();
            for (var p : partitions) {
                producer.send(new ProducerRecord<>(p.topic(), p.partition(), null, begin));
            }
            producer.flush();
            sample(written, begin);
            producer.sendOffsetsToTransaction(Map.of(partitions.get(0), new OffsetAndMetadata(offset)), group);
            producer.commitTransaction();
            sample(committed, begin);
            if (offset == 0) {
                running.countDown();
            }
            try {
                Thread.sleep(pause);
            } catch (InterruptedException e) {
                throw new IllegalStateException(e);
            }
        }
    }

    static void read(String address, List<TopicPartition> partitions, CountDownLatch running) {
        var consumer = consumer(Map.of("bootstrap.servers", address, "isolation.level", "read_committed"));
        consumer.assign(partitions);
        partitions.forEach(consumer::position);
        running.countDown();
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                sample(visible, record.value());
            }
        }
    }

    static KafkaConsumer<Long, Long> consumer(Map<String, Object> config) {
        return new KafkaConsumer<>(config, new LongDeserializer(), new LongDeserializer());
    }

    static void sample(Queue<Long> samples, long begin) {
        if (measuring) {
            samples.add(System.nanoTime() - begin);
        }
    }

    static long median(Queue<Long> samples) {
        return samples.stream().sorted().skip(samples.size() / 2).findFirst().orElse(0L);
    }
}
