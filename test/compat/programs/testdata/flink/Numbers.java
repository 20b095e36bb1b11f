import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Writes numbers from 0 to the topic "numbers" with Flink's exactly-once sink. The job fails once, and restarts. */
public class Numbers {
    /** The arguments are the bootstrap servers, the directory of the checkpoints and the count of numbers. */
    public static void main(String[] args) throws Exception {
        Configuration config = new Configuration();
        config.setString("execution.checkpointing.dir", "file://" + args[1]);
        config.setString("execution.checkpointing.create-subdir", "false");
        config.setString("restart-strategy.type", "fixed-delay");
        config.setString("restart-strategy.fixed-delay.attempts", "1");
        var env = StreamExecutionEnvironment.createLocalEnvironment(1, config);
        env.enableCheckpointing(500);
        var source = new DataGeneratorSource<>(n -> n, Long.parseLong(args[2]), RateLimiterStrategy.perSecond(500), Types.LONG);
        var sink = KafkaSink.<String>builder()
                .setBootstrapServers(args[0])
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix("numbers")
                .setProperty("transaction.timeout.ms", "600000")
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                        .setTopic("numbers").setValueSerializationSchema(new SimpleStringSchema()).build())
                .build();
        env.fromSource(source, WatermarkStrategy.noWatermarks(), "numbers").map(new FailOnce(args[1])).sinkTo(sink);
        env.execute();
    }

    /**
     * Fails between a checkpoint and its commit. The sink commits on the thread that calls map, so it cannot commit
     * while map waits for the checkpoint.
     */
    static class FailOnce implements MapFunction<Long, String>, CheckpointedFunction, CheckpointListener {
        /** The checkpoint after which the job failed. It is static, so that the next attempt sees it. */
        static volatile long failedAfter = -1;

        final String checkpoints;
        long begun, committed, mapped, mappedInCheckpoint;

        FailOnce(String checkpoints) {
            this.checkpoints = checkpoints;
        }

        @Override
        public String map(Long n) throws Exception {
            mapped++;
            if (failedAfter < 0 && n > 1000 && begun > committed && mappedInCheckpoint > 0) {
                while (!Files.exists(Path.of(checkpoints, "chk-" + begun, "_metadata"))) {
                    Thread.sleep(10);
                }
                failedAfter = begun;
                throw new IllegalStateException("planned failure");
            }
            return n.toString();
        }

        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            begun = context.getCheckpointId();
            mappedInCheckpoint = mapped;
            mapped = 0;
        }

        @Override
        public void notifyCheckpointComplete(long id) {
            committed = id;
        }

        @Override
        public void initializeState(FunctionInitializationContext context) {
            if (context.getRestoredCheckpointId().orElse(0) == failedAfter) {
                System.out.println("restored the checkpoint whose transaction is open");
            }
        }
    }
}
