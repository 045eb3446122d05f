#!/usr/bin/env bash
# Apache Kafka 4.4.0, its transaction coordinator.
# Surprise: Records that are aborted while their partition has no leader become readable with read_committed.
#
# The coordinator takes a partition without a leader for a deleted one. It writes no marker there, and completes the abort.
# When the broker is back, the transaction is still open in the partition, and the producer's next commit ends it.
# A clean restart of the broker that has the only replica is enough. Apache Kafka 4.2.0 waits for the leader.
#
# Guessed before: the coordinator writes the marker when the partition has a leader again.
#
# Seen: with 4.4.0 the consumer reads [aborted, committed], with 4.2.0 [committed].
#
# Needs Java 17, Maven and the internet.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat > Finding.java <<'JAVA'
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class Finding {
    static Process java(String... args) throws Exception {
        var command = new ArrayList<>(List.of("java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path")));
        command.addAll(List.of(args));
        return new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.DISCARD).start();
    }

    /** Starts node 1, a broker and the controller, or node 2, a broker. */
    static Process node(int id, int port) throws Exception {
        Path file = Path.of(id + ".properties");
        if (!Files.exists(file)) {
            Files.write(file, List.of("node.id=" + id, "process.roles=" + (id == 1 ? "broker,controller" : "broker"), "log.dirs=data-" + id,
                "listeners=PLAINTEXT://127.0.0.1:" + (port + id) + (id == 1 ? ",CONTROLLER://127.0.0.1:" + port : ""),
                "controller.listener.names=CONTROLLER", "controller.quorum.voters=1@127.0.0.1:" + port, "transaction.state.log.num.partitions=1",
                "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1"));
            java("kafka.tools.StorageTool", "format", "-t", "AAAAAAAAAAAAAAAAAAABAQ", "-c", file.toString()).waitFor();
        }
        return java("kafka.Kafka", file.toString());
    }

    static void awaitBrokers(Admin admin, int count) throws Exception {
        while (admin.describeCluster().nodes().get().size() != count) Thread.sleep(200);
    }

    public static void main(String[] args) throws Exception {
        Runtime.getRuntime().addShutdownHook(new Thread(() -> ProcessHandle.current().children().forEach(ProcessHandle::destroyForcibly)));
        int port = Integer.parseInt(args[0]);
        String servers = "127.0.0.1:" + (port + 1);
        node(1, port);
        Admin admin = Admin.create(Map.of("bootstrap.servers", servers, "default.api.timeout.ms", 300_000));
        awaitBrokers(admin, 1);
        var producer = new KafkaProducer<>(Map.of("bootstrap.servers", servers, "transactional.id", "shop", "transaction.timeout.ms", 600_000),
            new StringSerializer(), new StringSerializer());
        producer.initTransactions(); // so the coordinator is on node 1
        Process second = node(2, port);
        awaitBrokers(admin, 2);
        admin.createTopics(List.of(new NewTopic("orders", Map.of(0, List.of(2))))).all().get();

        producer.beginTransaction();
        producer.send(new ProducerRecord<>("orders", "aborted")).get();
        second.destroy(); // SIGTERM
        second.waitFor();
        producer.abortTransaction();
        node(2, port);
        awaitBrokers(admin, 2);
        producer.beginTransaction();
        producer.send(new ProducerRecord<>("orders", "committed")).get();
        producer.commitTransaction();

        var consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", servers, "isolation.level", "read_committed", "auto.offset.reset", "earliest"),
            new StringDeserializer(), new StringDeserializer());
        consumer.assign(List.of(new TopicPartition("orders", 0)));
        var read = new ArrayList<String>();
        while (!read.contains("committed")) consumer.poll(Duration.ofSeconds(1)).forEach(record -> read.add(record.value()));
        System.out.println(read);
        System.exit(0);
    }
}
JAVA

# read_with VERSION prints what the consumer reads from brokers of that version.
read_with() {
  mkdir "$1" && cd "$1"
  cat > pom.xml <<XML
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId><artifactId>finding</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>$1</version></dependency>
  </dependencies>
</project>
XML
  mvn --quiet --batch-mode dependency:build-classpath -Dmdep.outputFile=classpath > mvn.log 2>&1 || { cat mvn.log >&2; exit 2; }
  timeout 600 java -cp "$(cat classpath)" ../Finding.java $((20000 + RANDOM % 10000)) 2> client.log || { cat client.log >&2; exit 2; }
}

new=$(read_with 4.4.0)
old=$(read_with 4.2.0)
echo "4.4.0: $new"
echo "4.2.0: $old"
[ "$new" = "[aborted, committed]" ] && [ "$old" = "[committed]" ] || { echo "this has changed"; exit 1; }
