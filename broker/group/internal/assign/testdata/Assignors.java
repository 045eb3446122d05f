import java.io.*;
import java.lang.management.ManagementFactory;
import java.util.*;
import java.util.function.Supplier;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.coordinator.group.api.assignor.*;
import org.apache.kafka.coordinator.group.api.streams.assignor.TopologyDescriber;
import org.apache.kafka.coordinator.group.assignor.*;
import org.apache.kafka.coordinator.group.modern.Assignment;
import org.apache.kafka.coordinator.group.modern.MemberSubscriptionAndAssignmentImpl;
import org.apache.kafka.coordinator.group.streams.assignor.*;

/**
 * Runs Apache Kafka's assignors for apache_jar_test.go. A request and its response are one line each, of words and numbers. A list
 * is its length and then its items. Partitions and tasks are numbered in one sequence, as in package assign.
 *
 * A question begins with the assignor, the number of timed runs, whether to take the members in the order of a hash map, and the
 * list of starts. The response has the lists of each member, and then the nanoseconds of CPU time for one timed run.
 */
public class Assignors {
    static StringTokenizer words;
    static StringBuilder response;
    static int[] starts;
    static int runs;
    static boolean hashed;
    static volatile Object result;

    public static void main(String[] args) throws IOException {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            words = new StringTokenizer(line);
            response = new StringBuilder();
            String name = words.nextToken();
            runs = number();
            hashed = number() == 1;
            starts = list();
            Supplier<?> assign = switch (name) {
                case "uniform" -> partitions(new UniformAssignor());
                case "range" -> partitions(new RangeAssignor());
                case "simple" -> partitions(new SimpleAssignor());
                default -> tasks();
            };
            System.out.println(response.append(time(assign)));
        }
    }

    /** Returns the best of five rounds. The earlier ones give the compiler its time. */
    static long time(Supplier<?> assign) {
        if (runs == 0) return 0;
        var system = (com.sun.management.OperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean();
        long best = Long.MAX_VALUE;
        for (int round = 0; round < 5; round++) {
            long before = system.getProcessCpuTime(), spent;
            int done = 0;
            do { // the clock has steps of 10 ms
                result = assign.get();
                done++;
                spent = done < runs ? 0 : system.getProcessCpuTime() - before;
            } while (spent < 300_000_000);
            best = Math.min(best, spent / done);
        }
        return best;
    }

    static Supplier<?> partitions(PartitionAssignor assignor) {
        Map<String, MemberSubscriptionAndAssignmentImpl> members = hashed ? new HashMap<>() : new LinkedHashMap<>();
        Map<Uuid, Map<Integer, String>> owners = new HashMap<>();
        Set<Set<Uuid>> subscriptions = new HashSet<>();
        List<String> ids = new ArrayList<>();
        for (int count = number(); count > 0; count--) {
            String id = words.nextToken();
            Optional<String> instance = Optional.of(words.nextToken()).filter(s -> !s.equals("-"));
            Set<Uuid> topics = new HashSet<>();
            for (int t : list()) topics.add(new Uuid(1, t));
            Map<Uuid, Set<Integer>> previous = byTopic(list(), t -> new Uuid(1, t));
            previous.forEach((t, ps) -> ps.forEach(p -> owners.computeIfAbsent(t, k -> new HashMap<>()).put(p, id)));
            members.put(id, new MemberSubscriptionAndAssignmentImpl(Optional.empty(), instance, topics, new Assignment(previous)));
            subscriptions.add(topics);
            ids.add(id);
        }
        GroupSpec group = new org.apache.kafka.coordinator.group.modern.GroupSpecImpl(members,
            subscriptions.size() == 1 ? SubscriptionType.HOMOGENEOUS : SubscriptionType.HETEROGENEOUS, owners, Optional.empty());
        SubscribedTopicDescriber topics = new SubscribedTopicDescriber() {
            public int numPartitions(Uuid t) { return size((int) t.getLeastSignificantBits()); }
            public Set<String> racksForPartition(Uuid t, int p) { return Set.of(); }
        };
        Map<String, MemberAssignment> targets = assignor.assign(group, topics).members();
        for (String id : ids) print(targets.get(id).partitions(), t -> (int) t.getLeastSignificantBits());
        return () -> assignor.assign(group, topics);
    }

    static Supplier<?> tasks() {
        int[] stateful = list();
        int standbys = number();
        List<String> names = new ArrayList<>(), ids = new ArrayList<>();
        for (int i = 0; i < stateful.length; i++) names.add(Integer.toString(i));
        Map<String, MemberMetadataAndStateImpl> members = hashed ? new HashMap<>() : new LinkedHashMap<>();
        Map<Integer, Integer> threadCounts = new HashMap<>();
        for (int count = number(); count > 0; count--) {
            String id = "thread-" + ids.size(), process = words.nextToken();
            if (!hashed) { // The assignor puts these ids into hash maps of its own. The hash of one character is its code.
                int p = Integer.parseInt(process);
                id = Character.toString(64 * p + threadCounts.merge(p, 1, Integer::sum) - 1);
                process = Character.toString(p);
            }
            Map<String, Set<Integer>> active = byTopic(list(), names::get), standby = byTopic(list(), names::get);
            Map<String, Map<Integer, Long>> offsets = new HashMap<>();
            for (int task : list()) {
                int s = topicOf(task);
                offsets.computeIfAbsent(names.get(s), k -> new HashMap<>()).put(task - starts[s], (long) number());
            }
            members.put(id, new MemberMetadataAndStateImpl(Optional.empty(), Optional.empty(), process, Map.of(), active, standby,
                Map.of(), offsets, Map.of()));
            ids.add(id);
        }
        var group = new GroupSpecImpl(members, new AssignmentConfigsImpl(standbys, List.of()));
        TopologyDescriber topology = new TopologyDescriber() {
            public List<String> subtopologies() { return names; }
            public int maxNumInputPartitions(String s) { return size(Integer.parseInt(s)); }
            public boolean isStateful(String s) { return stateful[Integer.parseInt(s)] == 1; }
        };
        StickyTaskAssignor assignor = new StickyTaskAssignor();
        var targets = assignor.assign(group, topology).members();
        for (String id : ids) {
            print(targets.get(id).activeTasks(), Integer::parseInt);
            print(targets.get(id).standbyTasks(), Integer::parseInt);
        }
        return () -> assignor.assign(group, topology);
    }

    static int number() { return Integer.parseInt(words.nextToken()); }

    static int size(int topic) { return starts[topic + 1] - starts[topic]; }

    static int[] list() {
        int[] items = new int[number()];
        for (int i = 0; i < items.length; i++) items[i] = number();
        return items;
    }

    static int topicOf(int unit) {
        int at = Arrays.binarySearch(starts, unit);
        return at >= 0 ? at : -at - 2;
    }

    static <K> Map<K, Set<Integer>> byTopic(int[] units, java.util.function.IntFunction<K> key) {
        Map<K, Set<Integer>> sets = new HashMap<>();
        for (int unit : units) {
            int t = topicOf(unit);
            sets.computeIfAbsent(key.apply(t), k -> new HashSet<>()).add(unit - starts[t]);
        }
        return sets;
    }

    static <K> void print(Map<K, Set<Integer>> sets, java.util.function.ToIntFunction<K> topic) {
        response.append(sets.values().stream().mapToInt(Set::size).sum()).append(' ');
        sets.forEach((key, units) -> units.forEach(n -> response.append(starts[topic.applyAsInt(key)] + n).append(' ')));
    }
}
