package barnabas;

import java.io.File;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;

import kafka.cluster.Partition;
import kafka.network.SocketServer;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.clients.admin.DeleteAclsResult.FilterResult;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.errors.ApiException;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.ApiError;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.common.requests.MetadataResponse.PartitionMetadata;
import org.apache.kafka.common.requests.MetadataResponse.TopicMetadata;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import org.mockito.Answers;
import org.mockito.Mockito;
import scala.Option;

/**
 * Objects of the types that Apache's tests find in their own JVM, for nodes that are processes. Their methods return what a client can find out.
 * Every other call skips the test.
 */
public final class Fakes {
    interface Answer {
        Object to(Object[] args, Class<?> returns) throws Throwable;
    }

    private static final String WITHOUT_EFFECT = "toString|hashCode|equals|trace|debug|info|warn|error|fatal|logger(Name)?|logIdent.*|msgWith.*|is(Debug|Trace)Enabled";

    private Fakes() { }

    /** An object of a type that has these methods, by name. */
    static <T> T fake(Class<T> type, Map<String, Answer> methods) {
        return Mockito.mock(type, Mockito.withSettings().stubOnly().defaultAnswer(call -> {
            Method method = call.getMethod();
            Answer answer = methods.get(method.getName());
            if (answer != null) return answer.to(call.getArguments(), method.getReturnType());
            if (method.getName().matches(WITHOUT_EFFECT)) return Answers.RETURNS_DEFAULTS.answer(call);
            throw OutOfReach.object(type.getSimpleName() + "." + method.getName());
        }));
    }

    /** An answer that is itself a fake, of whatever type the method returns. */
    private static Answer part(Map<String, Answer> methods) {
        return (args, returns) -> fake(returns, methods);
    }

    public static BrokerServer broker(Cluster cluster, Node node, KafkaConfig config) {
        Map<String, Answer> methods = common(cluster, node, config);
        Answer metadata = (args, returns) -> metadataCache(node, returns);
        Answer compacted = (args, returns) -> Map.of("cleanup.policy", "compact", "segment.bytes", "104857600", "compression.type", "producer");
        methods.put("brokerState", (args, returns) -> node.alive() ? BrokerState.RUNNING : BrokerState.NOT_RUNNING);
        methods.put("isShutdown", (args, returns) -> !node.alive());
        methods.put("startup", (args, returns) -> { node.start(); return null; });
        methods.put("metadataCache", metadata);
        methods.put("dataPlaneRequestProcessor", part(Map.of(
            "isConsumerGroupProtocolEnabled", (args, returns) -> true,
            "brokerId", (args, returns) -> node.id,
            "metadataCache", metadata)));
        methods.put("groupCoordinator", part(Map.of("groupMetadataTopicConfigs", compacted)));
        Answer logManager = part(Map.of(
            "getLog", (args, returns) -> log(cluster, node, (TopicPartition) args[0]),
            "liveLogDirs", (args, returns) -> node.logDirs()));
        methods.put("logManager", logManager);
        methods.put("replicaManager", part(Map.of(
            "logManager", logManager,
            "localLog", (args, returns) -> option(log(cluster, node, (TopicPartition) args[0])),
            "onlinePartition", (args, returns) -> option(partition(cluster, node, (TopicPartition) args[0])))));
        return fake(BrokerServer.class, methods);
    }

    public static ControllerServer controller(Cluster cluster, Node node, KafkaConfig config) {
        Map<String, Answer> methods = common(cluster, node, config);
        methods.put("controller", part(Map.of(
            "isActive", (args, returns) -> true,
            "findAllTopicIds", (args, returns) -> CompletableFuture.completedFuture(ids(cluster.metadata())),
            "findTopicIds", (args, returns) -> {
                Map<String, Uuid> ids = ids(cluster.metadata());
                Map<Object, ResultOrError<Uuid>> found = new HashMap<>();
                for (Object name : (Collection<?>) args[1]) found.put(name, ids.containsKey(name) ? new ResultOrError<>(ids.get(name))
                    : new ResultOrError<>(new ApiError(Errors.UNKNOWN_TOPIC_OR_PARTITION)));
                return CompletableFuture.completedFuture(found);
            })));
        // Tests that wait until brokers have all of the metadata log compare these two offsets. The tests go on at once; clients retry.
        methods.put("raftManager", part(Map.of("raftLog", part(Map.of("endOffset", (args, returns) -> new LogOffsetMetadata(0))))));
        return fake(ControllerServer.class, methods);
    }

    private static Map<String, Answer> common(Cluster cluster, Node node, KafkaConfig config) {
        Authorizer authorizer = cluster.authorizer(node);
        Answer boundPort = (args, returns) -> node.port(((ListenerName) args[0]).value());
        Map<String, Answer> methods = new HashMap<>();
        methods.put("config", (args, returns) -> config);
        methods.put("boundPort", boundPort);
        methods.put("socketServer", (args, returns) -> fake(SocketServer.class, Map.of("boundPort", boundPort, "config", (a, r) -> config)));
        methods.put("clusterId", (args, returns) -> cluster.metadata().clusterId());
        methods.put("shutdown", (args, returns) -> { node.stop(); return null; });
        methods.put("awaitShutdown", (args, returns) -> { node.stop(); return null; });
        methods.put("sharedServer", (args, returns) -> fake(SharedServer.class, Map.of("loader", part(Map.of("lastAppliedOffset", (a, r) -> Long.MAX_VALUE)))));
        methods.put("authorizerPlugin", (args, returns) -> authorizer == null ? Option.empty()
            : Option.apply(Plugin.wrapInstance(authorizer, new Metrics(), "authorizer.class.name")));
        return methods;
    }

