import java.io.PrintWriter;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Reads committed records from a group's offsets, writes a line for each, and commits with their leader epochs. */
public class Read {
    /** The arguments are the bootstrap servers, the output file, the group, the most records, and the topics. */
    public static void main(String[] args) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", args[2], "fetch.max.wait.ms", 100,
            "auto.offset.reset", "earliest", "enable.auto.commit", false, "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
             var out = new PrintWriter(args[1])) {
            var partitions = new ArrayList<TopicPartition>();
            for (String topic : List.of(args).subList(4, args.length)) {
                consumer.partitionsFor(topic).forEach(p -> partitions.add(new TopicPartition(topic, p.partition())));
            }
            consumer.assign(partitions);
            var ends = consumer.endOffsets(partitions);
            var next = new HashMap<TopicPartition, OffsetAndMetadata>();
            int left = Integer.parseInt(args[3]);
            while (left > 0 && partitions.stream().anyMatch(p -> consumer.position(p) < ends.get(p))) {
                for (var r : consumer.poll(Duration.ofMillis(100))) {
                    if (left-- > 0) {
                        out.printf("%s %d %012d %s %d %s %s %s%n", r.topic(), r.partition(), r.offset(), r.timestampType(),
                            r.timestamp(), r.key(), r.value(), r.headers());
                        next.put(new TopicPartition(r.topic(), r.partition()), new OffsetAndMetadata(r.offset() + 1, r.leaderEpoch(), ""));
                    }
                }
            }
            consumer.commitSync(next);
        }
    }
}
