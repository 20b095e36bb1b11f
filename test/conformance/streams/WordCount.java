import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;

/** Counts words with Kafka Streams. Fails unless the counts are right and the repartition topic gets purged. */
public class WordCount {
    static final long LINES = 20_000;
    static final TopicPartition REPARTITION = new TopicPartition("count-words-repartition", 0);

    /** The arguments are the bootstrap server and the state directory. */
    public static void main(String[] args) throws Exception {
        Map<String, Object> client = Map.of("bootstrap.servers", args[0]);
        Properties config = new Properties();
        config.putAll(client);
        config.putAll(Map.of(
                "application.id", "count", "state.dir", args[1], "replication.factor", 3,
                "commit.interval.ms", 500, "repartition.purge.interval.ms", 500,
                "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        Map<String, Long> counts = new ConcurrentHashMap<>();
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("lines")
                .flatMapValues(line -> List.of(line.split(" ")))
                .groupBy((key, word) -> word, Grouped.as("words"))
                .count().toStream().foreach(counts::put);

        try (Admin admin = Admin.create(client);
                var producer = new KafkaProducer<>(client, new StringSerializer(), new StringSerializer());
                var streams = new KafkaStreams(builder.build(), config)) {
            admin.createTopics(List.of(new NewTopic("lines", 1, (short) 3))).all().get();
            for (int i = 0; i < LINES; i++) {
                producer.send(new ProducerRecord<>("lines", "a b b"));
            }
            streams.start();
            long deadline = System.nanoTime() + Duration.ofMinutes(2).toNanos();
            while (counts.getOrDefault("a", 0L) != LINES || counts.getOrDefault("b", 0L) != 2 * LINES
                    || offset(admin, OffsetSpec.earliest()) < 3 * LINES) {
                if (System.nanoTime() > deadline) {
                    throw new AssertionError("counts " + counts + ", earliest offset " + offset(admin, OffsetSpec.earliest()));
                }
                producer.send(new ProducerRecord<>("lines", "tick")); // Streams purges only after a commit
                Thread.sleep(200);
            }
            System.out.printf("ok: %s holds offsets %d to %d%n",
                    REPARTITION, offset(admin, OffsetSpec.earliest()), offset(admin, OffsetSpec.latest()));
        }
    }

    static long offset(Admin admin, OffsetSpec spec) throws Exception {
        return admin.listOffsets(Map.of(REPARTITION, spec)).partitionResult(REPARTITION).get().offset();
    }
}
