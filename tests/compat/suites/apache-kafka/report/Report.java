import java.io.FileOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.TestSource;
import org.junit.platform.engine.UniqueId;
import org.junit.platform.engine.support.descriptor.ClassSource;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;

/**
 * Writes a line for each test that is planned, begins and ends, so that it is known what ran if the JVM is stopped.
 * Its fields, parted by tabs: planned, begun, passed, failed or skipped; the test; milliseconds; the reason.
 */
public class Report implements TestExecutionListener {
    private final Map<String, Long> begun = new ConcurrentHashMap<>();
    private final PrintStream out;

    public Report() {
        try {
            out = new PrintStream(new FileOutputStream(System.getProperty("barnabas.report")), true, StandardCharsets.UTF_8);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    @Override
    public void testPlanExecutionStarted(TestPlan plan) {
        for (TestIdentifier engine : plan.getRoots())
            for (TestIdentifier test : plan.getDescendants(engine))
                if (test.getSource().orElse(null) instanceof MethodSource) write("planned", test, "");
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        begun.put(test.getUniqueId(), System.nanoTime());
        if (test.isTest()) write("begun", test, "");
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        write("skipped", test, reason);
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        TestExecutionResult.Status status = result.getStatus();
        if (status == TestExecutionResult.Status.SUCCESSFUL) {
            if (test.isTest()) write("passed", test, ""); // not a class, nor a method of which each run has a line
        } else {
            write(status == TestExecutionResult.Status.FAILED ? "failed" : "skipped", test, result.getThrowable().map(Throwable::toString).orElse(""));
        }
    }

    private synchronized void write(String what, TestIdentifier test, String reason) {
        long now = System.nanoTime(), took = (now - begun.getOrDefault(test.getUniqueId(), now)) / 1_000_000;
        if (run(test) != null && !reason.isEmpty()) reason = test.getDisplayName().split(",")[0] + ": " + reason;
        out.println(String.join("\t", what, name(test), String.valueOf(took), reason.replaceAll("\\s+", " ")));
    }

    private static String name(TestIdentifier test) {
        TestSource source = test.getSource().orElse(null);
        if (source instanceof ClassSource) return simple(((ClassSource) source).getClassName());
        if (!(source instanceof MethodSource)) return test.getDisplayName();
        return name((MethodSource) source) + (run(test) == null ? "" : "/" + run(test));
    }

    /** The name of a test: Class.method. */
    static String name(MethodSource method) {
        return simple(method.getClassName()) + "." + method.getMethodName();
    }

    private static String simple(String className) {
        return className.substring(className.lastIndexOf('.') + 1);
    }

    /** Which run of its method a test is, from 1; null if the method runs once. */
    private static String run(TestIdentifier test) {
        UniqueId.Segment last = test.getUniqueIdObject().getLastSegment();
        return last.getType().equals("test-template-invocation") ? last.getValue().substring(1) : null;
    }
}
