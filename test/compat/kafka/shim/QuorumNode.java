package shim;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static shim.Facade.UNKNOWN;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.OptionalInt;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import kafka.server.ControllerServer;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.raft.KafkaRaftClient;
import org.apache.kafka.raft.LeaderAndEpoch;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.test.TestUtils;

/** A quorumd in the place of a ControllerServer. */
final class QuorumNode extends Server {
    /** A combined node is two processes in Skiff, which need two ids. Kafka's isolated controllers start here too. */
    private static final int COMBINED_ID_OFFSET = 3000;

    private static final String BROKER_KEYS =
        "(ssl|sasl|listener\\.name)\\..*|log\\.dirs|advertised\\.listeners|.*inter\\.broker.*";

    final int id;
    private final ControllerServer server;

    QuorumNode(ControllerServer server) throws ReflectiveOperationException {
        super(server.config(), server.clusterId(), "quorum");
        this.server = server;
        id = config.nodeId() + (config.processRoles().size() > 1 ? COMBINED_ID_OFFSET : 0);
        cluster.quorum.put(id, this);
        attempt.transactionVersion = server.bootstrapMetadata().featureLevel("transaction.version");
        cluster.hasConsumerGroups = server.bootstrapMetadata().featureLevel("group.version") > 0;
        Facade.attach(server.sharedServer(),
            (method, args) -> method.equals("raftManager") ? call(method, args) : Hooks.ORIGINAL);
    }

    String address() {
        return "localhost:" + port("quorum");
    }

    @Override
    public Object call(String method, Object[] args) throws Exception {
        return switch (method) {
            case "config", "clusterId", "sharedServer", "bootstrapMetadata",
                "socketServerFirstBoundPortFuture", "time" -> Hooks.ORIGINAL;
            case "startup" -> startup();
            case "shutdown" -> shutdown(PATIENCE);
            case "awaitShutdown" -> awaitShutdown();
            case "authorizerPlugin" -> Security.authorizer(this, cluster::anyBroker);
            case "socketServer" -> Facade.of(SocketServer.class, this::socketServer);
            case "controller" -> Facade.of(Controller.class, this::controller);
            case "raftManager" -> Facade.of(KafkaRaftManager.class, this::raftManager);
            default -> UNKNOWN;
        };
    }

    private Object startup() throws Exception {
        if (isAlive()) {
            return null;
        }
        resetSettings();
        settings.keySet().removeIf(key -> key.matches(BROKER_KEYS));
        settings.put("node.id", String.valueOf(id));
        settings.put("process.roles", "controller");
        settings.put("metadata.log.dir", attempt.directory.resolve(name).toString());
        settings.put("listeners", "CONTROLLER://" + address());
        settings.put("listener.security.protocol.map", "CONTROLLER:PLAINTEXT");
        launch("quorumd", "/livez");
        cluster.maybeInitialise();
        Meters.register(this);
        server.socketServerFirstBoundPortFuture().complete(port("quorum"));
        return null;
    }

    private Object socketServer(String method, Object[] args) {
        attempt.note("uses the controller's port");
        return switch (method) {
            case "boundPort" -> port("quorum");
            case "config" -> config;
            default -> UNKNOWN;
        };
    }

    Object raftManager(String method, Object[] args) throws Exception {
        return switch (method) {
            case "raftLog" -> Facade.of(RaftLog.class, "endOffset", new LogOffsetMetadata(metadataOffset() + 1));
            case "client" -> Facade.of(KafkaRaftClient.class, "leaderAndEpoch", leaderAndEpoch());
            default -> UNKNOWN;
        };
    }

    private LeaderAndEpoch leaderAndEpoch() throws IOException {
        JsonNode status = status();
        int leader = status.get("leader_id").asInt();
        return new LeaderAndEpoch(
            leader < 0 ? OptionalInt.empty() : OptionalInt.of(leader), status.get("term").asInt());
    }

    private Object controller(String method, Object[] args) throws Exception {
        return switch (method) {
            case "waitForReadyBrokers" -> completedFuture(null); // the startup of each broker has waited
            case "isActive" -> isAlive() && status().get("active").asBoolean();
            case "findAllTopicIds" -> completedFuture(topicIds());
            case "findTopicIds" -> completedFuture(findTopicIds((Collection<?>) args[1]));
            default -> UNKNOWN;
        };
    }

    private Map<String, ResultOrError<Uuid>> findTopicIds(Collection<?> names) throws Exception {
        Map<String, ResultOrError<Uuid>> found = new HashMap<>();
        topicIds().forEach((topic, topicId) -> found.put(topic, ResultOrError.of(topicId)));
        found.keySet().retainAll(names);
        return found;
    }

    /** Asks a broker that has caught up with this node. */
    private Map<String, Uuid> topicIds() throws Exception {
        Broker broker = cluster.anyBroker();
        long offset = metadataOffset();
        TestUtils.waitForCondition(() -> broker.metadataOffset() >= offset, broker.name + " lags behind the quorum");
        return broker.metadata.topicIds();
    }
}
