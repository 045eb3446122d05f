package io.github.barnabasbroker.test;

import com.google.gson.JsonObject;
import java.math.BigInteger;
import java.time.Duration;

/**
 * Makes the requests fail that all of its conditions match. It has at most one of the failures error, cut, noResponse, halfResponse and slow.
 *
 * <pre>broker.addRule(new Rule().api("Produce").count(1).cut().after());</pre>
 */
public final class Rule {
    final JsonObject json = new JsonObject();

    /** Matches requests by Kafka's name, such as "Produce". */
    public Rule api(String api) {
        json.addProperty("api", api);
        return this;
    }

    /** Matches requests that name the topic. */
    public Rule topic(String topic) {
        json.addProperty("topic", topic);
        return this;
    }

    /** Matches requests that name this partition of the topic. */
    public Rule partition(int partition) {
        json.addProperty("partition", partition);
        return this;
    }

    /** Matches requests that name the group. */
    public Rule group(String group) {
        json.addProperty("group", group);
        return this;
    }

    /** Matches requests of clients with this client.id. */
    public Rule clientId(String clientId) {
        json.addProperty("clientId", clientId);
        return this;
    }

    /** Matches requests of a principal, such as "User:alice". */
    public Rule principal(String principal) {
        json.addProperty("principal", principal);
        return this;
    }

    /** Matches requests to the broker with this id. */
    public Rule broker(int broker) {
        json.addProperty("broker", broker);
        return this;
    }

    /** Limits the rule to so many requests. */
    public Rule count(int count) {
        json.addProperty("count", count);
        return this;
    }

    /** Applies the rule with a probability. The same seed chooses the same requests. */
    public Rule probability(double probability, long seed) {
        json.addProperty("probability", probability);
        json.addProperty("seed", new BigInteger(Long.toUnsignedString(seed)));
        return this;
    }

    /** Responds with an error of Kafka, such as "NOT_LEADER_OR_FOLLOWER". */
    public Rule error(String error) {
        json.addProperty("error", error);
        return this;
    }

    /** Closes the connection. */
    public Rule cut() {
        json.addProperty("cut", true);
        return this;
    }

    /** Sends nothing, and keeps the connection open. */
    public Rule noResponse() {
        json.addProperty("noResponse", true);
        return this;
    }

    /** Sends half of the response, and closes the connection. */
    public Rule halfResponse() {
        json.addProperty("halfResponse", true);
        return this;
    }

    /** Spreads the bytes of the response over a time. */
    public Rule slow(Duration duration) {
        json.addProperty("slowMs", duration.toMillis());
        return this;
    }

    /** Delays the response or the failure. */
    public Rule delay(Duration duration) {
        json.addProperty("delayMs", duration.toMillis());
        return this;
    }

    /** Lets the request have its effect first. */
    public Rule after() {
        json.addProperty("after", true);
        return this;
    }
}
