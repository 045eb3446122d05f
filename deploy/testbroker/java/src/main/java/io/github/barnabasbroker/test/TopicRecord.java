package io.github.barnabasbroker.test;

import com.google.gson.JsonObject;
import java.time.Instant;
import java.util.Base64;

/** A record of a {@link Topic}. Its key and its value are null unless they are set. */
public final class TopicRecord {
    final JsonObject json = new JsonObject();
    private final JsonObject headers = new JsonObject();

    /** Sets the key to the UTF-8 bytes of a text. */
    public TopicRecord key(String key) {
        json.addProperty("key", key);
        return this;
    }

    /** Sets the key. */
    public TopicRecord key(byte[] key) {
        json.addProperty("keyBase64", Base64.getEncoder().encodeToString(key));
        return this;
    }

    /** Sets the value to the UTF-8 bytes of a text. */
    public TopicRecord value(String value) {
        json.addProperty("value", value);
        return this;
    }

    /** Sets the value. */
    public TopicRecord value(byte[] value) {
        json.addProperty("valueBase64", Base64.getEncoder().encodeToString(value));
        return this;
    }

    /** Sets the partition. Without it, the key chooses the partition as in Kafka's producer. */
    public TopicRecord partition(int partition) {
        json.addProperty("partition", partition);
        return this;
    }

    /** Sets the timestamp. Without it, the record has the time of the broker's clock. */
    public TopicRecord timestamp(Instant timestamp) {
        json.addProperty("timestampMs", timestamp.toEpochMilli());
        return this;
    }

    /** Adds a header. */
    public TopicRecord header(String name, String value) {
        headers.addProperty(name, value);
        json.add("headers", headers);
        return this;
    }
}
