package shim;

import java.io.IOException;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.regex.Pattern;
import org.apache.kafka.common.utils.Utils;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.engine.TestExecutionResult;

/** One run of one test: its processes, and what the shim has noticed. A JVM runs one test at a time. */
public final class Attempt {
    private static final Pattern CRASH = Pattern.compile("(?m)(^fatal error: |\\bpanic(ked)?\\b).{0,200}");
    private static final Pattern UNSUPPORTED = Pattern.compile("\\w+ \\(key \\d+\\) version \\d+ is not supported");
    private static final int MESSAGE_CHARS_MAX = 1500;

    static volatile Attempt current;

    record Outcome(String status, String failure) {}

    /** Marks the end of the test's method. A controlled shutdown after it would only take time. */
    public static final class EndOfMethod implements AfterTestExecutionCallback {
        @Override
        public void afterTestExecution(ExtensionContext context) {
            current.tearingDown = true;
        }
    }

    final Path directory = Files.createTempDirectory("nodes");
    final Ports ports = new Ports();
    final Map<String, Cluster> clusters = new ConcurrentHashMap<>();
    final List<Server> started = new CopyOnWriteArrayList<>();
    /** The arguments of Kafka's --add-scram. */
    final List<String> scramUsers = new CopyOnWriteArrayList<>();
    volatile short transactionVersion = Short.MAX_VALUE;
    volatile boolean tearingDown;

    private final Set<String> notes = new ConcurrentSkipListSet<>();
    private final Set<String> wordings = new ConcurrentSkipListSet<>();
    private final Set<String> invalidations = new ConcurrentSkipListSet<>();

    private Attempt() throws IOException {}

    static Attempt begin() throws IOException {
        current = new Attempt();
        return current;
    }

    /** Adds a remark to the text of a failure. */
    void note(String text) {
        notes.add(text);
    }

    /** Fails the test, even if it catches the error and passes. */
    void invalidate(String reason) {
        invalidations.add(reason);
    }

    void otherWording(String difference) {
        wordings.add(difference);
    }

    /** Kills the processes that are left. Unless the test has passed, it writes their logs into logFile. */
    Outcome end(TestExecutionResult result, Path logFile) throws Exception {
        for (Server server : started) {
            server.kill();
        }
        ports.close();
        Outcome outcome = outcome(result);
        if (!outcome.failure().isEmpty()) {
            writeLogs(logFile, outcome, result);
        }
        Utils.delete(directory.toFile());
        return outcome;
    }

    private Outcome outcome(TestExecutionResult result) throws IOException {
        for (Server server : started) {
            var crash = CRASH.matcher(server.log());
            if (crash.find()) {
                return new Outcome("crashed", server.name + ": " + crash.group());
            }
            UNSUPPORTED.matcher(server.log()).results().forEach(match -> note(match.group()));
        }
        if (!invalidations.isEmpty()) {
            return failed(String.join("; ", invalidations));
        }
        if (result.getStatus() == TestExecutionResult.Status.FAILED) {
            return failed(describe(result.getThrowable().orElseThrow()));
        }
        if (!wordings.isEmpty()) {
            return failed("only the wording differs: " + shorten(String.join("; ", wordings)));
        }
        boolean noCluster = started.isEmpty() && Hooks.SKIFF != null;
        return new Outcome(noCluster || result.getThrowable().isPresent() ? "irrelevant" : "passed", "");
    }

    private Outcome failed(String text) {
        return new Outcome("failed", (notes.isEmpty() ? text : text + " " + notes).replaceAll("\\s+", " "));
    }

    /** Returns the error, its root cause, and the lines of the test. The jars are pinned, so the lines are stable. */
    static String describe(Throwable error) {
        Throwable root = error;
        while (root.getCause() != null) {
            root = root.getCause();
        }
        List<String> lines = Arrays.stream(error.getStackTrace())
            .filter(frame -> String.valueOf(frame.getFileName()).matches(".*Test(Helper)?\\.(java|scala)"))
            .map(frame -> frame.getMethodName() + ":" + frame.getLineNumber())
            .limit(4).toList();
        return shorten(error.toString()) + (root == error ? "" : " <- " + shorten(root.toString()))
            + " at " + String.join(" ", lines);
    }

    private static String shorten(String text) {
        return text.substring(0, Math.min(text.length(), MESSAGE_CHARS_MAX));
    }

    private void writeLogs(Path file, Outcome outcome, TestExecutionResult result) throws IOException {
        try (var out = new PrintStream(file.toFile())) {
            out.println(outcome.failure());
            wordings.forEach(out::println);
            result.getThrowable().ifPresent(error -> error.printStackTrace(out));
            for (Server server : started.stream().distinct().toList()) {
                out.println("--- " + server.name + " " + server.settings);
                out.print(server.log());
            }
        }
    }
}
