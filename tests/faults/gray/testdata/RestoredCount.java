import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.Stores;

/**
 * Counts records with exactly_once_v2: RestoredCount APPLICATION-ID SERVERS STATE-DIR INPUT OUTPUT.
 * Each line of the standard input has the servers for the admin client of a new instance, which replaces the last one and
 * restores its state. A line on the standard output confirms the start.
 */
public class RestoredCount {
    public static void main(String[] args) throws Exception {
        KafkaStreams instance = null;
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
            Properties p = new Properties();
            p.put("application.id", args[0]);
            p.put("bootstrap.servers", args[1]);
            p.put("admin.bootstrap.servers", lines.nextLine());
            p.put("state.dir", Files.createTempDirectory(Path.of(args[2]), "state").toString());
            p.put("processing.guarantee", "exactly_once_v2");
            p.put("statestore.cache.max.bytes", "0"); // or counts would be left out
            p.put("group.instance.id", "counter"); // a new instance does not wait for the session of the last
            StreamsBuilder builder = new StreamsBuilder();
            builder.stream(args[3], Consumed.with(Serdes.String(), Serdes.String()))
                .groupByKey()
                .count(Materialized.as(Stores.inMemoryKeyValueStore("totals")))
                .toStream().mapValues(total -> total.toString()).to(args[4], Produced.with(Serdes.String(), Serdes.String()));
            if (instance != null) instance.close(Duration.ofSeconds(10));
            instance = new KafkaStreams(builder.build(), p);
            instance.start();
            System.out.println("started");
        }
        System.exit(0);
    }
}
