package shim;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.Proxy;
import java.net.URL;
import java.net.URLConnection;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.types.Password;

/** A process of Skiff in the place of one of Kafka's server objects. It gets the calls of that object. */
abstract class Server implements Facade.Handler {
    static final Duration PATIENCE = Duration.ofSeconds(60);

    private static final String AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    private static final Pattern PLUGIN_KEY = Pattern.compile(".*(\\.class(\\.name)?|metric.*reporters|assignors)");
    private static final Pattern UNKNOWN_KEY = Pattern.compile("unknown key \"([^\"]+)\"");

    /** Kafka ignores keys that it does not know, and tests set many. Skiff names them and exits. */
    private static final Set<String> UNKNOWN_KEYS = ConcurrentHashMap.newKeySet();

    final Attempt attempt = Attempt.current;
    final KafkaConfig config;
    final Cluster cluster;
    final String name;
    final Map<String, String> settings = new TreeMap<>();
    private volatile Process process;

    Server(KafkaConfig config, String clusterId, String role) {
        this.config = config;
        cluster = attempt.clusters.computeIfAbsent(clusterId, Cluster::new);
        name = role + config.nodeId() + "-" + clusterId;
    }

    /** Sets the keys that quorum nodes and brokers share, starting from the test's configuration. */
    void resetSettings() {
        settings.clear();
        config.originals().forEach((key, value) -> settings.compute(key, (k, old) -> text(value)));
        settings.keySet().removeAll(List.of("controller.quorum.voters", "controller.quorum.bootstrap.servers",
            "metadata.log.dir", "log.dir", "broker.id"));
        settings.forEach((key, value) -> {
            if (PLUGIN_KEY.matcher(key).matches() && !value.isEmpty() && !value.equals(AUTHORIZER)
                && !value.endsWith(".RackAwareReplicaSelector")) {
                attempt.note("plugin " + key);
            }
        });
        if (hasAuthorizer()) {
            settings.put("authorizer.class.name", AUTHORIZER);
            settings.merge("super.users", "User:" + Wire.USER, (users, own) -> users + ";" + own);
        }
        settings.put("unenforced.security", "accept");
        settings.put("controller.tls", "off");
        settings.put("controller.listener.names", "CONTROLLER");
        settings.put("admin.listeners", "127.0.0.1:" + port("admin"));
    }

    private static String text(Object value) {
        if (value instanceof Password password) {
            return password.value();
        }
        if (value instanceof Collection<?> items) {
            return items.stream().map(Server::text).collect(Collectors.joining(","));
        }
        return value instanceof Class<?> type ? type.getName() : value == null ? null : value.toString();
    }

    boolean hasAuthorizer() {
        return !config.getString("authorizer.class.name").isEmpty();
    }

    int port(String purpose) {
        return attempt.ports.get(name + "/" + purpose);
    }

    /** Starts quorumd or brokerd with the settings, and waits until the path of its admin port responds. */
    void launch(String program, String path) throws Exception {
        attempt.started.add(this);
        while (true) {
            UNKNOWN_KEYS.stream().filter(key -> settings.remove(key) != null)
                .forEach(key -> attempt.note("without " + key));
            int logged = log().length();
            process = new ProcessBuilder(Hooks.SKIFF, program, "--config", writeSettings().toString())
                .redirectErrorStream(true)
                .redirectOutput(ProcessBuilder.Redirect.appendTo(file(".log").toFile())).start();
            if (await(path)) {
                return;
            }
            String output = log().substring(logged);
            List<String> unknown = UNKNOWN_KEY.matcher(output).results().map(match -> match.group(1)).toList();
            if (unknown.stream().noneMatch(settings::containsKey)) {
                throw new IllegalStateException(
                    program + " exited: " + output.substring(Math.max(0, output.length() - 600)));
            }
            UNKNOWN_KEYS.addAll(unknown);
        }
    }

    private Path writeSettings() throws IOException {
        var properties = new Properties();
        properties.putAll(settings);
        try (var writer = Files.newBufferedWriter(file(".properties"))) {
            properties.store(writer, null);
        }
        return file(".properties");
    }

    /** Returns false if the process exits before the path responds. */
    boolean await(String path) throws InterruptedException {
        for (Instant end = Instant.now().plus(PATIENCE); isAlive(); Thread.sleep(50)) {
            try {
                get(path);
                return true;
            } catch (IOException notYet) {
                if (Instant.now().isAfter(end)) {
                    throw new IllegalStateException(name + " did not respond at " + path, notYet);
                }
            }
        }
        return false;
    }

    private byte[] get(String path) throws IOException {
        URLConnection connection = new URL("http://127.0.0.1:" + port("admin") + path).openConnection(Proxy.NO_PROXY);
        connection.setReadTimeout((int) PATIENCE.toMillis());
        try (InputStream body = connection.getInputStream()) {
            return body.readAllBytes();
        }
    }

    JsonNode status() throws IOException {
        return Runner.JSON.readTree(get("/status"));
    }

    /** Returns the sum of a counter over its labels. */
    long metric(String counter) {
        try {
            return new String(get("/metrics")).lines().filter(line -> line.split("[{ ]")[0].equals(counter))
                .map(line -> (long) Double.parseDouble(line.substring(line.lastIndexOf(' '))))
                .reduce(Long::sum).orElseThrow(() -> new IllegalStateException(name + " has no metric " + counter));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** Returns the offset of the last applied metadata record, or -1 if the process does not run. */
    long metadataOffset() throws IOException {
        return isAlive() ? status().get("metadata_offset").asLong() : -1;
    }

    private Path file(String suffix) {
        return attempt.directory.resolve(name + suffix);
    }

    String log() throws IOException {
        return Files.exists(file(".log")) ? new String(Files.readAllBytes(file(".log"))) : "";
    }

    boolean isAlive() {
        return process != null && process.isAlive();
    }

    /** Sends SIGTERM, and kills the process after the timeout. Returns null, as the result of a void method. */
    Object shutdown(Duration timeout) throws Exception {
        // KafkaClusterTestKit.close stops all servers at once. The brokers would wait for the stopped controller.
        boolean closing = attempt.tearingDown || Thread.currentThread().getName().startsWith("kafka-cluster-test-kit-");
        if (isAlive() && !closing) {
            process.destroy();
            process.waitFor(timeout.toMillis(), TimeUnit.MILLISECONDS);
        }
        kill();
        return null;
    }

    Object awaitShutdown() throws InterruptedException {
        if (process != null) {
            process.waitFor();
        }
        return null;
    }

    void kill() throws Exception {
        if (process != null) {
            process.destroyForcibly().waitFor();
        }
    }
}
