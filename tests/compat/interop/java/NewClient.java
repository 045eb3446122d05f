import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import org.apache.kafka.clients.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.internals.LogContext;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

/** Drives Apache's Java clients for tests/compat/interop; what they log goes to standard error. */
public class NewClient {
    static String address;

    public static void main(String[] args) throws Exception {
        address = args[1];
        switch (args[0]) {
            case "life": life(); break;
            case "produce": produce(); break;
            case "connect": connect(); break;
            case "roll": roll(); break;
            case "application": application(); break;
            default: throw new IllegalArgumentException(args[0]);
        }
        System.exit(0);
    }

    /** Says in the log what the lines after it belong to. */
    static void part(String name) {
        System.err.println("== " + name);
    }

    static Properties config(String... pairs) {
        Properties p = new Properties();
        p.put("bootstrap.servers", address);
        for (int i = 0; i < pairs.length; i += 2) p.put(pairs[i], pairs[i + 1]);
        return p;
    }

    // --- life: each kind of client once, as applications use it

    static final String TOPIC = "words", GROUP = "readers";
    static final int RECORDS = 1000;

    static void life() throws Exception {
        try (Admin admin = Admin.create(config())) {
            part("admin creates");
            admin.createTopics(List.of(new NewTopic(TOPIC, 3, (short) 1), new NewTopic("counts-classic", 3, (short) 1), new NewTopic("counts-streams", 3, (short) 1))).all().get();
            part("producer");
            for (String codec : List.of("none", "zstd")) {
                try (Producer<String, String> p = new KafkaProducer<>(config("compression.type", codec), new StringSerializer(), new StringSerializer())) {
                    for (int i = 0; i < RECORDS / 2; i++) p.send(new ProducerRecord<>(TOPIC, "key" + i, "a b " + i));
                    p.flush();
                }
            }
            for (String protocol : List.of("classic", "consumer")) {
                part("consumer, group.protocol=" + protocol);
                consume(GROUP + "-" + protocol, protocol);
            }
            for (String protocol : List.of("classic", "streams")) {
                part("streams, group.protocol=" + protocol);
                streams(protocol);
            }
            part("admin");
            administer(admin);
            part("end");
        }
    }

    static void consume(String group, String protocol) {
        Properties p = config("group.id", group, "group.protocol", protocol, "auto.offset.reset", "earliest");
        try (Consumer<String, String> c = new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
            c.subscribe(List.of(TOPIC));
            for (int seen = 0; seen < RECORDS; ) seen += c.poll(Duration.ofMillis(500)).count();
            c.commitSync();
        }
    }

    /** Counts words with group.protocol=streams, says when all is counted and committed, and exits on request. */
    static void application() throws Exception {
        try (Admin admin = Admin.create(config())) {
            admin.createTopics(List.of(new NewTopic(TOPIC, 3, (short) 1), new NewTopic("counts-streams", 3, (short) 1))).all().get();
        }
        try (Producer<String, String> p = new KafkaProducer<>(config(), new StringSerializer(), new StringSerializer())) {
            for (int i = 0; i < RECORDS; i++) p.send(new ProducerRecord<>(TOPIC, "key" + i, "a b " + i));
        }
        streams("streams", () -> {
            System.out.println("counted");
            return System.in.read();
        });
        System.out.println("closed");
    }

    static void streams(String protocol) throws Exception {
        streams(protocol, () -> null);
    }

    static void streams(String protocol, Callable<?> whenCounted) throws Exception {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(TOPIC, Consumed.with(Serdes.String(), Serdes.String()))
            .flatMapValues(v -> List.of(v.split(" ")))
            .groupBy((k, v) -> v, Grouped.with(Serdes.String(), Serdes.String()))
            .count()
            .toStream().to("counts-" + protocol, Produced.with(Serdes.String(), Serdes.Long()));
        Properties p = config("application.id", "word-count-" + protocol, "group.protocol", protocol, "commit.interval.ms", "200", "auto.offset.reset", "earliest",
            "state.dir", System.getProperty("java.io.tmpdir") + "/streams-" + ProcessHandle.current().pid());
        try (KafkaStreams streams = new KafkaStreams(builder.build(), p);
             Consumer<String, Long> c = new KafkaConsumer<>(config("auto.offset.reset", "earliest"), new StringDeserializer(), new LongDeserializer())) {
            streams.start();
            List<TopicPartition> partitions = new ArrayList<>();
            for (int i = 0; i < 3; i++) partitions.add(new TopicPartition("counts-" + protocol, i));
            c.assign(partitions);
            c.seekToBeginning(partitions);
            long a = 0, b = 0;
            while (a < RECORDS || b < RECORDS) {
                for (ConsumerRecord<String, Long> r : c.poll(Duration.ofMillis(500))) {
                    if (r.key().equals("a")) a = r.value();
                    if (r.key().equals("b")) b = r.value();
                }
            }
            if (a != RECORDS || b != RECORDS) throw new AssertionError("counted " + a + " and " + b);
            whenCounted.call();
            streams.close(Duration.ofSeconds(60));
            streams.cleanUp();
        }
    }

