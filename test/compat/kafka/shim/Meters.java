package shim;

import com.yammer.metrics.core.Gauge;
import com.yammer.metrics.core.Meter;
import com.yammer.metrics.core.MetricsRegistry;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import kafka.server.BrokerServer;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** Imitates the few metrics with which tests of elections and of authorization end. The values are Skiff's. */
final class Meters {
    private static final String EXPIRED_SESSIONS = "skiff_listener_sessions_expired_total";

    /** Skiff's count of failures is larger than Kafka's, because it includes first logins. Tests expect 0. */
    private static final Map<String, String> TOTALS = Map.of(
        "expired-connections-killed-count", EXPIRED_SESSIONS,
        "failed-reauthentication-total", "skiff_listener_authentication_failures_total");

    /** Puts meters into Kafka's global registry, in the place of those of the test before. */
    static void register(QuorumNode node) throws ReflectiveOperationException {
        MetricsRegistry registry = KafkaYammerMetrics.defaultRegistry();
        Meter elections =
            registry.newMeter(Meters.class, "UncleanLeaderElectionsPerSec", "elections", TimeUnit.SECONDS);
        Facade.attach(elections, (method, args) -> method.equals("count")
            ? node.metric("kafka_controller_controllerstats_uncleanleaderelections_total") : Hooks.ORIGINAL);

        registry.removeMetric(Meters.class, "ExpiredConnectionsKilledCount");
        registry.newGauge(Meters.class, "ExpiredConnectionsKilledCount", new Gauge<Double>() {
            @Override
            public Double value() {
                return node.cluster.brokers.values().stream()
                    .mapToDouble(broker -> broker.metric(EXPIRED_SESSIONS)).sum();
            }
        });
    }

    /** Replaces TestUtils.totalMetricValue. */
    static Object total(Object source, String name) {
        if (source instanceof BrokerServer server && TOTALS.containsKey(name)) {
            Cluster cluster = Attempt.current.clusters.get(server.clusterId());
            return cluster.brokers.get(server.config().nodeId()).metric(TOTALS.get(name));
        }
        return Hooks.ORIGINAL;
    }
}
