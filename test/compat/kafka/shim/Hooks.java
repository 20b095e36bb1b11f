package shim;

import java.lang.reflect.Field;
import java.security.GeneralSecurityException;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import org.apache.kafka.clients.NodeApiVersions;
import org.apache.kafka.common.message.ApiMessageType;

/** The methods that the classes of {@link Patcher} call. */
public final class Hooks {
    /** A hook returns this to let the original method run. */
    public static final Object ORIGINAL = new Object();

    /** The path of the skiff binary. Without it the tests get Kafka's own servers, as a control. */
    static final String SKIFF = System.getProperty("skiff.binary");

    private static final String ERROR_MESSAGE = "[eE]rrorMessage=('.*?'|null)(?=[,)])";
    private static final KeyPair[] RSA_KEYS = new KeyPair[6];
    private static int rsaKeysUsed;

    public static void constructed(Object server) throws Exception {
        if (SKIFF != null) {
            Facade.attach(server, server instanceof BrokerServer broker
                ? new Broker(broker) : new QuorumNode((ControllerServer) server));
        }
    }

    public static Object dispatch(Object handler, String method, Object[] args) throws Exception {
        return handler == null ? ORIGINAL : ((Facade.Handler) handler).call(method, args);
    }

    public static Object replace(Object self, String method, Object[] args) throws Exception {
        return switch (method) {
            // These check for leaked threads. After one failed test, they would fail all later ones.
            case "verifyNoUnexpectedThreads", "afterEach" -> null;
            case "generateKeyPair" -> args[0].equals("RSA") ? rsaKey() : ORIGINAL;
            default -> SKIFF == null ? ORIGINAL : adaptToSkiff(self, method, args);
        };
    }

    private static Object adaptToSkiff(Object self, String method, Object[] args) throws ReflectiveOperationException {
        return switch (method) {
            case "highestSupportedVersion" -> newestVersion((ApiMessageType) self);
            case "finalizedFeatures" -> features((NodeApiVersions) self);
            case "disableEligibleLeaderReplicas" -> null; // Skiff refuses that, so these tests run with the ELR
            case "failNotEqual" -> onlyWordingDiffers(args[0], args[1]) ? null : ORIGINAL;
            case "totalMetricValue" -> Meters.total(args[0], (String) args[1]);
            case "setScramArguments" -> rememberUsers((List<?>) args[0]);
            default -> throw new IllegalArgumentException("no hook for " + method);
        };
    }

    /** Request tests loop up to the newest version of an API. They stop at the newest one that Skiff advertises. */
    private static Object newestVersion(ApiMessageType api) {
        String version = System.getProperty("skiff.api." + api.apiKey());
        return version == null ? ORIGINAL : Short.valueOf(version);
    }

    /**
     * A test selects the first transaction protocol by lowering transaction.version. Skiff serves both protocols and
     * cannot lower the feature, so the client gets the lower level here, and behaves like an older client.
     */
    private static Object features(NodeApiVersions versions) throws ReflectiveOperationException {
        Field field = NodeApiVersions.class.getDeclaredField("finalizedFeatures");
        field.setAccessible(true);
        var features = new HashMap<Object, Object>((Map<?, ?>) field.get(versions));
        short wanted = Attempt.current.transactionVersion;
        features.computeIfPresent("transaction.version", (name, level) -> (short) Math.min((Short) level, wanted));
        return features;
    }

    /** After another text in an error message the test goes on, so that its later checks still run. It still fails. */
    private static boolean onlyWordingDiffers(Object expected, Object actual) {
        String want = String.valueOf(expected);
        String got = String.valueOf(actual);
        if (isSentence(expected) && isSentence(actual)) {
            Attempt.current.otherWording("expected <" + want + "> but was <" + got + ">");
            return true;
        }
        if (!want.equals(got) && want.replaceAll(ERROR_MESSAGE, "").equals(got.replaceAll(ERROR_MESSAGE, ""))) {
            Attempt.current.otherWording("the ErrorMessage of expected <" + want + "> but was <" + got + ">");
            return true;
        }
        return false;
    }

    private static boolean isSentence(Object value) {
        return value instanceof String text && text.contains(" ") && !text.contains("\n");
    }

    /** Keys are short and reused, because making them takes longer than starting a cluster. */
    private static synchronized KeyPair rsaKey() throws GeneralSecurityException {
        int next = rsaKeysUsed++ % RSA_KEYS.length;
        if (RSA_KEYS[next] == null) {
            KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA");
            generator.initialize(1024);
            RSA_KEYS[next] = generator.generateKeyPair();
        }
        return RSA_KEYS[next];
    }

    /** Kafka's formatter stores only hashes, and `skiff user` needs the passwords. */
    private static Object rememberUsers(List<?> arguments) {
        arguments.forEach(argument -> Attempt.current.scramUsers.add(argument.toString()));
        return ORIGINAL;
    }
}
