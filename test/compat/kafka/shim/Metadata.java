package shim;

import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsRequestData.DescribeConfigsResource;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.DescribeConfigsRequest;
import org.apache.kafka.common.requests.DescribeConfigsResponse;
import org.apache.kafka.common.requests.DescribeConfigsResponse.ConfigSource;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;

/** Imitates a broker's metadata cache with Metadata and DescribeConfigs requests. */
final class Metadata implements Facade.Handler {
    private final Broker broker;
    private volatile MetadataResponseData last = new MetadataResponseData();

    Metadata(Broker broker) {
        this.broker = broker;
    }

    @Override
    public Object call(String method, Object[] args) throws IOException {
        return switch (method) {
            case "contains" -> args[0] instanceof TopicPartition partition
                ? partition(partition).isPresent() : topic((String) args[0]).isPresent();
            case "numPartitions" -> topic((String) args[0]).map(topic -> topic.partitions().size());
            case "getLeaderAndIsr" -> partition(args).map(Metadata::leaderAndIsr);
            case "getPartitionLeaderEndpoint" ->
                partition(args).filter(found -> found.leaderId() >= 0).map(found -> node(found.leaderId(), args[2]));
            case "getPartitionReplicaEndpoints" -> partition((TopicPartition) args[0]).stream()
                .flatMap(found -> found.replicaNodes().stream()).filter(aliveBrokers()::contains)
                .collect(Collectors.toMap(id -> id, id -> node(id, args[1])));
            case "hasAliveBroker" -> aliveBrokers().contains(args[0]);
            case "isBrokerFenced" -> !aliveBrokers().contains(args[0]);
            case "getAliveBrokerNodes" -> aliveBrokers().stream().map(id -> node(id, args[0])).toList();
            case "getAliveBrokerNode" ->
                aliveBrokers().stream().filter(args[0]::equals).findAny().map(id -> node(id, args[1]));
            case "getTopicId" -> topicIds().getOrDefault(args[0], Uuid.ZERO_UUID);
            case "getAllTopics" -> topicIds().keySet();
            case "topicNamesToIds" -> topicIds();
            case "topicConfig" -> topicConfigs((String) args[0]);
            case "config" -> args[0] instanceof ConfigResource resource && resource.type() == ConfigResource.Type.TOPIC
                ? topicConfigs(resource.name()) : Facade.UNKNOWN;
            default -> Facade.UNKNOWN;
        };
    }

    /** A stopped broker keeps its last view, as Kafka's object does. */
    private MetadataResponseData fetch() throws IOException {
        if (broker.isAlive()) {
            last = broker.ask(MetadataRequest.Builder.allTopics().build((short) 12), MetadataResponse.class).data();
        }
        return last;
    }

    Map<String, Uuid> topicIds() throws IOException {
        return fetch().topics().stream()
            .collect(Collectors.toMap(MetadataResponseTopic::name, MetadataResponseTopic::topicId));
    }

    private Optional<MetadataResponseTopic> topic(String name) throws IOException {
        return Optional.ofNullable(fetch().topics().find(name));
    }

    Optional<MetadataResponsePartition> partition(TopicPartition wanted) throws IOException {
        return topic(wanted.topic()).stream().flatMap(topic -> topic.partitions().stream())
            .filter(partition -> partition.partitionIndex() == wanted.partition()).findAny();
    }

    private Optional<MetadataResponsePartition> partition(Object[] topicAndIndex) throws IOException {
        return partition(new TopicPartition((String) topicAndIndex[0], (int) topicAndIndex[1]));
    }

    private static LeaderAndIsr leaderAndIsr(MetadataResponsePartition partition) {
        return new LeaderAndIsr(
            partition.leaderId(), partition.leaderEpoch(), partition.isrNodes(), LeaderRecoveryState.RECOVERED, 0);
    }

    private List<Integer> aliveBrokers() throws IOException {
        return fetch().brokers().stream().map(alive -> alive.nodeId()).toList();
    }

    private Node node(int id, Object listener) {
        return new Node(id, "localhost", broker.cluster.brokers.get(id).listeners.port((ListenerName) listener));
    }

    /** Returns the configs that are set on the topic itself. */
    private Properties topicConfigs(String name) throws IOException {
        var resource = new DescribeConfigsResource()
            .setResourceType(ConfigResource.Type.TOPIC.id()).setResourceName(name).setConfigurationKeys(null);
        var request =
            new DescribeConfigsRequest.Builder(new DescribeConfigsRequestData().setResources(List.of(resource)));
        var configs = new Properties();
        broker.ask(request.build(), DescribeConfigsResponse.class).data().results().get(0).configs().stream()
            .filter(config -> config.configSource() == ConfigSource.TOPIC_CONFIG.id())
            .forEach(config -> configs.put(config.name(), config.value()));
        return configs;
    }
}
