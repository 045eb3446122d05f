package io.github.barnabasbroker.test;

import com.google.gson.JsonElement;

/** A rule that {@link TestBroker#addRule} has added. */
public final class ActiveRule {
    private final BrokerProcess process;
    private final int id;

    ActiveRule(BrokerProcess process, int id) {
        this.process = process;
        this.id = id;
    }

    /** Returns the number by which {@link Request#rule} names the rule. */
    public int id() {
        return id;
    }

    /** Returns to how many requests the rule has applied. */
    public int applied() {
        for (JsonElement rule : process.call("GET", "/rules", null).getAsJsonArray()) {
            if (rule.getAsJsonObject().get("id").getAsInt() == id) {
                return rule.getAsJsonObject().get("applied").getAsInt();
            }
        }
        throw new IllegalStateException("no such rule");
    }

    /** Removes the rule. */
    public void remove() {
        process.call("DELETE", "/rules/" + id, null);
    }
}
