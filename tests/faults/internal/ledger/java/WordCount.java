import java.util.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.*;

/** Counts the first words of records with exactly_once_v2, and writes every count: WordCount SERVERS PROTOCOL STATE-DIR INPUT OUTPUT */
public class WordCount {
    public static void main(String[] args) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(args[3], Consumed.with(Serdes.ByteArray(), Serdes.String()))
            .groupBy((k, v) -> v.split(" ")[0], Grouped.with(Serdes.String(), Serdes.String()))
            .count()
            .toStream().mapValues(String::valueOf).to(args[4], Produced.with(Serdes.String(), Serdes.String()));
        Properties p = new Properties();
        p.put("bootstrap.servers", args[0]);
        p.put("group.protocol", args[1]);
        p.put("state.dir", args[2]);
        p.put("application.id", "word-count");
        p.put("processing.guarantee", "exactly_once_v2");
        p.put("commit.interval.ms", "200");
        p.put("statestore.cache.max.bytes", "0"); // or counts would be left out
        p.put("dsl.store.suppliers.class", "org.apache.kafka.streams.state.BuiltInDslStoreSuppliers$InMemoryDslStoreSuppliers");
        p.put("auto.offset.reset", "earliest");
        if (args[1].equals("classic")) p.put("consumer.session.timeout.ms", "6000");
        KafkaStreams streams = new KafkaStreams(builder.build(), p);
        streams.setUncaughtExceptionHandler(e -> {
            e.printStackTrace();
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        streams.start();
    }
}
