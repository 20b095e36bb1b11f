import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A copier of maintenance_test.go. The argument is the bootstrap servers. */
public class Copier {
    public static void main(String[] args) {
        while (true) {
            try {
                copy(args[0]);
            } catch (RuntimeException e) {
                System.out.println("fatal: " + e + ": " + e.getCause());
            }
        }
    }

    static void copy(String servers) {
        Map<String, Object> writing = Map.of("bootstrap.servers", servers, "transactional.id", "java");
        Map<String, Object> reading = Map.of("bootstrap.servers", servers, "group.id", "java", "group.protocol", "consumer",
            "auto.offset.reset", "earliest", "enable.auto.commit", false, "isolation.level", "read_committed");
        try (var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer())) {
            producer.initTransactions();
            consumer.subscribe(List.of("in"));
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                if (records.isEmpty()) {
                    continue;
                }
                producer.beginTransaction();
                try {
                    records.forEach(r -> producer.send(new ProducerRecord<>("java", r.partition(), null, r.value())));
                    producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                    producer.commitTransaction();
                } catch (KafkaException e) {
                    System.out.println("aborting: " + e);
                    producer.abortTransaction();
                    return;
                }
            }
        }
    }
}
