package kafka.server;

import java.io.File;
import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

import barnabas.Cluster;
import barnabas.Fakes;
import barnabas.Node;
import kafka.utils.Logging;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.server.fault.FaultHandler;
import scala.Option;

/**
 * Replaces Apache's class of this name, by which its tests in Scala start their brokers. The tests start a controller in their JVM first. It is stopped,
 * and one of Barnabas takes over its configuration.
 */
public class KRaftQuorumImplementation implements QuorumImplementation {
    private final ControllerServer controller;
    private final FaultHandlerFactory faults;
    private final FaultHandler fault;
    private final File metadataDir;
    private final CompletableFuture<Map<Integer, InetSocketAddress>> voters;
    private final String clusterId;
    private final Logging log;
    private final Cluster cluster;

    public KRaftQuorumImplementation(ControllerServer apaches, FaultHandlerFactory faults, File metadataDir,
            CompletableFuture<Map<Integer, InetSocketAddress>> voters, String clusterId, Logging log, FaultHandler fault) {
        this.faults = faults;
        this.fault = fault;
        this.metadataDir = metadataDir;
        this.voters = voters;
        this.clusterId = clusterId;
        this.log = log;
        KafkaConfig config = apaches.config();
        apaches.shutdown();
        cluster = new Cluster(Set.of(config.nodeId()));
        Map<String, Object> props = new HashMap<>(config.originals());
        props.put("metadata.log.dir", metadataDir + "-barnabas");
        props.put("log.dirs", metadataDir + "-barnabas");
        props.remove("log.dir");
        Node node = cluster.add(props, controllerListener(config));
        controller = Fakes.controller(cluster, node, config);
        node.start();
    }

    private static String controllerListener(KafkaConfig config) {
        return config.originals().get("controller.listener.names").toString().split(",")[0];
    }

    @Override
    public KafkaBroker createBroker(KafkaConfig config, Time time, boolean startup, Option<String> threads) {
        Node old = cluster.nodes.get(config.nodeId());
        if (old != null) old.stop();
        Node node = cluster.add(config.originals(), controllerListener(config));
        if (startup) node.start();
        return Fakes.broker(cluster, node, config);
    }

    @Override
    public void shutdown() {
        cluster.close();
    }

    public ControllerServer controllerServer() {
        return controller;
    }

    public FaultHandlerFactory faultHandlerFactory() {
        return faults;
    }

    public File metadataDir() {
        return metadataDir;
    }

    public CompletableFuture<Map<Integer, InetSocketAddress>> controllerQuorumVotersFuture() {
        return voters;
    }

    public String clusterId() {
        return clusterId;
    }

    public Logging log() {
        return log;
    }

    public FaultHandler faultHandler() {
        return fault;
    }
}
