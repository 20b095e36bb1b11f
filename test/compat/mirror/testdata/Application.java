import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** An application of move_test.go, which describes it. */
public class Application {
    static int sent;

    /** The arguments are the bootstrap servers, the topic and group, and the prefix of the values. */
    public static void main(String[] args) throws Exception {
        Map<String, Object> writing = Map.of("bootstrap.servers", args[0], "compression.type", "lz4",
            "delivery.timeout.ms", 600_000, "max.block.ms", 600_000);
        Map<String, Object> reading = Map.of("bootstrap.servers", args[0], "group.id", args[1],
            "auto.offset.reset", "earliest", "auto.commit.interval.ms", 500);
        try (var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer())) {
            try (var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(args[1]));
                while (System.in.available() == 0) {
                    send(producer, args, 6);
                    Thread.sleep(50);
                    consumer.poll(Duration.ofMillis(10)).forEach(r ->
                        System.out.println("read " + r.partition() + " " + r.offset() + " " + r.value()));
                }
                consumer.commitSync();
            }
            send(producer, args, 90);
        }
    }

    static void send(KafkaProducer<String, String> producer, String[] args, int count) {
        for (int i = 0; i < count; i++) {
            String value = args[2] + "-" + sent++;
            producer.send(new ProducerRecord<>(args[1], sent % 3, null, value), (m, e) ->
                System.out.println(e == null ? "acked " + m.partition() + " " + m.offset() + " " + value : "failed " + e));
        }
    }
}
