import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.barnabasbroker.test.Rule;
import io.github.barnabasbroker.test.TestBroker;
import io.github.barnabasbroker.test.WaitCondition;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** What the jar does beside rules and events. Each test has a broker of its own. */
class ExtensionTest extends App {
    @RegisterExtension
    final TestBroker broker = newBroker().release("2.8");

    @Override
    TestBroker broker() {
        return broker;
    }

    @Test
    void olderReleaseProduceConsumeCommit() throws Exception {
        send(producer(), "one").get();
        var consumer = member();
        assertEquals("one", receive(consumer).value());
        consumer.commitSync();
        broker.await(new WaitCondition().topic("orders").records(1).group("billing").lag(0));
        assertEquals(9, requests("Produce").get(0).version());
        assertEquals(broker.bootstrap(), broker.listener("PLAINTEXT"));
    }

    @Test
    void rejectionHasTheMessageOfTheBroker() {
        assertMessage("NO_SUCH_ERROR", assertThrows(IllegalArgumentException.class, () -> broker.addRule(new Rule().api("Produce").error("NO_SUCH_ERROR"))));
        assertMessage("does not hold", assertThrows(AssertionError.class, () -> broker.await(new WaitCondition().topic("orders").records(1).timeout(Duration.ofMillis(1)))));
        assertMessage("no.such.key", assertThrows(IllegalStateException.class, new TestBroker().setting("no.such.key", 1)::bootstrap));
    }

    private static void assertMessage(String part, Throwable thrown) {
        assertTrue(thrown.getMessage().contains(part), thrown::getMessage);
    }
}
