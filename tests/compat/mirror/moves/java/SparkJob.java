import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.StreamingQueryException;
import org.apache.spark.sql.streaming.Trigger;

/**
 * SparkJob INPUT runs a query of Apache Spark that copies the values of a topic to text files. The settings "checkpoint" and "table"
 * are its folders, and all others are options of its source. See jvm_long_test.go for the commands. It exits if the query fails.
 */
public class SparkJob {
    public static void main(String[] args) throws Exception {
        var spark = SparkSession.builder().master("local[1]").config("spark.log.level", "WARN").config("spark.ui.enabled", false)
            .config("spark.sql.shuffle.partitions", 1).getOrCreate();
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String file; (file = commands.readLine()) != null; ) {
            var settings = new Properties();
            settings.load(new FileReader(file));
            var checkpoint = (String) settings.remove("checkpoint");
            var table = (String) settings.remove("table");
            var source = spark.readStream().format("kafka").option("subscribe", args[0]);
            settings.forEach((key, value) -> source.option((String) key, (String) value));
            var query = source.load().selectExpr("string(value)").writeStream().format("text")
                .trigger(Trigger.ProcessingTime("2 seconds")).option("checkpointLocation", checkpoint).start(table);
            var isStopping = new AtomicBoolean();
            new Thread(() -> {
                try {
                    query.awaitTermination();
                } catch (StreamingQueryException e) {
                    if (!isStopping.get()) {
                        e.printStackTrace();
                        System.exit(1);
                    }
                }
            }).start();
            System.out.println("done");
            commands.readLine();
            isStopping.set(true);
            query.stop();
            System.out.println("done");
        }
        spark.stop();
    }
}
