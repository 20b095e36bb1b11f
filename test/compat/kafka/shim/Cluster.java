package shim;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** The servers of a test that have the same cluster id. */
final class Cluster {
    private static final Pattern SCRAM_USER = Pattern.compile("(.+)=\\[name=(.+),password=(.+)]");

    final String id;
    final Map<Integer, QuorumNode> quorum = new ConcurrentHashMap<>();
    final Map<Integer, Broker> brokers = new ConcurrentHashMap<>();
    /** Skiff cannot lower group.version. If a test does, its brokers get the setting with the same effect. */
    volatile boolean hasConsumerGroups = true;
    private boolean initialised;

    Cluster(String id) {
        this.id = id;
    }

    String quorumAddresses() {
        return quorum.values().stream().map(QuorumNode::address).collect(Collectors.joining(","));
    }

    Broker anyBroker() {
        return brokers.values().stream().filter(Server::isAlive).findFirst()
            .orElseThrow(() -> new Facade.NeedsJvm("the memory of a controller without brokers"));
    }

    /** Does the work of Kafka's formatter, when the last quorum node has started for the first time. */
    synchronized void maybeInitialise() throws Exception {
        if (initialised || !quorum.values().stream().allMatch(Server::isAlive)) {
            return;
        }
        List<String> voters = new ArrayList<>();
        for (QuorumNode node : quorum.values()) {
            node.await("/livez");
            voters.add(node.id + "@" + node.address());
        }
        skiff("", "quorum", "init", "--new-cluster", "--cluster-id=" + id, "--voters", String.join(",", voters));
        for (String argument : Attempt.current.scramUsers) {
            Matcher user = SCRAM_USER.matcher(argument);
            if (!user.matches()) {
                throw new IllegalArgumentException("cannot parse the SCRAM user " + argument);
            }
            skiff(user.group(3), "user", "set", user.group(2), "--mechanism", user.group(1),
                "--controllers", quorumAddresses());
        }
        initialised = true;
    }

    private static void skiff(String input, String... args) throws IOException, InterruptedException {
        List<String> command = new ArrayList<>(List.of(Hooks.SKIFF, "--timeout", "30s"));
        command.addAll(List.of(args));
        Process process = new ProcessBuilder(command).redirectErrorStream(true).start();
        try (var stdin = process.getOutputStream()) {
            stdin.write(input.getBytes());
        }
        String output = new String(process.getInputStream().readAllBytes());
        if (process.waitFor() != 0) {
            throw new IllegalStateException(command + " failed: " + output);
        }
    }
}
