import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.math.BigInteger;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Totals INPUT OUTPUT is an application of Kafka Streams that groups numbers by their last digit, which needs a repartition topic.
 * For each digit it writes "COUNT BITS". BITS is hexadecimal, and has bit n/10 set for each number n: in a count alone, a repeated
 * number would hide a lost one. See jvm_test.go for the commands.
 */
public class Totals {
    public static void main(String[] args) throws Exception {
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String file; (file = commands.readLine()) != null; ) {
            var settings = new Properties();
            settings.load(new FileReader(file));
            try (var streams = new KafkaStreams(topology(args[0], args[1]), settings)) {
                streams.setUncaughtExceptionHandler(e -> {
                    e.printStackTrace();
                    Runtime.getRuntime().halt(1);
                    return null;
                });
                streams.start();
                System.out.println("done");
                commands.readLine();
            }
            System.out.println("done");
        }
    }

    static Topology topology(String input, String output) {
        var text = Serdes.String();
        var builder = new StreamsBuilder();
        builder.stream(input, Consumed.with(text, text))
            .groupBy((key, number) -> number.substring(number.length() - 1), Grouped.with("digit", text, text))
            .aggregate(() -> "0 0", (digit, number, total) -> add(total, Integer.parseInt(number)), Materialized.with(text, text))
            .toStream()
            .to(output, Produced.with(text, text));
        return builder.build();
    }

    static String add(String total, int number) {
        String[] parts = total.split(" ");
        return (Long.parseLong(parts[0]) + 1) + " " + new BigInteger(parts[1], 16).setBit(number / 10).toString(16);
    }
}
