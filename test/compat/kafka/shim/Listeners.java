package shim;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import org.apache.kafka.common.Endpoint;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder;
import org.apache.kafka.common.security.plain.PlainLoginModule;
import scala.jdk.javaapi.CollectionConverters;

/** Translates the listeners of a test's broker into Skiff's settings, and adds one for the shim. */
final class Listeners {
    private static final String OWN = "SHIM";

    private final Broker broker;
    private final Map<String, String> settings;
    private final List<ServerSocket> relays = new ArrayList<>();

    Listeners(Broker broker) {
        this.broker = broker;
        settings = broker.settings;
    }

    private List<Endpoint> endpoints() {
        return CollectionConverters.asJava(broker.config.dataPlaneListeners());
    }

    int port(ListenerName name) {
        return endpoints().stream().filter(endpoint -> endpoint.listener().equals(name.value()))
            .map(this::port).findFirst().orElseThrow();
    }

    private int port(Endpoint endpoint) {
        return endpoint.port() > 0 ? endpoint.port() : broker.port(endpoint.listener());
    }

    /** As in Kafka, an advertised port of 0 stands for the bound one. */
    private String advertised(Endpoint bound) {
        return CollectionConverters.asJava(broker.config.effectiveAdvertisedBrokerListeners()).stream()
            .filter(endpoint -> endpoint.listener().equals(bound.listener()) && endpoint.port() > 0)
            .map(endpoint -> endpoint.host() + ":" + endpoint.port()).findAny().orElse("localhost:" + port(bound));
    }

    int ownPort() {
        return broker.port(OWN);
    }

    Map<String, Object> ownClientConfig() {
        return Map.of("bootstrap.servers", "localhost:" + ownPort(), "security.protocol", "SASL_PLAINTEXT",
            "sasl.mechanism", "PLAIN", "sasl.jaas.config", plainLogin(Wire.USER));
    }

    /** Writes the settings, and starts the relays. */
    synchronized void open() throws Exception {
        settings.keySet().removeAll(List.of("listeners", "advertised.listeners", "security.inter.broker.protocol"));
        settings.put("listener.security.protocol.map", "CONTROLLER:PLAINTEXT");
        settings.put("inter.broker.listener.name", broker.config.interBrokerListenerName().value());
        for (Endpoint endpoint : endpoints()) {
            String user = builtUser(endpoint);
            if (user != null) {
                addBehindRelay(endpoint, user);
                continue;
            }
            add(endpoint.listener(), endpoint.securityProtocol(), port(endpoint), advertised(endpoint));
            if (endpoint.securityProtocol().name.startsWith("SASL")) {
                copyJaas(endpoint.listener());
            }
        }
        add(OWN, SecurityProtocol.SASL_PLAINTEXT, ownPort(), "localhost:" + ownPort());
        allowOnly(OWN, Wire.USER);
    }

    synchronized void close() throws IOException {
        for (ServerSocket relay : relays) {
            relay.close();
        }
        relays.clear();
    }

    private void add(String name, SecurityProtocol protocol, int bound, String advertised) {
        append("listeners", name + "://localhost:" + bound);
        append("advertised.listeners", name + "://" + advertised);
        append("listener.security.protocol.map", name + ":" + protocol.name);
    }

    private void append(String key, String item) {
        settings.merge(key, item, (items, last) -> items + "," + last);
    }

    /** Skiff cannot load a principal builder. So a relay logs the clients of the listener in under the built name. */
    private void addBehindRelay(Endpoint endpoint, String user) throws IOException {
        int hidden = broker.port(endpoint.listener() + " behind its relay");
        relays.add(Wire.relay(port(endpoint), hidden, user));
        add(endpoint.listener(), SecurityProtocol.SASL_PLAINTEXT, hidden, advertised(endpoint));
        allowOnly(endpoint.listener(), user);
        settings.put("inter.broker.listener.name", OWN);
        settings.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
    }

    /** Returns the name that the test's principal builder gives the clients of a plaintext listener, or null. */
    private String builtUser(Endpoint endpoint) throws ReflectiveOperationException {
        var type = (Class<?>) broker.config.valuesWithPrefixOverride(prefix(endpoint.listener()))
            .get("principal.builder.class");
        if (endpoint.securityProtocol() != SecurityProtocol.PLAINTEXT || type == DefaultKafkaPrincipalBuilder.class) {
            return null;
        }
        var context = new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), endpoint.listener());
        KafkaPrincipal principal = ((KafkaPrincipalBuilder) type.getConstructor().newInstance()).build(context);
        if (!principal.getPrincipalType().equals(KafkaPrincipal.USER_TYPE)) {
            throw new Facade.NeedsJvm("a principal of type " + principal.getPrincipalType());
        }
        return principal.equals(KafkaPrincipal.ANONYMOUS) ? null : principal.getName();
    }

    private void allowOnly(String listener, String user) {
        settings.put(prefix(listener) + "sasl.enabled.mechanisms", "PLAIN");
        settings.put(prefix(listener) + "plain.sasl.jaas.config", plainLogin(user));
        settings.put(prefix(listener) + "connections.max.reauth.ms", "0"); // a relay cannot log in again
    }

    private static String plainLogin(String user) {
        return jaas(PlainLoginModule.class.getName(),
            Map.of("username", user, "password", Wire.PASSWORD, "user_" + user, Wire.PASSWORD));
    }

    /** Skiff reads no JAAS file, so the server's section of this JVM becomes config keys. */
    private void copyJaas(String listener) {
        String mechanisms = settings.getOrDefault(prefix(listener) + "sasl.enabled.mechanisms",
            settings.getOrDefault("sasl.enabled.mechanisms", ""));
        for (AppConfigurationEntry entry : serverSection(listener)) {
            for (String mechanism : mechanisms.toLowerCase(Locale.ROOT).split(",")) {
                if (entry.getLoginModuleName().contains("." + mechanism.split("-")[0] + ".")) {
                    settings.putIfAbsent(prefix(listener) + mechanism + ".sasl.jaas.config",
                        jaas(entry.getLoginModuleName(), entry.getOptions()));
                }
            }
        }
    }

    private static List<AppConfigurationEntry> serverSection(String listener) {
        for (String section : List.of(listener.toLowerCase(Locale.ROOT) + ".KafkaServer", "KafkaServer")) {
            AppConfigurationEntry[] entries = Configuration.getConfiguration().getAppConfigurationEntry(section);
            if (entries != null) {
                return List.of(entries);
            }
        }
        return List.of();
    }

    private static String jaas(String module, Map<String, ?> options) {
        var text = new StringBuilder(module + " required");
        options.forEach((key, value) -> text.append(" " + key + "=\"" + value + "\""));
        return text + ";";
    }

    private static String prefix(String listener) {
        return new ListenerName(listener).configPrefix();
    }
}
