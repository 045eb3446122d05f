import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.*;

/** Calls controllers with Java's admin client. Arguments: the controllers, and properties files. Prints one line for each call. */
public class ControllerAdmin {
    public static void main(String[] args) throws Exception {
        for (int i = 1; i < args.length; i++) {
            Properties properties = new Properties();
            properties.load(Files.newBufferedReader(Path.of(args[i])));
            properties.put("bootstrap.controllers", args[0]);
            try (Admin admin = Admin.create(properties)) {
                callAll(admin, properties.getProperty("client.id"));
            }
        }
    }

    static void callAll(Admin admin, String user) throws Exception {
        ConfigResource cluster = new ConfigResource(ConfigResource.Type.BROKER, "");
        ConfigResource node = new ConfigResource(ConfigResource.Type.BROKER, "2");
        ConfigResource loggers = new ConfigResource(ConfigResource.Type.BROKER_LOGGER, "3");
        AclBinding acl = new AclBinding(new ResourcePattern(ResourceType.TOPIC, "orders", PatternType.LITERAL),
                new AccessControlEntry("User:" + user, "*", AclOperation.READ, AclPermissionType.ALLOW));
        Map<String, Callable<Object>> calls = new LinkedHashMap<>();
        calls.put("controllers", () -> admin.describeCluster().nodes().get().size());
        calls.put("voters", () -> admin.describeMetadataQuorum().quorumInfo().get().voters().size());
        calls.put("feature", () -> {
            admin.updateFeatures(Map.of("share.version", new FeatureUpdate((short) 1, FeatureUpdate.UpgradeType.UPGRADE))).all().get();
            return admin.describeFeatures().featureMetadata().get().finalizedFeatures().get("share.version").maxVersionLevel();
        });
        calls.put("node", () -> admin.describeConfigs(List.of(node)).all().get().get(node).get("node.id").value());
        calls.put("setting", () -> set(admin, cluster, "log.retention.ms", "3600000"));
        calls.put("logger", () -> set(admin, loggers, "raftstore", "DEBUG"));
        calls.put("acls", () -> {
            admin.createAcls(List.of(acl)).all().get();
            return admin.describeAcls(acl.toFilter()).values().get().size() + " " + admin.deleteAcls(List.of(acl.toFilter())).all().get().size();
        });
        calls.put("reassignments", () -> admin.listPartitionReassignments().reassignments().get().size());
        calls.put("cancel", () -> admin.alterPartitionReassignments(Map.of(new TopicPartition("none", 0), Optional.empty())).all().get());
        calls.put("unregister", () -> admin.unregisterBroker(9).all().get());
        for (Map.Entry<String, Callable<Object>> call : calls.entrySet()) {
            Object result;
            try {
                result = call.getValue().call();
            } catch (ExecutionException e) {
                result = e.getCause().getClass().getSimpleName();
            }
            System.out.println(user + " " + call.getKey() + " " + result);
        }
    }

    static String set(Admin admin, ConfigResource resource, String key, String value) throws Exception {
        admin.incrementalAlterConfigs(Map.of(resource, List.of(new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET)))).all().get();
        return admin.describeConfigs(List.of(resource)).all().get().get(resource).get(key).value();
    }
}
