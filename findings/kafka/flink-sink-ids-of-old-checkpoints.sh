#!/usr/bin/env bash
# flink-connector-kafka 5.0.0-2.2 with Apache Flink 2.2.0.
# Surprise: An exactly-once sink with a new uid can create a transactional id for each past checkpoint of its job.
#
# A job that is restored from a savepoint goes on with the next checkpoint id. A sink that has no state in the savepoint,
# and is not chained to an operator that has, counts from 0. It fills the gap by initializing one transactional id after
# another, so the time for its start grows with the age of the job. To avoid it, use TransactionNamingStrategy.POOLING.
#
# Guessed before: the new sink begins with the id of the next checkpoint.
#
# Seen: against Apache Kafka 4.4.0, and a savepoint after 40 checkpoints, "INCREMENTING: 43 ids after the first checkpoint"
# and "POOLING: 1 ids after the first checkpoint".
#
# Needs Java 17, Maven and the internet.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat > Finding.java <<'JAVA'
import java.nio.file.*;
import java.util.*;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.*;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.jobgraph.SavepointRestoreSettings;
import org.apache.flink.runtime.minicluster.*;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.kafka.clients.admin.*;

public class Finding {
    static Process java(String... args) throws Exception {
        var command = new ArrayList<>(List.of("java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", Files.readString(Path.of("broker/classpath"))));
        command.addAll(List.of(args));
        return new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.DISCARD).start();
    }

    // The sink has its name as uid and as the prefix of its transactional ids. Checkpoints are made only on request.
    static JobID start(MiniCluster cluster, String servers, String name, TransactionNamingStrategy naming, String savepoint) throws Exception {
        var flink = StreamExecutionEnvironment.createLocalEnvironment(1);
        flink.enableCheckpointing(Long.MAX_VALUE);
        var source = KafkaSource.<String>builder().setBootstrapServers(servers).setTopics("orders")
            .setValueOnlyDeserializer(new SimpleStringSchema()).build();
        var sink = KafkaSink.<String>builder().setBootstrapServers(servers).setProperty("transaction.timeout.ms", "600000")
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix(name).setTransactionNamingStrategy(naming)
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder().setTopic("invoices")
                .setValueSerializationSchema(new SimpleStringSchema()).build()).build();
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "orders").uid("source").sinkTo(sink).uid(name).disableChaining();
        var graph = flink.getStreamGraph().getJobGraph();
        if (savepoint != null) graph.setSavepointRestoreSettings(SavepointRestoreSettings.forPath(savepoint, true));
        return cluster.submitJob(graph).get().getJobID();
    }

    static void checkpoint(MiniCluster cluster, JobID job) throws Exception {
        for (int tries = 0; ; tries++) {
            try {
                cluster.triggerCheckpoint(job).get();
                return;
            } catch (Exception notRunningYet) {
                if (tries == 300) throw notRunningYet;
                Thread.sleep(500);
            }
        }
    }

    public static void main(String[] args) throws Exception {
        Runtime.getRuntime().addShutdownHook(new Thread(() -> ProcessHandle.current().children().forEach(ProcessHandle::destroyForcibly)));
        int port = Integer.parseInt(args[0]);
        String servers = "127.0.0.1:" + (port + 1);
        Files.write(Path.of("server.properties"), List.of("node.id=1", "process.roles=broker,controller", "log.dirs=data",
            "listeners=PLAINTEXT://" + servers + ",CONTROLLER://127.0.0.1:" + port,
            "controller.listener.names=CONTROLLER", "controller.quorum.voters=1@127.0.0.1:" + port,
            "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=1"));
        java("kafka.tools.StorageTool", "format", "-t", "AAAAAAAAAAAAAAAAAAABAQ", "-c", "server.properties").waitFor();
        java("kafka.Kafka", "server.properties");
        Admin admin = Admin.create(Map.of("bootstrap.servers", servers, "default.api.timeout.ms", 300_000));
        admin.createTopics(List.of(new NewTopic("orders", 1, (short) 1), new NewTopic("invoices", 1, (short) 1))).all().get();

        var local = Configuration.fromMap(Map.of("rest.bind-address", "127.0.0.1", "rest.bind-port", "0", "io.tmp.dirs", args[1],
            "pekko.ask.timeout", "5 min"));
        var cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(local).build());
        cluster.start();
        JobID job = start(cluster, servers, "first", TransactionNamingStrategy.INCREMENTING, null);
        for (int i = 0; i < 40; i++) checkpoint(cluster, job);
        String savepoint = cluster.stopWithSavepoint(job, "file://" + args[1], false, SavepointFormatType.CANONICAL).get();
        cluster.requestJobResult(job).get();

        for (var naming : List.of(TransactionNamingStrategy.INCREMENTING, TransactionNamingStrategy.POOLING)) {
            job = start(cluster, servers, naming.name(), naming, savepoint);
            checkpoint(cluster, job);
            long ids = admin.listTransactions().all().get().stream().filter(t -> t.transactionalId().startsWith(naming.name())).count();
            System.out.println(naming + ": " + ids + " ids after the first checkpoint");
            cluster.cancelJob(job).get();
            cluster.requestJobResult(job).get();
        }
        System.exit(0);
    }
}
JAVA
# classpath FOLDER GROUP:ARTIFACT:VERSION...
classpath() {
  mkdir "$1"
  {
    echo '<project><modelVersion>4.0.0</modelVersion><groupId>example</groupId><artifactId>finding</artifactId><version>1</version><dependencies>'
    for name in "${@:2}"; do
      IFS=: read -r group artifact version <<< "$name"
      echo "<dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version></dependency>"
    done
    echo '</dependencies></project>'
  } > "$1/pom.xml"
  mvn --quiet --batch-mode -f "$1" dependency:build-classpath -Dmdep.outputFile=classpath > mvn.log 2>&1 || { cat mvn.log >&2; exit 2; }
}
classpath broker org.apache.kafka:kafka_2.13:4.4.0
classpath job org.apache.flink:flink-{streaming-java,clients,connector-base}:2.2.0 org.apache.flink:flink-connector-kafka:5.0.0-2.2
mkdir tmp
javac -proc:none -nowarn -cp "$(cat job/classpath)" Finding.java 2> client.log || { cat client.log >&2; exit 2; }
timeout 900 java -XX:TieredStopAtLevel=1 -Djava.io.tmpdir="$dir/tmp" -cp ".:$(cat job/classpath)" Finding $((20000 + RANDOM % 10000)) "$dir/tmp" \
  > seen 2> client.log || { cat client.log >&2; exit 2; }
cat seen
{ grep -q '^INCREMENTING: [4-9][0-9] ids' seen && grep -q '^POOLING: [1-9] ids' seen; } || { echo "this has changed"; exit 1; }
