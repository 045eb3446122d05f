import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import io.github.barnabasbroker.test.Event;
import io.github.barnabasbroker.test.Rule;
import io.github.barnabasbroker.test.TestBroker;
import java.util.List;
import java.util.Set;
import org.apache.kafka.common.errors.RecordTooLargeException;
import org.apache.kafka.common.protocol.Errors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** What Apache Kafka's client does with the events that need three brokers. */
class ClusterTest extends App {
    @RegisterExtension
    static final TestBroker broker = newBroker().brokers(3);

    @Override
    TestBroker broker() {
        return broker;
    }

    @Test
    void ruleMatchesBroker() throws Exception {
        var producer = producer();
        send(producer, "one").get();
        int other = lastBroker("Produce") % 3 + 1;
        broker.addRule(new Rule().api("Produce").broker(other).error("MESSAGE_TOO_LARGE"));
        send(producer, "two").get();
        broker.cause(Event.newLeader("orders", 0).to(other));
        assertFails(RecordTooLargeException.class, send(producer, "three"));
    }

    @Test
    void clientsFollowANewLeader() throws Exception {
        var producer = producer();
        var consumer = member();
        send(producer, "one").get();
        assertEquals("one", receive(consumer).value());
        int former = lastBroker("Produce");
        int leader = broker.cause(Event.newLeader("orders", 0));
        send(producer, "two").get();
        assertNotEquals(former, leader);
        assertEquals(leader, lastBroker("Produce"));
        assertEquals("two", receive(consumer).value());
    }

    @Test
    void producerGoesOnWithoutItsLeader() throws Exception {
        var producer = producer();
        send(producer, "one").get();
        int former = lastBroker("Produce");
        broker.cause(Event.brokerDown(former));
        send(producer, "two").get();
        assertNotEquals(former, lastBroker("Produce"));
        broker.cause(Event.brokerUp(former));
        assertEquals(List.of("one", "two"), written());
    }

    @Test
    void consumerCommitsToTheNewCoordinator() throws Exception {
        send(producer(), "one").get();
        var consumer = member();
        assertEquals("one", receive(consumer).value());
        int coordinator = broker.cause(Event.groupCoordinatorMoves("billing"));
        consumer.commitSync();
        assertEquals(coordinator, lastBroker("OffsetCommit"));
        assertEquals(1, consumer.committed(Set.of(ORDERS)).get(ORDERS).offset());
    }

    @Test
    void transactionCommitsAtTheNewCoordinator() throws Exception {
        var producer = transactional();
        int coordinator = broker.cause(Event.transactionCoordinatorMoves("shop"));
        producer.commitTransaction();
        assertEquals(coordinator, lastBroker("EndTxn"));
        assertEquals("one", receive(member()).value());
    }

    @Test
    void producerRetriesUntilReplicasAreInSync() throws Exception {
        broker.cause(Event.replicasOutOfSync(2));
        broker.cause(Event.replicasOutOfSync(3));
        var sent = send(producer(), "one");
        awaitResponse("Produce", Errors.NOT_ENOUGH_REPLICAS);
        broker.cause(Event.replicasInSync(2));
        sent.get();
        assertEquals(List.of("one"), written());
    }
}
