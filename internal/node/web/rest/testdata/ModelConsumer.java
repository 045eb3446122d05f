import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Runs the steps of consumer_model_test.go with Apache Kafka's consumer. Each line of the input is "MEMBER COMMAND ARGUMENT...",
 * and gets one line of numbers. The arguments of the program are the broker and the topic, which is also the group.
 */
public class ModelConsumer {
    static final Map<String, KafkaConsumer<byte[], byte[]>> members = new HashMap<>();
    static String broker, topic;

    public static void main(String[] args) throws IOException {
        broker = args[0];
        topic = args[1];
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            var words = List.of(line.split(" "));
            var numbers = words.stream().skip(2).map(Long::valueOf).toList();
            var response = run(words.get(0), words.get(1), numbers);
            System.out.println(response.stream().map(String::valueOf).collect(Collectors.joining(" ")));
        }
    }

    static TopicPartition partition(long number) {
        return new TopicPartition(topic, (int) number);
    }

    static List<? extends Number> run(String name, String command, List<Long> n) {
        var c = members.get(name);
        switch (command) {
            case "open" -> members.put(name, open(n.get(0) == 1, n.get(1) == 1));
            case "close" -> members.remove(name).close();
            case "assign" -> c.assign(n.stream().map(ModelConsumer::partition).toList());
            case "subscribe" -> c.subscribe(List.of(topic), new ConsumerRebalanceListener() {
                public void onPartitionsRevoked(Collection<TopicPartition> revoked) {}
                public void onPartitionsAssigned(Collection<TopicPartition> added) { c.pause(added); }
            });
            case "assignment" -> {
                pollWithoutRecords(c);
                c.assignment().forEach(c::position);
                return c.assignment().stream().map(TopicPartition::partition).toList();
            }
            case "poll" -> {
                c.resume(c.assignment());
                for (var r : c.poll(Duration.ofSeconds(1))) {
                    return List.of(r.partition(), r.offset());
                }
            }
            case "commit" -> commit(c, n);
            default -> seek(c, command, partition(n.get(0)), n.get(1));
        }
        return List.of();
    }

    static KafkaConsumer<byte[], byte[]> open(boolean autoCommit, boolean earliest) {
        return new KafkaConsumer<>(Map.of(
            "bootstrap.servers", broker,
            "group.id", topic,
            "enable.auto.commit", autoCommit,
            "auto.offset.reset", earliest ? "earliest" : "latest",
            "partition.assignment.strategy", CooperativeStickyAssignor.class.getName(),
            "heartbeat.interval.ms", 100,
            "fetch.max.wait.ms", 50,
            "max.poll.records", 1), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    static void pollWithoutRecords(KafkaConsumer<byte[], byte[]> c) {
        c.pause(c.assignment());
        c.poll(Duration.ofMillis(30));
    }

    static void commit(KafkaConsumer<byte[], byte[]> c, List<Long> n) {
        try {
            if (n.isEmpty()) {
                c.commitSync();
            } else {
                c.commitSync(Map.of(partition(n.get(0)), new OffsetAndMetadata(n.get(1) + 1)));
            }
        } catch (RebalanceInProgressException e) {
            pollWithoutRecords(c);
            commit(c, n);
        }
    }

    static void seek(KafkaConsumer<byte[], byte[]> c, String command, TopicPartition p, long to) {
        switch (command) {
            case "offset" -> c.seek(p, to);
            case "beginning" -> c.seekToBeginning(List.of(p));
            case "end" -> c.seekToEnd(List.of(p));
            default -> {
                var found = c.offsetsForTimes(Map.of(p, to)).get(p);
                c.seek(p, found == null ? c.endOffsets(List.of(p)).get(p) : found.offset());
            }
        }
        c.position(p); // the consumer looks up the beginning or the end only when it needs it
    }
}
