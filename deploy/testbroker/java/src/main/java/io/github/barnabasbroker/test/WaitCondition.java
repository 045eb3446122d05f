package io.github.barnabasbroker.test;

import com.google.gson.JsonObject;
import java.time.Duration;

/**
 * What {@link TestBroker#await} waits for. All of its parts must hold at once.
 *
 * <pre>broker.await(new WaitCondition().topic("orders").group("billing").lag(0));</pre>
 */
public final class WaitCondition {
    final JsonObject json = new JsonObject();

    /** Names the topic, for records and lag. */
    public WaitCondition topic(String topic) {
        json.addProperty("topic", topic);
        return this;
    }

    /** The topic has at least so many records, without markers, aborted records and those of open transactions. */
    public WaitCondition records(long records) {
        json.addProperty("records", records);
        return this;
    }

    /** Names the group, for members and lag. */
    public WaitCondition group(String group) {
        json.addProperty("group", group);
        return this;
    }

    /** The group is stable and has so many members. */
    public WaitCondition members(int members) {
        json.addProperty("members", members);
        return this;
    }

    /** The group has committed offsets, and at most so many records are left to it. */
    public WaitCondition lag(long lag) {
        json.addProperty("lag", lag);
        return this;
    }

    /** Sets how long to wait, instead of a minute. */
    public WaitCondition timeout(Duration duration) {
        json.addProperty("timeoutMs", duration.toMillis());
        return this;
    }
}
