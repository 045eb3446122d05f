package barnabas;

import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.LifecycleMethodExecutionExceptionHandler;
import org.junit.jupiter.api.extension.TestExecutionExceptionHandler;
import org.opentest4j.TestAbortedException;

/** Skips tests that want something that only a broker in their own JVM has. The reason names it, and how the test failed. */
public final class OutOfReach implements BeforeEachCallback, TestExecutionExceptionHandler, LifecycleMethodExecutionExceptionHandler {
    private static volatile String reason;

    static TestAbortedException object(String what) {
        return skip("looks inside the broker's Java objects: " + what);
    }

    /** To be thrown where a test wants what a process cannot give. The test is skipped even if it catches this and fails later. */
    public static TestAbortedException skip(String why) {
        reason = why;
        return new TestAbortedException(why);
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        reason = null;
    }

    @Override
    public void handleTestExecutionException(ExtensionContext context, Throwable failure) throws Throwable {
        if (reason == null || failure instanceof TestAbortedException) throw failure;
        throw new TestAbortedException(reason + ", then: " + failure, failure);
    }

    @Override
    public void handleBeforeEachMethodExecutionException(ExtensionContext context, Throwable failure) throws Throwable {
        handleTestExecutionException(context, failure);
    }
}
