import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** Reads, writes and commits in transactions, as a stream processor does. For clients from 2.5 on. */
class Transforming {
    private static final int RECORDS_PER_TRANSACTION = 10;

    static void transform(String group, String input, String output, int count, long timeoutMs) {
        Properties p = new Properties();
        p.put("bootstrap.servers", Adapter.bootstrap);
        p.putAll(Adapter.security);
        String serialization = "org.apache.kafka.common.serialization.ByteArray";
        p.put("key.serializer", serialization + "Serializer");
        p.put("value.serializer", serialization + "Serializer");
        p.put("transactional.id", group);
        Properties c = new Properties();
        c.put("bootstrap.servers", Adapter.bootstrap);
        c.putAll(Adapter.security);
        c.put("key.deserializer", serialization + "Deserializer");
        c.put("value.deserializer", serialization + "Deserializer");
        c.put("group.id", group);
        c.put("enable.auto.commit", "false");
        c.put("auto.offset.reset", "earliest");
        c.put("isolation.level", "read_committed");
        c.put("max.poll.records", String.valueOf(RECORDS_PER_TRANSACTION));
        try (KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(p); KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(c)) {
            producer.initTransactions();
            consumer.subscribe(Collections.singleton(input));
            long deadline = System.currentTimeMillis() + timeoutMs;
            int done = 0;
            for (int transaction = 1; done < count; ) {
                if (System.currentTimeMillis() > deadline) {
                    throw new IllegalStateException("read " + done + " of " + count + " records within " + timeoutMs + " ms");
                }
                List<ConsumerRecord<byte[], byte[]>> records = new ArrayList<>();
                consumer.poll(Duration.ofMillis(200)).forEach(records::add);
                if (records.isEmpty()) continue;
                Map<TopicPartition, OffsetAndMetadata> first = new HashMap<>();
                Map<TopicPartition, OffsetAndMetadata> next = new HashMap<>();
                producer.beginTransaction();
                for (ConsumerRecord<byte[], byte[]> r : records) {
                    TopicPartition from = new TopicPartition(r.topic(), r.partition());
                    first.putIfAbsent(from, new OffsetAndMetadata(r.offset()));
                    next.put(from, new OffsetAndMetadata(r.offset() + 1));
                    producer.send(new ProducerRecord<>(output, r.partition(), r.key(), r.value()));
                }
                producer.sendOffsetsToTransaction(next, consumer.groupMetadata());
                if (transaction++ % 3 == 0) {
                    producer.flush();
                    producer.abortTransaction();
                    first.forEach((partition, offset) -> consumer.seek(partition, offset.offset()));
                } else {
                    producer.commitTransaction();
                    done += records.size();
                }
            }
        }
    }
}
