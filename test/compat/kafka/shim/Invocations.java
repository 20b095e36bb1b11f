package shim;

import java.util.HashMap;
import java.util.Map;
import java.util.function.Predicate;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;

/** A JUnit extension that describes each invocation of a test method, and runs only those that a filter accepts. */
public final class Invocations implements ExecutionCondition {
    /**
     * One run of a method with one set of parameters. The mode is Isolated or Combined for a ClusterTest, and otherwise
     * empty. The number counts within the mode, because the order of the modes differs from one JVM to the next.
     */
    record Invocation(String className, String method, String id, String mode, int number, String parameters) {
        boolean isSame(Invocation other) {
            return id.equals(other.id) && mode.equals(other.mode) && number == other.number;
        }
    }

    static volatile Predicate<Invocation> filter;

    private final Map<String, Integer> counts = new HashMap<>();

    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        boolean container = context.getTestMethod().isEmpty() || context.getUniqueId().matches(".*/\\[test-template:[^/]*");
        return container || filter.test(describe(context))
            ? ConditionEvaluationResult.enabled("selected") : ConditionEvaluationResult.disabled("not selected");
    }

    private Invocation describe(ExtensionContext context) {
        String id = context.getUniqueId().replaceAll("/\\[test-template-invocation:.*", "");
        String name = context.getDisplayName();
        String mode = name.contains("Type=Raft-") ? name.replaceAll(".*Type=Raft-(\\w+).*", "$1") : "";
        String parameters = mode.isEmpty() && !id.equals(context.getUniqueId()) ? name : "";
        return new Invocation(context.getRequiredTestClass().getName(), context.getRequiredTestMethod().getName(),
            id, mode, counts.merge(id + mode, 1, Integer::sum), parameters);
    }
}
