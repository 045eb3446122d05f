package io.github.barnabasbroker.test;

import com.google.gson.JsonArray;
import com.google.gson.JsonObject;

/** A topic with its records, for {@link TestBroker#createTopics}. */
public final class Topic {
    final JsonObject json = new JsonObject();
    private final JsonObject configs = new JsonObject();
    private final JsonArray records = new JsonArray();

    /** Describes an empty topic with the broker's defaults. */
    public Topic(String name) {
        json.addProperty("name", name);
        json.add("configs", configs);
        json.add("records", records);
    }

    /** Sets the number of partitions. */
    public Topic partitions(int partitions) {
        json.addProperty("partitions", partitions);
        return this;
    }

    /** Sets the replication factor. */
    public Topic replicas(int replicas) {
        json.addProperty("replicas", replicas);
        return this;
    }

    /** Sets a configuration of the topic, such as "cleanup.policy". */
    public Topic config(String key, Object value) {
        configs.addProperty(key, value.toString());
        return this;
    }

    /** Adds a record. */
    public Topic record(TopicRecord record) {
        records.add(record.json.deepCopy());
        return this;
    }

    /** Adds records without keys. */
    public Topic values(String... values) {
        for (String value : values) {
            record(new TopicRecord().value(value));
        }
        return this;
    }
}
