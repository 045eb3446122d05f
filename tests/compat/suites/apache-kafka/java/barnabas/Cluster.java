package barnabas;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.UUID;
import java.util.function.Predicate;
import java.util.stream.Collectors;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.UpdateFeaturesOptions;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.test.TestUtils;

/** The nodes of one test. */
public final class Cluster implements AutoCloseable {
    public final Map<Integer, Node> nodes = new TreeMap<>();
    private final Map<Integer, Integer> controllerPorts = new TreeMap<>();
    private final Authorizer authorizer = Fakes.authorizer(this);
    private final String chroot = "/" + UUID.randomUUID();
    private String store; // a directory in place of the object store of Apache's tests

    public Cluster(Set<Integer> controllerIds) {
        for (int id : controllerIds) controllerPorts.put(id, Node.freePort());
    }

    /** Adds a node with the properties of Apache's node, except for the addresses of the controllers. */
    public Node add(Map<?, ?> properties, String controllerListener) {
        Map<Object, Object> props = new HashMap<>(properties);
        int id = Integer.parseInt(props.get("node.id").toString());
        props.remove("controller.quorum.bootstrap.servers");
        props.put("controller.quorum.voters", controllerPorts.entrySet().stream()
            .map(e -> e.getKey() + "@localhost:" + e.getValue()).collect(Collectors.joining(",")));
        if (controllerPorts.containsKey(id)) {
            String address = controllerListener + "://localhost:" + controllerPorts.get(id);
            props.put("listeners", props.get("listeners").toString().replaceAll("\\b" + controllerListener + "://[^,]*", address));
        }
        if (props.remove("remote.log.storage.manager.class.name", "org.apache.kafka.server.log.remote.storage.LocalTieredStorage")) {
            if (store == null) store = "file://" + TestUtils.tempDirectory().getAbsolutePath();
            props.put("barnabas.remote.storage.url", store);
            props.put("barnabas.remote.storage.verify.delay.ms", "0");
        }
        Node node = new Node(props);
        if (Node.ON_ZOOKEEPER) node.useZooKeeper(chroot, controllerListener);
        nodes.put(id, node);
        return node;
    }

    Authorizer authorizer(Node node) {
        return node.props.getOrDefault("authorizer.class.name", "").isEmpty() ? null : authorizer;
    }

    /** Starts all nodes at once, since each waits for the others. */
    public void start() throws Exception {
        for (Node node : nodes.values()) node.launch();
        for (Node node : nodes.values()) node.await();
        awaitBrokers();
    }

    /** Turns off the features that the test wants at level 0. */
    public void disable(Predicate<String> unwanted) throws Exception {
        ask(admin -> {
            Map<String, FeatureUpdate> off = new HashMap<>();
            admin.describeFeatures().featureMetadata().get().finalizedFeatures().forEach((name, range) -> {
                if (name.startsWith("barnabas.")) return; // it cannot be turned off
                if (range.maxVersionLevel() > 0 && unwanted.test(name)) off.put(name, new FeatureUpdate((short) 0, FeatureUpdate.UpgradeType.SAFE_DOWNGRADE));
            });
            return off.isEmpty() ? null : admin.updateFeatures(off, new UpdateFeaturesOptions()).all().get();
        });
    }

    /** Waits until every running broker knows all the others. */
    public void awaitBrokers() throws InterruptedException {
        List<Node> running = alive();
        Set<Integer> ids = running.stream().map(node -> node.id).collect(Collectors.toCollection(TreeSet::new));
        for (Node node : running)
            for (int i = 0; !node.metadata().brokersById().keySet().containsAll(ids); i++) {
                if (i > 3000) throw new AssertionError("broker " + node.id + " does not learn of the brokers " + ids);
                Thread.sleep(20);
            }
    }

    /** The brokers that run. */
    private List<Node> alive() {
        return nodes.values().stream().filter(node -> node.broker && node.alive()).collect(Collectors.toCollection(ArrayList::new));
    }

    public String addresses(String listener, Predicate<Node> wanted) {
        return nodes.values().stream().filter(wanted).map(node -> "localhost:" + node.port(listener)).collect(Collectors.joining(","));
    }

    MetadataResponse metadata() {
        return alive().get(0).metadata();
    }

    interface Question {
        Object ask(Admin admin) throws Exception;
    }

    Object ask(Question question) throws Exception {
        String brokers = alive().stream().map(node -> "localhost:" + node.port(Node.OWN)).collect(Collectors.joining(","));
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", brokers))) {
            return question.ask(admin);
        }
    }

    /** Stops brokers before controllers, because a broker notifies the controller of its shutdown. */
    @Override
    public void close() {
        for (Node node : nodes.values()) if (!controllerPorts.containsKey(node.id)) node.stop();
        for (Node node : nodes.values()) if (controllerPorts.containsKey(node.id)) node.stop();
    }
}
