import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.util.Map;
import java.util.Properties;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.jobgraph.JobGraph;
import org.apache.flink.runtime.jobgraph.SavepointRestoreSettings;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.kafka.clients.consumer.OffsetResetStrategy;

/**
 * FlinkJob INPUT OUTPUT runs a job of Apache Flink that copies one topic to another exactly once. Settings that begin with "kafka."
 * are for its clients. See jvm_test.go for the commands. The line that stops the job is the folder for a savepoint; an empty line
 * cancels it.
 */
public class FlinkJob {
    public static void main(String[] args) throws Exception {
        var patient = Configuration.fromMap(Map.of("pekko.ask.timeout", "10 min", "heartbeat.timeout", "10 min",
            "rest.bind-address", "127.0.0.1", "rest.bind-port", "0", "io.tmp.dirs", System.getProperty("java.io.tmpdir")));
        var cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(patient).build());
        cluster.start();
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String file; (file = commands.readLine()) != null; ) {
            var settings = new Properties();
            settings.load(new FileReader(file));
            var job = cluster.submitJob(graph(args[0], args[1], settings)).get().getJobID();
            System.out.println("done");
            String savepoints = commands.readLine();
            if (savepoints == null || savepoints.isEmpty()) {
                cluster.cancelJob(job).get();
            } else {
                cluster.stopWithSavepoint(job, savepoints, false, SavepointFormatType.CANONICAL).get();
            }
            cluster.requestJobResult(job).get();
            System.out.println("done");
        }
        cluster.close();
    }

    static JobGraph graph(String input, String output, Properties settings) {
        var flink = new Configuration();
        var kafka = new Properties();
        for (String key : settings.stringPropertyNames()) {
            if (key.startsWith("kafka.")) {
                kafka.setProperty(key.substring("kafka.".length()), settings.getProperty(key));
            } else {
                flink.setString(key, settings.getProperty(key));
            }
        }
        var source = KafkaSource.<String>builder()
            .setProperties(kafka)
            .setTopics(input)
            .setStartingOffsets(OffsetsInitializer.committedOffsets(OffsetResetStrategy.EARLIEST))
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var sink = KafkaSink.<String>builder()
            .setKafkaProducerConfig(kafka)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(kafka.getProperty("group.id"))
            .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(settings.getProperty("sink.naming")))
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                .setTopic(output)
                .setKeySerializationSchema(new SimpleStringSchema())
                .setValueSerializationSchema(new SimpleStringSchema())
                .build())
            .build();
        var environment = StreamExecutionEnvironment.createLocalEnvironment(1, flink);
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), input).uid(settings.getProperty("source.uid"))
            .sinkTo(sink).uid(settings.getProperty("sink.uid"));
        var graph = environment.getStreamGraph().getJobGraph();
        graph.setSavepointRestoreSettings(SavepointRestoreSettings.fromConfiguration(flink));
        return graph;
    }
}
