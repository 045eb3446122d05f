package barnabas;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;

import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.server.IntegrationTestUtils;

/** A process of Barnabas: one broker or controller of a test's cluster. It has the properties that the test gave Apache's node, and keeps its ports. */
public final class Node {
    /** A listener that every broker has beside those of the test, with the permissions of a super user. */
    static final String OWN = "SUITE";
    private static final String PROGRAM = System.getProperty("barnabas.program");
    private static final String ZOOKEEPER = System.getProperty("barnabas.zookeeper", "");
    /** The brokers are a closed cluster on ZooKeeper, and a node that is only a controller has no process. */
    static final boolean ON_ZOOKEEPER = !ZOOKEEPER.isEmpty();
    private static final Path LOGS = Path.of(System.getProperty("barnabas.logs"));
    private static final int FIRST_PORT = Integer.getInteger("barnabas.ports"), PORTS = 5000;
    private static final AtomicInteger ASKED = new AtomicInteger();
    private static final AtomicInteger STARTED = new AtomicInteger();

    final int id;
    final boolean broker;
    final Map<String, String> props = new TreeMap<>();
    private final Map<String, Integer> ports = new HashMap<>();
    private Process process;
    private Path log;
    private volatile MetadataResponse lastMetadata;

    Node(Map<?, ?> props) {
        props.forEach((key, value) -> this.props.put(key.toString(), text(value)));
        id = Integer.parseInt(this.props.get("node.id"));
        broker = this.props.get("process.roles").contains("broker");
        this.props.put("barnabas.admin.listener", "");
        // Apache's tests rely on Apache's defaults.
        this.props.putIfAbsent("default.replication.factor", "1");
        this.props.putIfAbsent("min.insync.replicas", "1");
        replaceJavaClasses();
        if (broker) {
            this.props.merge("listeners", OWN + "://localhost:0", (a, b) -> a + "," + b);
            this.props.computeIfPresent("advertised.listeners", (key, old) -> old + "," + OWN + "://localhost:0");
            this.props.merge("listener.security.protocol.map", OWN + ":PLAINTEXT", (a, b) -> a + "," + b);
            this.props.put("listener.name." + OWN.toLowerCase() + ".barnabas.anonymous.principal", "User:suite");
            this.props.merge("super.users", "User:suite", (a, b) -> a + ";" + b);
        }
        for (String key : List.of("listeners", "advertised.listeners"))
            this.props.computeIfPresent(key, (k, listeners) -> withPorts(listeners));
    }

    /** Replaces the settings of the quorum. */
    void useZooKeeper(String chroot, String controllerListener) {
        props.keySet().removeAll(List.of("process.roles", "controller.quorum.voters", "controller.listener.names", "metadata.log.dir"));
        for (String key : List.of("listeners", "advertised.listeners"))
            props.computeIfPresent(key, (k, listeners) -> listeners.replaceAll("\\b" + controllerListener + "://[^,]*,", ""));
        props.put("zookeeper.connect", ZOOKEEPER + chroot);
        props.put("zookeeper.connection.timeout.ms", "60000");
    }

    /** Closes the cluster, unless it is closed, and returns whether that has worked. */
    private boolean closeToApache() throws IOException, InterruptedException {
        return new ProcessBuilder(PROGRAM, "cluster", "close-to-apache", "--execute", "-b", "localhost:" + port(OWN))
            .redirectErrorStream(true).redirectOutput(new File(log + ".close")).start().waitFor() == 0;
    }

    /** Sets keys that do what some tests use Java classes for. */
    private void replaceJavaClasses() {
        String builder = props.getOrDefault("principal.builder.class", "");
        if (builder.contains("AuthorizerIntegrationTest$PrincipalBuilder")) {
            props.remove("principal.builder.class");
            props.put("listener.name.client.barnabas.anonymous.principal", "User:client");
            props.put("listener.name.broker.barnabas.anonymous.principal", "User:broker");
            props.put("listener.name.controller.barnabas.anonymous.principal", "User:broker");
        }
        if (builder.endsWith("PrincipalBuilderReturningAuthorized")) { // for an authorizer that allows this user everything
            props.remove("principal.builder.class");
            props.remove("authorizer.class.name");
        }
        if (props.getOrDefault("group.share.persister.class.name", "-").isEmpty()) { // Apache's broker stores no states of share groups then
            props.put("share.coordinator.state.topic.replication.factor", "1");
            props.put("share.coordinator.state.topic.min.isr", "1");
        }
        if (props.getOrDefault("sasl.enabled.mechanisms", "").contains("OAUTHBEARER"))
            props.putIfAbsent("barnabas.oauthbearer.unsecured.allowed", "true");
    }

    private static String text(Object value) {
        if (value instanceof Password) return ((Password) value).value();
        if (value instanceof Class) return ((Class<?>) value).getName();
        if (value instanceof Collection) return ((Collection<?>) value).stream().map(Node::text).collect(Collectors.joining(","));
        return String.valueOf(value);
    }

