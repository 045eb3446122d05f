package io.github.barnabasbroker.test;

import com.google.gson.JsonObject;

/** A request that a client has sent. */
public final class Request {
    private final JsonObject json;

    Request(JsonObject json) {
        this.json = json;
    }

    /** Returns the id of the broker that got it. */
    public int broker() {
        return json.get("broker").getAsInt();
    }

    /** Returns the client's client.id. */
    public String clientId() {
        return json.get("clientId").getAsString();
    }

    /** Returns Kafka's name of the request, such as "Produce". */
    public String api() {
        return json.get("api").getAsString();
    }

    /** Returns the version of the API. */
    public int version() {
        return json.get("version").getAsInt();
    }

    /** Returns the fields of the request as text. */
    public String message() {
        return json.get("message").getAsString();
    }

    /** Returns the fields of the response as text, or "" if there was none. */
    public String response() {
        return json.has("response") ? json.get("response").getAsString() : "";
    }

    /** Returns the id of the rule that applied, or 0. */
    public int rule() {
        return json.has("rule") ? json.get("rule").getAsInt() : 0;
    }

    @Override
    public String toString() {
        String time = json.get("time").getAsString();
        String applied = rule() == 0 ? "" : " | rule " + rule();
        String result = response().isEmpty() ? "no response" : "after " + (json.has("tookMs") ? json.get("tookMs") : 0) + " ms: " + response();
        return String.format("%.12s client \"%s\" to broker %d: %s v%d %s%s | %s",
            time.substring(11), clientId(), broker(), api(), version(), message(), applied, result);
    }
}
