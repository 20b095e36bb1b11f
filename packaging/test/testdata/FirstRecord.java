import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with the unchanged Kafka module and reads one record back. The first round includes the JVM's warm-up. */
public class FirstRecord {
    public static void main(String[] args) throws Exception {
        for (int round = 0; round < 6; round++) {
            try (var kafka = new KafkaContainer(DockerImageName.parse("localhost/skiff").asCompatibleSubstituteFor("apache/kafka"))) {
                long begin = System.currentTimeMillis();
                kafka.start();
                long started = System.currentTimeMillis();
                roundTrip(kafka.getBootstrapServers());
                long read = System.currentTimeMillis();
                System.out.printf("start() %d ms, of which Skiff %d ms; first record %d ms%n", started - begin, skiffMillis(kafka.getLogs()), read - begin);
            }
        }
    }

    static void roundTrip(String servers) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "group.id", "readers", "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("first", "hello")).get();
        }
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("first"));
        String value = consumer.poll(Duration.ofMinutes(1)).iterator().next().value();
        consumer.close(Duration.ZERO); // a normal close waits for the pending fetch
        if (!value.equals("hello")) {
            throw new AssertionError("read " + value);
        }
    }

    /** Returns the time from the first log line to the ready line. */
    static long skiffMillis(String log) {
        String ready = log.lines().filter(line -> line.contains("RECOVERY to RUNNING")).findFirst().orElseThrow();
        return Duration.between(Instant.parse(log.split(" ")[0]), Instant.parse(ready.split(" ")[0])).toMillis();
    }
}
