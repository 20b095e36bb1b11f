import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;

/** Counts the words of the topic "lines" exactly once, and writes each new count to "counts", such as "a=7". */
public class WordCount {
    /** The arguments are the bootstrap servers and the state directory. */
    public static void main(String[] args) {
        Properties config = new Properties();
        config.putAll(Map.of(
                "bootstrap.servers", args[0], "state.dir", args[1], "application.id", "count",
                "processing.guarantee", "exactly_once_v2", "replication.factor", 3,
                "statestore.cache.max.bytes", 0, "repartition.purge.interval.ms", 500, "session.timeout.ms", 10_000,
                "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("lines")
                .flatMapValues(line -> List.of(line.split(" ")))
                .groupBy((key, word) -> word, Grouped.as("words"))
                .count().toStream()
                .mapValues((word, count) -> word + "=" + count)
                .to("counts");
        new KafkaStreams(builder.build(), config).start();
    }
}
