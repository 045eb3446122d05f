#!/usr/bin/env bash
# kafka-clients 4.4.0 (Java), the consumer with group.protocol=classic.
# Surprise: position() after seekToEnd() can return the end that the partition had at an earlier seek.
#
# A seek is lazy: the next poll() sends ListOffsets, and may return before the answer is read. After a second seek of the same
# kind, the consumer takes that old answer for the new one, although records were acknowledged in
# between. seekToBeginning() returns an old start in the same way. To avoid it, call position() right after each
# seek, or use group.protocol=consumer.
#
# Guessed before: position() after a seek is current, as Apache Kafka's testSeekAfterDeleteRecords expects. That test failed now and then.
#
# Seen: against Apache Kafka 4.4.0, "classic: old end 20 of 20, old start 20 of 20" and "consumer: old end 0 of 20, old start 0 of 20".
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

    public static void main(String[] args) throws Exception {
        Runtime.getRuntime().addShutdownHook(new Thread(() -> ProcessHandle.current().children().forEach(ProcessHandle::destroyForcibly)));
        int port = Integer.parseInt(args[0]);
        String servers = "127.0.0.1:" + (port + 1);
        Files.write(Path.of("server.properties"), List.of("node.id=1", "process.roles=broker,controller", "log.dirs=data",
            "listeners=PLAINTEXT://" + servers + ",CONTROLLER://127.0.0.1:" + port,
            "controller.listener.names=CONTROLLER", "controller.quorum.voters=1@127.0.0.1:" + port));
        java("kafka.tools.StorageTool", "format", "-t", "AAAAAAAAAAAAAAAAAAABAQ", "-c", "server.properties").waitFor();
        java("kafka.Kafka", "server.properties");
        Admin admin = Admin.create(Map.of("bootstrap.servers", servers, "default.api.timeout.ms", 300_000));
        admin.createTopics(List.of(new NewTopic("orders", 1, (short) 1))).all().get();
        var producer = new KafkaProducer<>(Map.of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer());
        var partition = new TopicPartition("orders", 0);
        var partitions = List.of(partition);
        producer.send(new ProducerRecord<>("orders", "first")).get();

        for (String protocol : List.of("classic", "consumer")) {
            int oldEnds = 0, oldStarts = 0;
            for (int round = 0; round < 20; round++) {
                for (boolean toEnd : List.of(true, false)) {
                    try (var consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", servers, "group.protocol", protocol),
                            new StringDeserializer(), new StringDeserializer())) {
                        Runnable seek = toEnd ? () -> consumer.seekToEnd(partitions) : () -> consumer.seekToBeginning(partitions);
                        consumer.assign(partitions);
                        consumer.position(partition); // connects to the leader
                        seek.run();
                        consumer.poll(Duration.ZERO);
                        Thread.sleep(100);

                        long end = producer.send(new ProducerRecord<>("orders", "next")).get().offset() + 1;
                        admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(end))).all().get(); // the start is now the end
                        seek.run();
                        if (consumer.position(partition) != end) {
                            if (toEnd) oldEnds++; else oldStarts++;
                        }
                    }
                }
            }
            System.out.println(protocol + ": old end " + oldEnds + " of 20, old start " + oldStarts + " of 20");
        }
        System.exit(0);
    }
}
JAVA
cat > pom.xml <<XML
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId><artifactId>finding</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>4.4.0</version></dependency>
  </dependencies>
</project>
XML
mvn --quiet --batch-mode dependency:build-classpath -Dmdep.outputFile=classpath > mvn.log 2>&1 || { cat mvn.log >&2; exit 2; }
timeout 600 java -cp "$(cat classpath)" Finding.java $((20000 + RANDOM % 10000)) > seen 2> client.log || { cat client.log >&2; exit 2; }
cat seen
grep -q '^classic: old end [1-9][0-9]* of 20, old start [1-9]' seen || { echo "this has changed"; exit 1; }
