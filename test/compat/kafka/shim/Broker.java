package shim;

import static shim.Facade.UNKNOWN;

import java.io.File;
import java.io.IOException;
import java.net.Socket;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import kafka.server.BrokerServer;
import kafka.server.KafkaApis;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.ApiVersionsRequest;
import org.apache.kafka.common.requests.ApiVersionsResponse;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.storage.internals.log.LogManager;

/**
 * A brokerd in the place of a BrokerServer. Tests wait and check by reading the broker's memory. The shim gets the same
 * facts with requests, as a super user on a listener of its own.
 */
final class Broker extends Server {
    /** The harness has formatted the log directories for Kafka. Skiff refuses a directory with these files. */
    private static final List<String> KAFKA_FILES =
        List.of("meta.properties", "bootstrap.checkpoint", "__cluster_metadata-0");

    private static final Map<String, String> OFFSETS_TOPIC_CONFIGS =
        Map.of("cleanup.policy", "compact", "compression.type", "producer", "segment.bytes", "104857600");

    final int id;
    final Listeners listeners = new Listeners(this);
    final Metadata metadata = new Metadata(this);
    private final Replicas replicas = new Replicas(this);

    Broker(BrokerServer server) throws ReflectiveOperationException {
        super(server.config(), server.clusterId(), "broker");
        id = config.nodeId();
        cluster.brokers.put(id, this);
        Facade.attach(server.sharedServer(), this::sharedServer);
    }

    @Override
    public Object call(String method, Object[] args) throws Exception {
        return switch (method) {
            case "config", "clusterId", "sharedServer", "time" -> Hooks.ORIGINAL;
            case "startup" -> startup();
            case "shutdown" -> shutdown(args.length > 0 ? (Duration) args[0] : PATIENCE);
            case "awaitShutdown" -> awaitShutdown();
            case "isShutdown" -> !isAlive();
            case "brokerState" -> isAlive() ? BrokerState.RUNNING : BrokerState.NOT_RUNNING;
            case "boundPort" -> listeners.port((ListenerName) args[0]);
            case "socketServer" -> Facade.of(SocketServer.class, this::socketServer);
            case "dataPlaneRequestProcessor" -> Facade.of(KafkaApis.class, this::kafkaApis);
            case "metadataCache" -> Facade.of(KRaftMetadataCache.class, metadata);
            case "replicaManager" -> Facade.of(ReplicaManager.class, replicas::replicaManager);
            case "logManager" -> Facade.of(LogManager.class, replicas::logManager);
            case "groupCoordinator" ->
                Facade.of(GroupCoordinator.class, "groupMetadataTopicConfigs", OFFSETS_TOPIC_CONFIGS);
            case "transactionCoordinator" -> Transactions.coordinator(this);
            case "authorizerPlugin" -> Security.authorizer(this, () -> this);
            case "credentialProvider" -> Security.credentials(this);
            case "tokenCache" -> Security.tokens(this);
            default -> UNKNOWN;
        };
    }

    private Object startup() throws Exception {
        if (isAlive()) {
            return null;
        }
        resetSettings();
        listeners.open();
        settings.put("node.id", String.valueOf(id));
        settings.put("process.roles", "broker");
        settings.put("controller.quorum.bootstrap.servers", cluster.quorumAddresses());
        settings.put("log.dirs", String.join(",", config.logDirs()));
        for (String directory : config.logDirs()) {
            for (String file : KAFKA_FILES) {
                Utils.delete(new File(directory, file));
            }
        }
        if (!cluster.hasConsumerGroups) {
            settings.put("group.coordinator.rebalance.protocols", "classic");
        }
        launch("brokerd", "/readyz");
        return null;
    }

    @Override
    void kill() throws Exception {
        super.kill();
        listeners.close();
    }

    <T extends AbstractResponse> T ask(AbstractRequest request, Class<T> response) throws IOException {
        try (Socket socket = Wire.login(listeners.ownPort(), Wire.USER)) {
            return response.cast(Wire.exchange(socket, request));
        }
    }

    private Object sharedServer(String method, Object[] args) throws Exception {
        return switch (method) {
            case "loader" -> isAlive() ? Facade.of(MetadataLoader.class, "lastAppliedOffset", metadataOffset()) : null;
            case "raftManager" -> Facade.of(KafkaRaftManager.class, this::raftManager);
            case "snapshotEmitter", "controllerServerMetrics" -> UNKNOWN;
            default -> Hooks.ORIGINAL;
        };
    }

    /** A broker of Skiff is no member of the Raft quorum. Tests only ask it whether the quorum has a leader. */
    private Object raftManager(String method, Object[] args) throws Exception {
        return method.equals("client") ? cluster.quorum.values().iterator().next().raftManager(method, args) : UNKNOWN;
    }

    private Object socketServer(String method, Object[] args) throws Exception {
        return switch (method) {
            case "boundPort" -> call(method, args);
            case "config" -> config;
            default -> UNKNOWN;
        };
    }

    private Object kafkaApis(String method, Object[] args) throws Exception {
        return switch (method) {
            case "brokerId" -> id;
            case "isConsumerGroupProtocolEnabled" -> serves(ApiKeys.CONSUMER_GROUP_HEARTBEAT);
            case "metadataCache", "authorizerPlugin" -> call(method, args);
            default -> UNKNOWN;
        };
    }

    private boolean serves(ApiKeys api) throws IOException {
        return ask(new ApiVersionsRequest.Builder().build((short) 3), ApiVersionsResponse.class)
            .apiVersion(api.id) != null;
    }
}