    interface Call { void run() throws Exception; }

    /** Makes a call that the broker is allowed to reject. */
    static void call(String name, Call call) throws Exception {
        part("admin " + name);
        try {
            call.run();
            System.out.println(name + ": ok");
        } catch (ExecutionException e) {
            System.out.println(name + ": " + e.getCause().getClass().getSimpleName());
        }
    }

    static void administer(Admin admin) throws Exception {
        ConfigResource topic = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC), broker = new ConfigResource(ConfigResource.Type.BROKER, "1");
        TopicPartition first = new TopicPartition(TOPIC, 0);
        String group = GROUP + "-classic";
        ClientQuotaEntity user = new ClientQuotaEntity(Map.of("user", "somebody"));
        call("describeCluster", () -> admin.describeCluster().nodes().get());
        call("listTopics", () -> admin.listTopics().names().get());
        call("describeTopics", () -> admin.describeTopics(List.of(TOPIC)).allTopicNames().get());
        call("describeConfigs", () -> admin.describeConfigs(List.of(topic, broker)).all().get());
        call("incrementalAlterConfigs", () -> admin.incrementalAlterConfigs(
            Map.of(topic, List.of(new AlterConfigOp(new ConfigEntry("retention.ms", "100000000"), AlterConfigOp.OpType.SET)))).all().get());
        call("createPartitions", () -> admin.createPartitions(Map.of(TOPIC, NewPartitions.increaseTo(4))).all().get());
        call("listOffsets", () -> admin.listOffsets(Map.of(first, OffsetSpec.latest())).all().get());
        call("listGroups", () -> admin.listGroups().all().get());
        call("describeClassicGroups", () -> admin.describeClassicGroups(List.of(group)).all().get());
        call("describeConsumerGroups", () -> admin.describeConsumerGroups(List.of(group, GROUP + "-consumer")).all().get());
        call("listConsumerGroupOffsets", () -> admin.listConsumerGroupOffsets(group).all().get());
        call("alterConsumerGroupOffsets", () -> admin.alterConsumerGroupOffsets(group, Map.of(first, new OffsetAndMetadata(1))).all().get());
        call("deleteConsumerGroupOffsets", () -> admin.deleteConsumerGroupOffsets(group, Set.of(first)).all().get());
        call("deleteConsumerGroups", () -> admin.deleteConsumerGroups(List.of(group)).all().get());
        call("deleteRecords", () -> admin.deleteRecords(Map.of(first, RecordsToDelete.beforeOffset(1))).all().get());
        call("describeLogDirs", () -> admin.describeLogDirs(List.of(1)).allDescriptions().get());
        call("describeFeatures", () -> admin.describeFeatures().featureMetadata().get());
        call("describeMetadataQuorum", () -> admin.describeMetadataQuorum().quorumInfo().get());
        call("describeProducers", () -> admin.describeProducers(List.of(first)).all().get());
        call("listTransactions", () -> admin.listTransactions().all().get());
        call("alterClientQuotas", () -> admin.alterClientQuotas(
            List.of(new ClientQuotaAlteration(user, List.of(new ClientQuotaAlteration.Op("producer_byte_rate", 1e9))))).all().get());
        call("describeClientQuotas", () -> admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get());
        call("alterUserScramCredentials", () -> admin.alterUserScramCredentials(
            List.of(new UserScramCredentialUpsertion("somebody", new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), "secret"))).all().get());
        call("describeUserScramCredentials", () -> admin.describeUserScramCredentials().all().get());
        call("describeAcls", () -> admin.describeAcls(AclBindingFilter.ANY).values().get());
        call("electLeaders", () -> admin.electLeaders(ElectionType.PREFERRED, Set.of(first)).all().get());
        call("listPartitionReassignments", () -> admin.listPartitionReassignments().reassignments().get());
        call("deleteTopics", () -> admin.deleteTopics(List.of(TOPIC)).all().get());
    }

    // --- produce: numbers as records until standard input ends; each that is acknowledged or fails is printed

    static void produce() throws Exception {
        AtomicBoolean stop = new AtomicBoolean();
        Thread reader = new Thread(() -> {
            try { while (System.in.read() >= 0) { } } catch (java.io.IOException e) { }
            stop.set(true);
        });
        reader.setDaemon(true);
        reader.start();
        Properties config = config("metadata.max.age.ms", "1000", "linger.ms", "0");
        try (Producer<String, String> p = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int i = 0; !stop.get(); i++) {
                String value = Integer.toString(i);
                p.send(new ProducerRecord<>("t", value), (at, e) -> {
                    synchronized (System.out) { System.out.println(e == null ? "acknowledged " + value : "failed " + value + " " + e); }
                });
                Thread.sleep(5);
            }
        }
        System.out.println("end");
    }

    // --- connect: for each number on standard input, opens so many connections one after the other

    static void connect() throws Exception {
        Node node = new Node(1, address.split(":")[0], Integer.parseInt(address.split(":")[1]));
        Clients clients = new Clients();
        Scanner in = new Scanner(System.in);
        while (in.hasNextInt()) {
            for (int left = in.nextInt(); left > 0; left--) {
                NetworkClient client = clients.open(node);
                if (!NetworkClientUtils.awaitReady(client, node, Time.SYSTEM, 30_000)) throw new AssertionError("not ready");
                client.close();
            }
            System.out.println("connected");
        }
    }

    /** Makes the network clients that a producer has. */
    static class Clients {
        final AdminClientConfig config = new AdminClientConfig(config());
        final LogContext log = new LogContext();
        final Metrics metrics = new Metrics();
        int serial;

        NetworkClient open(Node node) {
            return ClientUtils.createNetworkClient(config, List.of(address), "c", metrics, "c" + serial++, log, new ApiVersions(), Time.SYSTEM,
                5, 30_000, null, new ManualMetadataUpdater(List.of(node)), new DefaultHostResolver(), null, null);
        }
    }

    // --- roll: groups change from the classic protocol to the consumer protocol and back, one client after the other

    static final int SHARED = 6;

    /** What the clients of one group do together. */
    static class Rolled {
        final String group, topic, assignor;
        final Map<Integer, String> owners = new ConcurrentHashMap<>();
        final Map<String, Integer> seen = new ConcurrentHashMap<>();
        final List<String> faults = Collections.synchronizedList(new ArrayList<>());
        int count;

        Rolled(String assignor) {
            this.assignor = assignor;
            group = topic = "rolled-" + assignor.toLowerCase();
        }

        Reader start(String protocol) {
            Reader r = new Reader(this, protocol, group + "-" + count++ + "-" + protocol);
            r.start();
            return r;
        }

        /** Waits until every partition has an owner and every client a partition. */
        void settle(String when, Reader... readers) throws Exception {
            for (int i = 0; i < 1200; i++) {
                Set<String> having = new HashSet<>(owners.values());
                if (owners.size() == SHARED && having.size() == readers.length) return;
                Thread.sleep(50);
            }
            faults.add(when + ": the partitions have the owners " + owners);
        }

        void run() throws Exception {
            Deque<Reader> readers = new ArrayDeque<>();
            for (int i = 0; i < 2; i++) readers.add(start("classic"));
            settle("classic", readers.toArray(new Reader[0]));
            for (String protocol : List.of("consumer", "classic"))
                for (int i = 0; i < 2; i++) {
                    readers.add(start(protocol));
                    settle("a client with the protocol " + protocol + " has come", readers.toArray(new Reader[0]));
                    readers.remove().end();
                    settle("an old client has gone", readers.toArray(new Reader[0]));
                }
            try (Admin admin = Admin.create(config())) {
                GroupType type = admin.listGroups().all().get().stream().filter(g -> g.groupId().equals(group)).findFirst().get().type().get();
                if (type != GroupType.CLASSIC) faults.add("in the end the group is of the type " + type);
            }
            this.readers = readers;
        }

        Deque<Reader> readers;
    }

    static class Reader extends Thread implements ConsumerRebalanceListener {
        final Rolled rolled;
        final String name, protocol;
        volatile boolean ending;
        Consumer<String, String> consumer;

        Reader(Rolled rolled, String protocol, String name) {
            this.rolled = rolled;
            this.name = name;
            this.protocol = protocol;
        }

        public void run() {
            Properties p = config("group.id", rolled.group, "group.protocol", protocol, "client.id", name, "auto.offset.reset", "earliest", "enable.auto.commit", "false");
            if (protocol.equals("classic")) {
                p.put("heartbeat.interval.ms", "500");
                p.put("partition.assignment.strategy", "org.apache.kafka.clients.consumer." + rolled.assignor + "Assignor");
            }
            try (Consumer<String, String> c = new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
                consumer = c;
                c.subscribe(List.of(rolled.topic), this);
                while (!ending)
                    for (ConsumerRecord<String, String> r : c.poll(Duration.ofMillis(100)))
                        rolled.seen.merge(r.partition() + "/" + r.offset(), 1, Integer::sum);
            } catch (Exception e) {
                rolled.faults.add(name + ": " + e);
            }
        }

        void end() throws Exception {
            ending = true;
            join();
        }

        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            for (TopicPartition p : partitions) {
                String before = rolled.owners.put(p.partition(), name);
                if (before != null) rolled.faults.add("partition " + p.partition() + " has gone to " + name + " while " + before + " had it");
            }
        }

        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            Map<TopicPartition, OffsetAndMetadata> positions = new HashMap<>();
            for (TopicPartition p : partitions) {
                positions.put(p, new OffsetAndMetadata(consumer.position(p)));
                rolled.owners.remove(p.partition());
            }
            consumer.commitSync(positions);
        }

        public void onPartitionsLost(Collection<TopicPartition> partitions) {
            rolled.faults.add(name + " has lost " + partitions);
            for (TopicPartition p : partitions) rolled.owners.remove(p.partition(), name);
        }
    }

    /** Prints what went wrong, and at the end how many records were read. */
    static void roll() throws Exception {
        List<Rolled> groups = List.of(new Rolled("Range"), new Rolled("CooperativeSticky"));
        try (Admin admin = Admin.create(config())) {
            for (Rolled r : groups) admin.createTopics(List.of(new NewTopic(r.topic, SHARED, (short) 1))).all().get();
        }
        AtomicBoolean done = new AtomicBoolean();
        AtomicInteger sent = new AtomicInteger();
        Thread writer = new Thread(() -> {
            try (Producer<String, String> p = new KafkaProducer<>(config(), new StringSerializer(), new StringSerializer())) {
                for (int i = 0; !done.get(); i++) {
                    for (Rolled r : groups) p.send(new ProducerRecord<>(r.topic, i % SHARED, null, "record " + i));
                    sent.incrementAndGet();
                    Thread.sleep(5);
                }
            } catch (InterruptedException e) {
                throw new RuntimeException(e);
            }
        });
        writer.start();
        List<Thread> runs = new ArrayList<>();
        for (Rolled r : groups) {
            Thread t = new Thread(() -> {
                try {
                    r.run();
                } catch (Exception e) {
                    r.faults.add("" + e);
                }
            });
            t.start();
            runs.add(t);
        }
        for (Thread t : runs) t.join();
        done.set(true);
        writer.join();
        for (Rolled r : groups) {
            for (int i = 0; i < 600 && r.seen.size() < sent.get(); i++) Thread.sleep(50);
            for (Reader reader : r.readers) reader.end();
            if (r.seen.size() != sent.get()) r.faults.add(r.seen.size() + " of " + sent.get() + " records were read");
            r.seen.forEach((record, times) -> {
                if (times != 1) r.faults.add("record " + record + " was read " + times + " times");
            });
            for (String fault : r.faults) System.out.println(r.group + ": " + fault);
        }
        System.out.println(sent.get() + " records");
    }
}