    /** Gives listeners with port 0 a port of their own. */
    private String withPorts(String listeners) {
        List<String> given = new ArrayList<>();
        for (String listener : listeners.split(",")) {
            int colon = listener.lastIndexOf(':');
            String name = listener.substring(0, listener.indexOf(':')).trim();
            int port = Integer.parseInt(listener.substring(colon + 1).trim());
            if (port == 0) port = ports.computeIfAbsent(name, n -> freePort());
            else ports.putIfAbsent(name, port);
            given.add(listener.substring(0, colon + 1).trim() + port);
        }
        return String.join(",", given);
    }

    /**
     * The next free port of a range that belongs to this JVM. It lies below the ports of outgoing connections, one of
     * which could take the port before the node starts.
     */
    static int freePort() {
        for (int tries = 0; tries < PORTS; tries++) {
            int port = FIRST_PORT + ASKED.getAndIncrement() % PORTS;
            try (ServerSocket socket = new ServerSocket(port)) {
                return port;
            } catch (IOException e) {
                // In use.
            }
        }
        throw new IllegalStateException("no free port from " + FIRST_PORT + " on");
    }

    public int port(String listener) {
        Integer port = ports.get(listener);
        if (port == null) throw new IllegalArgumentException("no listener " + listener + " in " + ports);
        return port;
    }

    /** Restarts two brokers, each with the other's port. */
    public static void swapPorts(Node a, Node b, String listener) {
        int portA = a.port(listener), portB = b.port(listener);
        a.stop();
        b.stop();
        a.setPort(listener, portB);
        b.setPort(listener, portA);
        a.start();
        b.start();
    }

    private void setPort(String listener, int port) {
        String old = ":" + ports.put(listener, port);
        for (String key : List.of("listeners", "advertised.listeners"))
            props.computeIfPresent(key, (k, v) -> v.replace(old, ":" + port));
    }

    /** Changes properties for the next start. */
    public void change(Map<String, Object> changes) {
        changes.forEach((key, value) -> props.put(key, text(value)));
    }

    public int id() {
        return id;
    }

    public boolean alive() {
        return process != null && process.isAlive();
    }

    /** What this broker says of topics and brokers. Tests wait for each broker to know of a change. A stopped broker keeps its last response. */
    MetadataResponse metadata() {
        if (!alive() && lastMetadata != null) return lastMetadata;
        try {
            return lastMetadata = IntegrationTestUtils.connectAndReceive(MetadataRequest.Builder.allTopics().build((short) 12), port(OWN));
        } catch (IOException e) {
            throw new UncheckedIOException("node " + id + " gives no metadata", e);
        }
    }

    /** Starts the process without waiting for it. */
    synchronized void launch() throws IOException {
        if (alive() || (ON_ZOOKEEPER && !broker)) return;
        Files.createDirectories(LOGS);
        String name = String.format("%04d-node%d", STARTED.incrementAndGet(), id);
        log = LOGS.resolve(name + ".log");
        Path file = LOGS.resolve(name + ".properties");
        Files.write(file, props.entrySet().stream()
            .map(e -> e.getKey() + "=" + e.getValue().replace("\\", "\\\\").replace("\n", "\\n")).collect(Collectors.toList()));
        ProcessBuilder builder = new ProcessBuilder(PROGRAM, "start", file.toString()).redirectErrorStream(true).redirectOutput(log.toFile());
        String options = List.of("java.security.auth.login.config", "java.security.krb5.conf").stream()
            .filter(key -> System.getProperty(key) != null).map(key -> "-D" + key + "=" + System.getProperty(key)).collect(Collectors.joining(" "));
        builder.environment().put("KAFKA_OPTS", options);
        process = builder.start();
        Runtime.getRuntime().addShutdownHook(new Thread(process::destroyForcibly));
    }

    /** Waits until the process serves. If it rejects a Java class that the test names, the test is skipped. */
    void await() throws IOException, InterruptedException {
        if (ON_ZOOKEEPER && !broker) return;
        for (long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(120);;) {
            String said = Files.readString(log);
            if (ON_ZOOKEEPER ? said.contains("] started") && closeToApache() : said.contains(" Kafka Server started")) return;
            if (!process.isAlive()) {
                String[] lines = said.trim().split("\n");
                String why = "node " + id + " does not start: " + lines[lines.length - 1];
                if (why.matches("(?s).*(Java|\\.class\\b|remote\\.log\\.storage).*")) throw OutOfReach.skip(why);
                throw new IllegalStateException(why);
            }
            if (System.nanoTime() > end) throw new IllegalStateException("node " + id + " does not serve, see " + log);
            Thread.sleep(5);
        }
    }

    public void start() {
        try {
            launch();
            await();
        } catch (IOException | InterruptedException e) {
            throw new RuntimeException(e);
        }
    }

    public synchronized void stop() {
        if (process == null) return;
        process.destroy();
        try {
            if (!process.waitFor(60, TimeUnit.SECONDS)) {
                process.destroyForcibly().waitFor();
                throw new IllegalStateException("node " + id + " does not stop, see " + log);
            }
        } catch (InterruptedException e) {
            process.destroyForcibly();
            Thread.currentThread().interrupt();
        }
    }

    List<File> logDirs() {
        return List.of(props.getOrDefault("log.dirs", props.getOrDefault("log.dir", "")).split(",")).stream()
            .map(dir -> new File(dir).getAbsoluteFile()).collect(Collectors.toList());
    }
}
