import java.util.Set;
import java.util.regex.Pattern;

import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestDescriptor;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;

/** Leaves out the tests that are not to run. */
public class Chosen implements PostDiscoveryFilter {
    private static final Pattern WANTED = Pattern.compile(System.getProperty("barnabas.run", ""));
    private static final Set<String> SKIPPED = Set.of(System.getProperty("barnabas.skip", "").split(","));

    @Override
    public FilterResult apply(TestDescriptor test) {
        if (!(test.getSource().orElse(null) instanceof MethodSource)) return FilterResult.included("no method");
        String name = Report.name((MethodSource) test.getSource().get());
        return FilterResult.includedIf(WANTED.matcher(name).find() && !SKIPPED.contains(name));
    }
}
