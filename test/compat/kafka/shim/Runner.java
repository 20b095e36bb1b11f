package shim;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.platform.engine.DiscoverySelector;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import shim.Invocations.Invocation;

/**
 * With class names as arguments, prints their invocations. Without arguments, reads requests from standard input, runs
 * one test for each, and prints its result. Every message is one line of JSON.
 */
public final class Runner {
    static final ObjectMapper JSON = new ObjectMapper();

    /** Failed tests leave clients behind, which retry forever. Above this number of threads, a new JVM is cheaper. */
    private static final int THREADS_MAX = 60;

    private static final Launcher LAUNCHER = LauncherFactory.create();
    private static final PrintStream OUT = System.out;

    record Request(Invocation invocation, String logFile, long limitMillis) {}

    /** If last is set, this JVM exits. */
    record Response(String status, String failure, boolean last) {}

    public static void main(String[] classes) throws Exception {
        var requests = new BufferedReader(new InputStreamReader(System.in));
        System.setIn(InputStream.nullInputStream());
        System.setOut(System.err);
        if (classes.length > 0) {
            list(List.of(classes));
        } else {
            serve(requests);
            Runtime.getRuntime().halt(0);
        }
    }

    private static void list(List<String> classes) {
        Invocations.filter = invocation -> {
            OUT.println(JSON.valueToTree(invocation));
            return false;
        };
        boolean complete = true;
        for (String name : classes) {
            TestExecutionResult failure = execute(DiscoverySelectors.selectClass(name));
            if (failure != null) {
                System.err.println(
                    "cannot list " + name + ": " + Attempt.describe(failure.getThrowable().orElseThrow()));
                complete = false;
            }
        }
        Runtime.getRuntime().halt(complete ? 0 : 1);
    }

    private static void serve(BufferedReader requests) throws Exception {
        for (String line; (line = requests.readLine()) != null; ) {
            Response response = run(JSON.readValue(line, Request.class));
            OUT.println(JSON.valueToTree(response));
            if (response.last()) {
                return;
            }
        }
    }

    private static Response run(Request request) throws Exception {
        Attempt attempt = Attempt.begin();
        Invocations.filter = request.invocation()::isSame;
        var result = new AtomicReference<TestExecutionResult>();
        var thread = new Thread(
            () -> result.set(execute(DiscoverySelectors.selectUniqueId(request.invocation().id()))));
        thread.start();
        thread.join(request.limitMillis());
        boolean hangs = thread.isAlive();
        if (hangs) {
            var timeout = new AssertionError("no result after " + request.limitMillis() / 1000 + " s");
            timeout.setStackTrace(thread.getStackTrace());
            result.set(TestExecutionResult.failed(timeout));
        }
        result.compareAndSet(null, TestExecutionResult.failed(new AssertionError("JUnit did not run the test")));
        Attempt.Outcome outcome = attempt.end(result.get(), Path.of(request.logFile()));
        return new Response(outcome.status(), outcome.failure(), hangs || Thread.activeCount() > THREADS_MAX);
    }

    /** Returns the first failure of a test or a class, or else the result of the test, or null if no test ran. */
    private static TestExecutionResult execute(DiscoverySelector selector) {
        var request = LauncherDiscoveryRequestBuilder.request().selectors(selector)
            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
            .configurationParameter("junit.jupiter.params.displayname.default", "{argumentsWithNames}")
            .configurationParameter("junit.jupiter.execution.timeout.mode", "disabled")
            .build();
        var first = new AtomicReference<TestExecutionResult>();
        LAUNCHER.execute(request, new TestExecutionListener() {
            @Override
            public void executionFinished(TestIdentifier id, TestExecutionResult result) {
                boolean failedBefore = first.get() != null && first.get().getThrowable().isPresent();
                if (!failedBefore && (id.isTest() || result.getThrowable().isPresent())) {
                    first.set(result);
                }
            }
        });
        return first.get();
    }
}