    private static <T> Option<T> option(Optional<T> value) {
        return Option.apply(value.orElse(null));
    }

    /** A partition as its replica on a node sees it; nothing if the node has none. */
    private static Optional<Partition> partition(Cluster cluster, Node node, TopicPartition name) {
        PartitionMetadata now = partitions(node.metadata()).get(name);
        if (now == null || !now.replicaIds.contains(node.id)) return Optional.empty();
        return Optional.of(fake(Partition.class, Map.of(
            "getLeaderEpoch", (args, returns) -> now.leaderEpoch.orElse(-1),
            "leaderReplicaIdOpt", (args, returns) -> option(now.leaderId),
            "leaderLogIfLocal", (args, returns) -> now.leaderId.equals(Optional.of(node.id)) ? option(log(cluster, node, name)) : Option.empty())));
    }

    /** The log of a replica, if the node has its directory. Only the leader reports its offsets. */
    private static Optional<UnifiedLog> log(Cluster cluster, Node node, TopicPartition partition) {
        return node.logDirs().stream().map(dir -> new File(dir, partition.toString())).filter(File::exists).findFirst().map(dir -> fake(UnifiedLog.class, Map.of(
            "dir", (args, returns) -> dir,
            "logStartOffset", (args, returns) -> offset(cluster, node, partition, OffsetSpec.earliest()),
            "logEndOffset", (args, returns) -> offset(cluster, node, partition, OffsetSpec.latest()))));
    }

    private static Object offset(Cluster cluster, Node node, TopicPartition partition, OffsetSpec which) throws Exception {
        if (!partitions(node.metadata()).get(partition).leaderId.equals(Optional.of(node.id))) throw OutOfReach.object("offsets of a follower's log");
        return cluster.ask(admin -> admin.listOffsets(Map.of(partition, which)).partitionResult(partition).get().offset());
    }

    private static Map<TopicPartition, PartitionMetadata> partitions(MetadataResponse metadata) {
        return metadata.topicMetadata().stream().flatMap(topic -> topic.partitionMetadata().stream()).collect(Collectors.toMap(p -> p.topicPartition, p -> p));
    }

    private static Object metadataCache(Node node, Class<?> type) {
        MetadataResponse now = node.metadata();
        Map<String, Uuid> ids = ids(now);
        Map<Uuid, String> names = new HashMap<>();
        ids.forEach((name, id) -> names.put(id, name));
        Map<TopicPartition, PartitionMetadata> partitions = partitions(now);
        return fake(type, Map.of(
            "getAllTopics", (args, returns) -> new HashSet<>(ids.keySet()),
            "numPartitions", (args, returns) -> ids.containsKey(args[0])
                ? Optional.of((int) partitions.keySet().stream().filter(partition -> partition.topic().equals(args[0])).count()) : Optional.empty(),
            "contains", (args, returns) -> args[0] instanceof String ? ids.containsKey(args[0]) : partitions.containsKey(args[0]),
            "getLeaderAndIsr", (args, returns) -> Optional.ofNullable(partitions.get(new TopicPartition((String) args[0], (Integer) args[1])))
                .map(p -> new LeaderAndIsr(p.leaderId.orElse(-1), p.leaderEpoch.orElse(-1), p.inSyncReplicaIds, LeaderRecoveryState.RECOVERED, 0)),
            "getPartitionLeaderEndpoint", (args, returns) -> Optional.ofNullable(partitions.get(new TopicPartition((String) args[0], (Integer) args[1])))
                .flatMap(p -> p.leaderId).map(now.brokersById()::get),
            "getTopicId", (args, returns) -> ids.getOrDefault(args[0], Uuid.ZERO_UUID),
            "getTopicName", (args, returns) -> Optional.ofNullable(names.get(args[0])),
            "topicNamesToIds", (args, returns) -> ids,
            "topicIdsToNames", (args, returns) -> names,
            "hasAliveBroker", (args, returns) -> now.brokersById().containsKey(args[0])));
    }

    /** The topics that exist, with their ids. */
    private static Map<String, Uuid> ids(MetadataResponse metadata) {
        return metadata.topicMetadata().stream().filter(topic -> topic.error() == Errors.NONE)
            .collect(Collectors.toMap(TopicMetadata::topic, TopicMetadata::topicId));
    }

    /** An authorizer that changes and lists ACLs as a client. It cannot say what it would decide. */
    static Authorizer authorizer(Cluster cluster) {
        return fake(Authorizer.class, Map.of(
            "acls", (args, returns) -> cluster.ask(admin -> admin.describeAcls((AclBindingFilter) args[0]).values().get()),
            "createAcls", (args, returns) -> cluster.ask(admin -> {
                List<CompletableFuture<AclCreateResult>> results = new ArrayList<>();
                for (Object acl : (List<?>) args[1]) {
                    admin.createAcls(List.of((AclBinding) acl)).all().get();
                    results.add(CompletableFuture.completedFuture(AclCreateResult.SUCCESS));
                }
                return results;
            }),
            "deleteAcls", (args, returns) -> cluster.ask(admin -> {
                List<CompletableFuture<AclDeleteResult>> results = new ArrayList<>();
                for (Object filter : (List<?>) args[1]) {
                    List<AclDeleteResult.AclBindingDeleteResult> deleted = new ArrayList<>();
                    for (FilterResult result : admin.deleteAcls(List.of((AclBindingFilter) filter)).values().get(filter).get().values())
                        deleted.add(result.exception() == null ? new AclDeleteResult.AclBindingDeleteResult(result.binding())
                            : new AclDeleteResult.AclBindingDeleteResult(result.binding(), (ApiException) result.exception()));
                    results.add(CompletableFuture.completedFuture(new AclDeleteResult(deleted)));
                }
                return results;
            })));
    }
}
