import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.barnabasbroker.test.Rule;
import io.github.barnabasbroker.test.TestBroker;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.RecordTooLargeException;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** What Apache Kafka's client does with each failure and each condition of a rule. ClusterTest has the condition broker. */
class RulesTest extends App {
    @RegisterExtension
    static final TestBroker broker = newBroker();

    @Override
    TestBroker broker() {
        return broker;
    }

    private static Rule produce() {
        return new Rule().api("Produce");
    }

    @Test
    void retriableErrorIsRetried() throws Exception {
        var rule = broker.addRule(produce().error("NOT_LEADER_OR_FOLLOWER").count(2));
        send(producer(), "one").get();
        assertEquals(2, rule.applied());
        assertEquals(List.of("one"), written());
    }

    @Test
    void otherErrorReachesTheApplication() throws Exception {
        var rule = broker.addRule(produce().error("TOPIC_AUTHORIZATION_FAILED"));
        var producer = producer();
        assertFails(TopicAuthorizationException.class, send(producer, "one"));
        rule.remove();
        send(producer, "two").get();
        assertEquals(List.of("two"), written());
    }

    @Test
    void cutBeforeTheEffectWritesOnce() throws Exception {
        var rule = broker.addRule(produce().cut().count(1));
        send(producer(NOT_IDEMPOTENT), "one").get();
        assertEquals(1, rule.applied());
        assertEquals(List.of("one"), written());
    }

    @ParameterizedTest
    @CsvSource({"cut, true, 1", "cut, false, 2", "halfResponse, true, 1", "halfResponse, false, 2"})
    void lostResponseDuplicatesUnlessIdempotent(String failure, boolean idempotent, int copies) throws Exception {
        broker.addRule((failure.equals("cut") ? produce().cut().after() : produce().halfResponse()).count(1));
        send(producer(Map.of("enable.idempotence", idempotent)), "one").get();
        assertEquals(2, requests("Produce").size());
        assertEquals(Collections.nCopies(copies, "one"), written());
    }

    @Test
    void noResponseIsRetriedAfterTheTimeout() throws Exception {
        broker.addRule(produce().noResponse().count(1));
        send(producer(Map.of("request.timeout.ms", 1000)), "one").get();
        assertEquals("", requests("Produce").get(0).response());
        assertEquals(List.of("one"), written());
    }

    @ParameterizedTest
    @ValueSource(strings = {"delay", "slow"})
    void lateResponseIsWaitedFor(String failure) throws Exception {
        var time = Duration.ofMillis(300);
        broker.addRule(failure.equals("delay") ? produce().delay(time) : produce().slow(time));
        var producer = producer();
        long began = System.nanoTime();
        send(producer, "one").get();
        assertTrue(System.nanoTime() - began >= 200_000_000);
        assertEquals(1, requests("Produce").size());
        assertEquals(List.of("one"), written());
    }

    @Test
    void ruleMatchesTopicAndPartition() throws Exception {
        broker.addRule(produce().topic("other").error("INVALID_RECORD"));
        broker.addRule(produce().topic("orders").partition(1).error("MESSAGE_TOO_LARGE"));
        var producer = producer();
        send(producer, "one").get();
        assertFails(RecordTooLargeException.class, producer.send(new ProducerRecord<>("orders", 1, null, "two")));
    }

    @Test
    void ruleMatchesClientId() throws Exception {
        broker.addRule(produce().clientId("other").error("MESSAGE_TOO_LARGE"));
        send(producer(), "one").get();
        assertFails(RecordTooLargeException.class, send(producer(Map.of("client.id", "other")), "two"));
    }

    @Test
    void ruleMatchesPrincipal() throws Exception {
        var producer = producer();
        broker.addRule(produce().principal("User:alice").error("MESSAGE_TOO_LARGE"));
        send(producer, "one").get();
        broker.addRule(produce().principal("User:ANONYMOUS").error("MESSAGE_TOO_LARGE"));
        assertFails(RecordTooLargeException.class, send(producer, "two"));
    }

    @Test
    void sameSeedFailsTheSameRequests() throws Exception {
        var producer = producer(NOT_IDEMPOTENT);
        var first = failures(producer);
        assertTrue(!first.isEmpty() && first.size() < 20, first::toString);
        assertEquals(first, failures(producer));
    }

    private static List<Integer> failures(KafkaProducer<String, String> producer) throws InterruptedException {
        broker.removeRules();
        broker.addRule(produce().error("MESSAGE_TOO_LARGE").probability(0.5, -7));
        var failed = new ArrayList<Integer>();
        for (int i = 0; i < 20; i++) {
            try {
                send(producer, "one").get();
            } catch (ExecutionException e) {
                failed.add(i);
            }
        }
        return failed;
    }
}
