package io.github.barnabasbroker.test;

import java.util.LinkedHashMap;
import java.util.Map;

/** What {@link TestBroker#cause} makes happen. Events that move a leader, a coordinator or replicas need three brokers. */
public final class Event {
    final Map<String, Object> fields = new LinkedHashMap<>();

    private Event(String name) {
        fields.put("event", name);
    }

    /** Another in-sync replica leads the partition. */
    public static Event newLeader(String topic, int partition) {
        return new Event("newLeader").with("topic", topic).with("partition", partition);
    }

    /** Another broker coordinates the group. */
    public static Event groupCoordinatorMoves(String group) {
        return new Event("coordinatorMoves").with("group", group);
    }

    /** Another broker coordinates the transactions of a producer. */
    public static Event transactionCoordinatorMoves(String transactionalId) {
        return new Event("coordinatorMoves").with("transactionalId", transactionalId);
    }

    /** The broker stops. */
    public static Event brokerDown(int broker) {
        return new Event("brokerDown").with("broker", broker);
    }

    /** The broker starts again, with its data and on its ports. */
    public static Event brokerUp(int broker) {
        return new Event("brokerUp").with("broker", broker);
    }

    /** The broker copies nothing, and leaves all sets of in-sync replicas. */
    public static Event replicasOutOfSync(int broker) {
        return new Event("replicasOutOfSync").with("broker", broker);
    }

    /** The broker copies again, and is in sync. */
    public static Event replicasInSync(int broker) {
        return new Event("replicasInSync").with("broker", broker);
    }

    /** The broker cannot write records. */
    public static Event diskFull(int broker) {
        return new Event("diskFull").with("broker", broker);
    }

    /** The broker can write again. */
    public static Event diskFreed(int broker) {
        return new Event("diskFreed").with("broker", broker);
    }

    /** The members of the group are removed. */
    public static Event sessionExpires(String group) {
        return new Event("sessionExpires").with("group", group);
    }

    /** The members with this client.id are removed from the group. */
    public static Event sessionExpires(String group, String clientId) {
        return new Event("sessionExpires").with("group", group).with("clientId", clientId);
    }

    /** Another producer takes the transactional id. */
    public static Event producerFenced(String transactionalId) {
        return new Event("producerFenced").with("transactionalId", transactionalId);
    }

    /** The coordinator aborts the open transaction, as after its timeout. */
    public static Event transactionAborted(String transactionalId) {
        return new Event("transactionAborted").with("transactionalId", transactionalId);
    }

    /** Chooses the new leader or coordinator. */
    public Event to(int broker) {
        return with("broker", broker);
    }

    private Event with(String name, Object value) {
        fields.put(name, value);
        return this;
    }
}
