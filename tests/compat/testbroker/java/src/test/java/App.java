import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.barnabasbroker.test.Request;
import io.github.barnabasbroker.test.TestBroker;
import io.github.barnabasbroker.test.Topic;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;

/** The clients of one test. Its broker has the topic orders with two partitions; tests use partition 0 unless they say so. */
@Timeout(180)
abstract class App {
    static final TopicPartition ORDERS = new TopicPartition("orders", 0);
    static final Map<String, Object> NOT_IDEMPOTENT = Map.of("enable.idempotence", false);
    static final Duration TIMEOUT = Duration.ofMinutes(2);

    private final List<Runnable> closers = new ArrayList<>();

    abstract TestBroker broker();

    static TestBroker newBroker() {
        return new TestBroker().setting("offsets.topic.num.partitions", 1).setting("transaction.state.log.num.partitions", 1);
    }

    @BeforeEach
    void createTopic() {
        broker().createTopics(new Topic("orders").partitions(2)); // fails unless the broker was reset
    }

    @AfterEach
    void closeClients() {
        closers.forEach(Runnable::run);
    }

    private Map<String, Object> config(Map<String, Object> defaults, Map<String, Object> own) {
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", broker().bootstrap(), "client.id", "app", "metric.reporters", "",
            "retry.backoff.ms", 10, "retry.backoff.max.ms", 100, "reconnect.backoff.ms", 10, "reconnect.backoff.max.ms", 100));
        config.putAll(defaults);
        config.putAll(own);
        return config;
    }

    KafkaProducer<String, String> producer() {
        return producer(Map.of());
    }

    KafkaProducer<String, String> producer(Map<String, Object> own) {
        var producer = new KafkaProducer<>(config(Map.of("linger.ms", 0), own), new StringSerializer(), new StringSerializer());
        closers.add(() -> producer.close(Duration.ZERO));
        return producer;
    }

    /** Returns a producer that has written "one" in a transaction that is open. */
    KafkaProducer<String, String> transactional() throws Exception {
        var producer = producer(Map.of("transactional.id", "shop", "transaction.timeout.ms", 600_000));
        producer.initTransactions();
        producer.beginTransaction();
        send(producer, "one").get();
        return producer;
    }

    KafkaConsumer<String, String> consumer(Map<String, Object> own) {
        Map<String, Object> defaults = Map.of("auto.offset.reset", "earliest", "enable.auto.commit", false, "isolation.level", "read_committed",
            "fetch.max.wait.ms", 20, "max.poll.records", 1, "heartbeat.interval.ms", 100);
        var consumer = new KafkaConsumer<>(config(defaults, own), new StringDeserializer(), new StringDeserializer());
        closers.add(() -> consumer.close(CloseOptions.timeout(Duration.ZERO)));
        return consumer;
    }

    KafkaConsumer<String, String> member() {
        var consumer = consumer(Map.of("group.id", "billing"));
        consumer.subscribe(List.of("orders"));
        return consumer;
    }

    /** Returns the values that partition 0 has, without those of aborted transactions. */
    List<String> written() {
        var consumer = consumer(Map.of("client.id", "reader"));
        consumer.assign(List.of(ORDERS));
        var values = new ArrayList<String>();
        for (long end = consumer.endOffsets(List.of(ORDERS)).get(ORDERS); consumer.position(ORDERS) < end; ) {
            consumer.poll(Duration.ofMillis(20)).forEach(record -> values.add(record.value()));
        }
        return values;
    }

    List<Request> requests(String api) {
        return broker().requests().stream().filter(r -> r.api().equals(api) && r.clientId().equals("app")).toList();
    }

    /** Returns the broker that got the last request of an API. */
    int lastBroker(String api) {
        var requests = requests(api);
        return requests.get(requests.size() - 1).broker();
    }

    void awaitResponse(String api, Errors error) throws InterruptedException {
        while (requests(api).stream().noneMatch(r -> r.response().contains("ErrorCode:" + error.code()))) {
            Thread.sleep(10);
        }
    }

    static Future<?> send(KafkaProducer<String, String> producer, String value) {
        return producer.send(new ProducerRecord<>("orders", 0, null, value));
    }

    static ConsumerRecord<String, String> receive(KafkaConsumer<String, String> consumer) {
        return consumer.poll(TIMEOUT).iterator().next();
    }

    static void assertFails(Class<? extends Exception> cause, Future<?> sent) {
        assertEquals(cause, assertThrows(ExecutionException.class, sent::get).getCause().getClass());
    }
}
