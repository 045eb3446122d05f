# Tests of the whole program beside real clients and Apache Kafka; included by the Makefile.
# They install what they need into $BARNABAS_CACHE (default ~/.cache/barnabas-tests).
# Variables such as TORTURE_FLAGS and SOAK_FLAGS are passed to the program that a target runs.

# Everything is compiled as the release is, and so only once. The race detector needs C.
export CGO_ENABLED := 0
export GOFLAGS := -trimpath $(filter-out -trimpath,$(GOFLAGS))
race: export CGO_ENABLED := 1

##@ Responses and files, beside Apache Kafka's
.PHONY: conformance conformance-secured conformance-cluster conformance-kraft conformance-tiered conformance-short diskdiff kafkadisk kraft-store zookeeper-upgrade

conformance: ## every response beside Apache Kafka's, field by field; writes docs/reference/conformance.md
	go run ./tests/compat/conformance -generate 250 -docs docs/reference/conformance.md $(CONFORMANCE_FLAGS)

conformance-secured: ## every API as principals with and without ACLs, beside Apache Kafka's
	go run ./tests/compat/conformance -secured $(CONFORMANCE_FLAGS)

conformance-cluster: ## the same between clusters of three brokers, ours and Apache Kafka 4.4.0's
	go run ./tests/compat/conformance -nodes 3 -peers apache-4.4.0 -generate 250 $(CONFORMANCE_FLAGS)

conformance-kraft: ## the same with each broker under a controller of Apache Kafka 4.4.0
	go run ./tests/compat/conformance -kraft -peers apache-4.4.0 -generate 250 $(CONFORMANCE_FLAGS)

conformance-tiered: ## offsets, fetches, deletions and settings of tiered topics, beside Apache Kafka 4.4.0 with the store of its tests
	go run ./tests/compat/conformance -tiered -peers apache-4.4.0 $(CONFORMANCE_FLAGS)

conformance-short: ## a sample of it, beside Apache Kafka 3.9.2 alone
	go run ./tests/compat/conformance -peers apache-3.9.2 -short -generate 8 $(CONFORMANCE_FLAGS)

diskdiff: ## the same requests to Apache Kafka and to us, and what they leave on disk compared
	go run ./tests/compat/diskdiff $(DISKDIFF_FLAGS)

kafkadisk: ## Apache Kafka's tools and broker over our data directories, and ours over Apache's
	go run ./tests/compat/kafkadisk $(KAFKADISK_FLAGS)

kraft-store: ## the suite of metadata stores under a controller of Apache Kafka; it prints each exception
	go test -tags peers ./tests/compat/kraft -run TestStoreKeepsItsContractUnderApache -count=1 -v -args -contract

.PHONY: assignors
assignors: ## 1,000 random sequences for each assignor beside Apache Kafka's, and the time for 1,000 members and 50,000 partitions
	go test -tags peers -count=1 -v -timeout 1h ./broker/group/internal/assign -assign.sequences 1000 -assign.timed
	go test -run '^$$' -bench Targets ./broker/group

.PHONY: apply-pairs
apply-pairs: ## 1,000 random pairs of declarations: a plan that passes is executed, and what --check accepts is what an export has
	go test -count=1 -v -timeout 1h ./internal/client/apply -run RandomPairs -apply.pairs 1000

.PHONY: zookeeper-rights
zookeeper-rights: ## 20,000 ACLs and 1,000 changes with cut connections and killed brokers; a revocation while 10,000 partitions are deleted
	go test -tags peers -count=1 -v -timeout 30m ./zkstore -run 'CachesEqualZooKeeper|DeletionHoldsUpNo' -security.full

zookeeper-upgrade: ## a Barnabas among brokers of Apache Kafka that keep an old inter.broker.protocol.version, until it is raised
	go test -tags peers -count=1 -v ./tests/compat/zookeeper -run TopicsWithoutIDs -long

##@ Real clients and tools
.PHONY: interop interop-short interop-apache suites suites-encrypted suites-short kraft-suites newclient works-with test-broker-clients object-stores

object-stores: ## SeaweedFS, Garage, Ceph and MinIO: the S3 client's suite, doctor, and a broker from its first copy to a restore; needs micromamba and apt-get
	go test -tags peers -count=1 -v -timeout 30m ./internal/node/objectstore -run 'SeaweedFS|Garage|Ceph|MinIO' -servers
	go test -tags peers -count=1 -v -timeout 30m ./tests/compat/tiering -run TestServers -servers

interop: ## every peer, every codec, against Barnabas
	go run ./tests/compat/interop $(INTEROP_FLAGS)

interop-short: ## the peers of the CI sample
	go run ./tests/compat/interop -short -records 60 $(INTEROP_FLAGS)

interop-apache: ## the same suite against Apache Kafka, to prove the suite
	go run ./tests/compat/interop -broker apache-3.9.2 $(INTEROP_FLAGS)

suites: ## the test suites of other clients, and Apache Kafka's integration tests, against Barnabas; see tests/compat/suites
	go run ./tests/compat/suites $(SUITES_FLAGS)

suites-encrypted: build ## the suites of the four clients, with encryption as the default
	./tests/encrypted.sh $(BIN) go run ./tests/compat/suites -suites kgo,kafka-go,kafka-python,librdkafka $(SUITES_FLAGS)

suites-short: ## franz-go's, and some classes of Apache Kafka's
	go run ./tests/compat/suites -suites kgo,apache-kafka -short $(SUITES_FLAGS)

kraft-suites: ## franz-go's and librdkafka's under a controller of Apache Kafka: on three of its brokers, only to compare, then on two of them and a Barnabas
	-go run ./tests/compat/suites -suites kgo,librdkafka -broker apache-4.4.0,apache-4.4.0,apache-4.4.0 $(SUITES_FLAGS)
	go run ./tests/compat/suites -suites kgo,librdkafka -broker barnabas,apache-4.4.0,apache-4.4.0 $(SUITES_FLAGS)

newclient: ## the Java clients of Apache Kafka 4.4.0: their warnings, a change of the cluster behind them, and what their connections cost
	go run ./tests/compat/newclient

works-with: ## Kafka Connect, MirrorMaker 2, an exporter and a terminal interface; WORKS_WITH_FLAGS="-broker apache-4.4.0" tests the tests
	go test -tags peers -count=1 -v -timeout 30m ./tests/compat/interop/workswith -peers $(WORKS_WITH_FLAGS)

test-broker-clients: ## librdkafka and Apache Kafka's client meet each rule and event of the test broker; make test-peers runs a sample
	go test -tags peers -count=1 -v ./tests/compat/testbroker -run PackageWith -timeout 30m -all

##@ Faults
.PHONY: faults scenarios faults-short upgrade soak simulation planted-bugs explore torture torture-short torture-apache robustness robustness-short

# One program has a cluster of any kind fail in every way that is known. Its scenarios are in tests/faults/scenarios.go.
FAULTS := go run ./tests/faults

faults: ## three brokers under load and ten faults: nothing acknowledged is lost; SCENARIO=NAME runs a scenario, FAULTS_FLAGS overrides its flags
	$(FAULTS) $(SCENARIO) $(FAULTS_FLAGS)

scenarios: ## lists the scenarios: crashes, upgrades, transactions, clusters with brokers of Apache Kafka
	@$(FAULTS) -scenarios

faults-short: ## the scenarios that CI runs
	$(FAULTS) cluster-short $(FAULTS_FLAGS)
	$(FAULTS) last-replica $(FAULTS_FLAGS)
	$(FAULTS) kraft-short $(FAULTS_FLAGS)
	$(FAULTS) upgrade $(FAULTS_FLAGS)
	$(FAULTS) crash-short $(FAULTS_FLAGS)
	$(FAULTS) encryption-short $(FAULTS_FLAGS)
	$(FAULTS) tiering-short $(FAULTS_FLAGS)
	go run ./tests/faults/mirror -d 25s

upgrade: ## a build with a planted record of the next level and this tree, or the release FROM=v1.2.3, replace each other under load
	$(FAULTS) next-level $(if $(FROM),-upgrade-from $(FROM)) $(FAULTS_FLAGS)

.PHONY: mirror-faults mirror-clients mirror-moves bench-mirror bench-mirror-link
mirror-faults: ## two clusters and a mirror for an hour: power cuts, unclean elections, failover, undoing, failback; needs root; MIRROR_FLAGS="-d 2m" for less
	unshare --mount go run ./tests/faults/mirror -power -d 1h $(MIRROR_FLAGS)

mirror-clients: ## running applications of three clients are switched to a mirror, from Apache Kafka and from Barnabas
	go test -tags peers -count=1 -v -timeout 1h ./tests/compat/mirror -sources apache-4.4.0,apache-3.9.2,barnabas

mirror-moves: ## Streams, Connect, a share group and Flink go through a break, 20 failovers and a planned move; MOVES_FLAGS="-applications flink -failovers 2" for less
	go test -tags peers -count=1 -v -timeout 6h ./tests/compat/mirror/moves -applications all $(MOVES_FLAGS)

soak: ## the scenario soak: faults of all kinds for two hours, or with SOAK_FLAGS="-d 20m" for less; needs root
	$(FAULTS) soak $(SOAK_FLAGS)

simulation: ## a few hundred simulated histories of a cluster with faults; SIMULATION_FLAGS="-seeds 10000" runs more
	go test -count=1 -timeout 10h ./tests/faults/internal/simulation $(SIMULATION_FLAGS)

.PHONY: tiering-year
tiering-year: ## a year with 100 TB in an object store that only counts: memory, checkpoint, sweep, restore and requests
	go test -count=1 -v -timeout 1h ./internal/node/tiering -run 'Year|OfAMonth' -year

planted-bugs: ## bugs planted in a copy of the code, and whether the simulation catches them
	go test -count=1 -v -timeout 10h -run PlantedBugs ./tests/faults/internal/simulation -planted .
	go test -count=1 -v -timeout 2h -run PlantedBugs ./internal/node/mirror -planted

explore: ## 100,000 random histories of package log, a fifth of them with its goroutines; EXPLORE_FLAGS="-explore.seed 7 -explore.count 1 -explore.trace" repeats one
	go test -count=1 -timeout 10h -v ./log -run TestRandomHistoriesKeepAllPromises -explore.count 80000 $(EXPLORE_FLAGS)
	./tests/explore.sh -explore.count 20000 $(EXPLORE_FLAGS)

torture: ## 1,000 damaged data directories, and what becomes of them
	go run ./tests/faults/torture $(TORTURE_FLAGS)

torture-short: ## a sample of it
	go run ./tests/faults/torture -n 150 $(TORTURE_FLAGS)

torture-apache: ## damaged directories of Apache Kafka opened by it and by us
	go run ./tests/faults/torture -apache 60 $(TORTURE_FLAGS)

robustness: ## clients that stall, flood and vanish by the thousand: memory, and a bystander's latencies
	go run ./tests/faults/robustness $(ROBUSTNESS_FLAGS)

.PHONY: budget
budget: ## one user creates groups, offsets, members and transactional ids for ten minutes against 400 MB; BUDGET_FLAGS="-d 1m" for less
	go run ./tests/faults/budget $(BUDGET_FLAGS)

.PHONY: limits
limits: ## every API with each string and list at its limit, as two users and across a restart; go test runs a sample
	go test -count=1 -v -timeout 2h ./tests/faults/limits -run TestAllAtTheLimits -all $(LIMITS_FLAGS)

robustness-short: ## a tenth of them
	go run ./tests/faults/robustness -short $(ROBUSTNESS_FLAGS)

##@ Security
.PHONY: security security-short security-rotation security-cost flood unauthenticated memory

UNAUTHENTICATED ?= 20000

security: ## every mechanism, plaintext and TLS, by real clients; what must not get in; ready configurations, tools, and tests beside Apache Kafka
	go run ./tests/security $(SECURITY_FLAGS)

security-short: ## a sample of it, for CI
	go run ./tests/security -short $(SECURITY_FLAGS)

security-rotation: ## certificates, passwords and ACLs changed under load
	go run ./tests/security -rotate $(SECURITY_FLAGS)

security-cost: ## what ten thousand ACLs and TLS cost the broker in CPU time; the authorizer's own benchmarks
	go test -run '^$$' -bench Decision ./acl
	go run ./tests/security -cost $(SECURITY_FLAGS)

flood: ## thousands of unauthenticated connections: throughput of authenticated clients, memory
	go run ./tests/security/flood $(FLOOD_FLAGS)

unauthenticated: ## "no request before authentication" over UNAUTHENTICATED generated byte streams per listener, from a new seed
	go test ./broker -run TestNoRequestIsServedBeforeAuthentication -timeout 60m -unauthenticated.count $(UNAUTHENTICATED) -unauthenticated.seed $$(date +%s)

memory: ## what each API takes of the heap for requests of up to a megabyte: 64 MB at most
	go test ./broker -count=1 -v -run TestAllRequestsTakeBoundedMemory -memory.all

##@ Schema registry
.PHONY: schemas schemas-outside schemas-karapace schemas-bench schemas-lookups schemas-cost rest-model rest-stream

SCHEMAS := go test -tags peers -count=1 -v -timeout 30m
# A Python that can import Karapace; tests/compat/schemas/install-karapace.sh makes one.
KARAPACE ?= $(error KARAPACE is not set; see tests/compat/schemas/install-karapace.sh)

schemas: ## five serializers with three formats; 136 known pairs of schemas, and 10,000 generated ones beside Confluent's check of Avro
	$(SCHEMAS) ./internal/schema/avro ./internal/schema/jsonschema ./internal/schema/protobuf -run TestCompatibilityIs
	$(SCHEMAS) ./tests/compat/schemas -run 'TestSerializers|TestGeneratedAvroPairs|TestGeneratedJSONPairs|TestGeneratedProtobufPairs|TestAcceptedJSON|TestCompatiblePairs' -peers

schemas-outside: ## other projects' clients and real schemas, fetched by package name, against our registry
	$(SCHEMAS) ./tests/compat/schemas -run '^TestOutside' -outside

schemas-karapace: ## Karapace serves our topic _schemas, and we serve its; needs KARAPACE
	$(SCHEMAS) ./tests/compat/schemas -run Karapace -karapace "$(KARAPACE)"

schemas-bench: ## the REST API beside Karapace's, and look-ups among 10,000 subjects; needs KARAPACE
	$(SCHEMAS) ./tests/compat/schemas -run TestSpeed -measure 4s -karapace "$(KARAPACE)"

rest-model: ## consumers of the REST API and Java's consumer take random steps, and both commit what one model says
	$(SCHEMAS) ./internal/node/web/rest -run ConsumersCommitAsTheModelSays -model.steps 400 -model.java 4.4.0

rest-stream: ## a stream of records outlasts the time limits of other HTTP requests
	$(SCHEMAS) ./internal/node/web/rest -run TestStreamOutlastsOtherRequests -stream.pause 65s

schemas-lookups: ## only the look-ups among 10,000 subjects; needs no Karapace
	$(SCHEMAS) ./tests/compat/schemas -run TestSpeedOfLookUps -measure 1s

schemas-cost: ## CPU time and memory for hostile schemas: one second and 64 MB at most
	$(SCHEMAS) ./internal/node/web/registry -run TestCostOfHostileSchemas -timed

##@ Pages of the documentation, run as written
.PHONY: guides security-walk cluster-walk machines kubernetes console-pictures

guides: ## the commands of the guides, as written; go test runs the quick ones
	go test -tags peers -count=1 -timeout 1h ./tests/docs -long

security-walk: ## TLS and ACLs, set up with keytool and Apache Kafka's tools
	go run ./tests/security/walk

cluster-walk: ## what make cluster starts, used by kcat and a Java consumer group while each broker is killed and started again
	go test -tags peers ./tests/faults -run DevCluster -dev-cluster -v

machines: ## docs/guides/cluster.md and operations.md as written, on machines in network namespaces, while a producer goes on; needs root
	go run ./tests/docs/machines $(MACHINES_FLAGS)

kubernetes: ## docs/guides/kubernetes.md as written, on a real Kubernetes node, while a producer goes on; needs root and micromamba
	go run ./tests/docs/kubernetes $(KUBERNETES_FLAGS)

console-pictures: ## the pictures in docs/guides/console.md, by a headless Chromium
	mkdir -p bin/console docs/images/console
	go test -tags peers ./internal/node/web/console -run TestBrowser -count=1 -args -pictures "$(CURDIR)/bin/console"
	cp $(addprefix bin/console/,records.png overview.png group.png reset.png denial.png denials.png outage.png outage-topics.png compare.png) docs/images/console/

##@ Speed
comma := ,
.PHONY: bench bench-other bench-distance bench-scale bench-encryption bench-image bench-cluster bench-grow bench-refill bench-tiering bench-zookeeper bench-short bench-test-broker bench-apply bench-locks console-large

PAGE_FLAGS := -warm 25s -measure 3s -fill 10
# The flags that measure OTHER, a program or a git revision, if it is set. They follow the list of -brokers.
AND_OTHER = $(if $(OTHER),$(comma)barnabas-other -other $(OTHER))

bench: ## Barnabas beside Apache Kafka, in about 90 minutes; writes docs/reference/performance.md and the table of README.md
	go run ./tests/bench -publish -rounds 3 $(PAGE_FLAGS) $(BENCH_FLAGS)

bench-other: ## all rows of make bench for this tree and OTHER=v1.2.3 or OTHER=PROGRAM, without Apache Kafka; writes no page
	go run ./tests/bench -page-rows -brokers barnabas$(AND_OTHER) -rounds 3 $(PAGE_FLAGS) $(BENCH_FLAGS)

bench-distance: ## only the rows of make bench with three nodes 20 ms and 2 ms apart; BENCH_FLAGS="-only steady-20ms" chooses; needs root
	go run ./tests/bench -distance -brokers apache-4.4.0,apache-4.4.0-tuned,barnabas$(AND_OTHER) $(PAGE_FLAGS) $(BENCH_FLAGS)

bench-scale: ## CPU time of 40 brokers: idle, for the creation of 8,000 partitions, and idle with them; BENCH_FLAGS="-profiles DIR" saves profiles
	go run ./tests/bench -scale -nodes 40 -partitions 8000 -brokers barnabas$(AND_OTHER) $(BENCH_FLAGS)

bench-encryption: ## the load of applications over TLS on encrypted topics, beside plain ones and Apache Kafka
	go run ./tests/bench -applications -only orders-tls -brokers apache-4.4.0,barnabas,barnabas-encrypted -rounds 3 $(BENCH_FLAGS)

bench-mirror: ## a mirror under the load of applications, beside MirrorMaker 2 with a target of Apache Kafka
	go run ./tests/bench -mirror -brokers apache-4.4.0,barnabas -rounds 1 -warm 45s -measure 20s $(BENCH_FLAGS)

bench-mirror-link: ## a mirror from Apache Kafka at 80 ms, at 400 kB/s and with lost packets; OTHER=v1.2.3 or OTHER=PROGRAM measures that beside it
	go run ./tests/bench -link -brokers barnabas$(AND_OTHER) -rounds 3 -warm 5s -measure 15s $(BENCH_FLAGS)

bench-image: image ## the container image's size, and its start beside Apache Kafka's
	go run ./tests/bench -only start -brokers apache-3.9.2,barnabas -rounds 5 -image dist/barnabas-image-$(shell go env GOARCH).tar

bench-cluster: ## three brokers of ours beside three of Apache Kafka's: replication, failover, an idle cluster
	go run ./tests/bench -cluster -brokers apache-3.9.2,barnabas -rounds 2 $(BENCH_FLAGS)

bench-grow: ## a fourth broker gets its share under load, without a limit and with --rate 20MB: its bytes, and what producers notice
	go run ./tests/bench -cluster -only grow -brokers barnabas -fill 1 $(BENCH_FLAGS)
	go run ./tests/bench -cluster -only grow -brokers barnabas -fill 1 -rate 20MB $(BENCH_FLAGS)

bench-refill: ## one of three brokers with 3 GB is emptied under load: the time until it is in sync, beside Apache Kafka and a plain copy
	go run ./tests/bench -cluster -only refill -brokers apache-3.9.2,barnabas -fill 3 $(BENCH_FLAGS)

bench-tiering: ## 10 GB in an object store: a consumer beside producers, a plain download and Apache Kafka; an emptied broker; needs 25 GB of disk
	go run ./tests/bench -tiering -brokers apache-4.4.0,barnabas,barnabas-s3 -fill 10 -fill-s3 3 $(BENCH_FLAGS)

bench-zookeeper: ## the controller of three brokers on ZooKeeper with 5,000 partitions, ours beside Apache Kafka's
	go run ./tests/bench -cluster -zookeeper -brokers apache-3.9.2-zk,barnabas -partitions 5000 -rounds 3 $(BENCH_FLAGS)

bench-short: ## all scenarios for one broker, shortened, beside Apache Kafka and the floor; writes no page
	go run ./tests/bench -warm 10s -measure 3s -partitions 1000 -fill 0.5 $(BENCH_FLAGS)

bench-test-broker: ## package brokertest beside franz-go's kfake: start, heap, first produce, 100,000 records, reset
	go test -run '^$$' -bench SideBySide -benchtime 1x ./tests/bench/testbroker

.PHONY: bench-sizing
bench-sizing: ## memory, files and disk for each partition, group, offset, member and connection; docs/guides/production.md has the figures
	go run ./tests/bench/sizing

bench-apply: ## a plan of barnabas apply for 5,000 topics and 20,000 ACLs, beside Apache's kafka-topics and kafka-acls
	go run ./tests/bench/applyplan $(BENCH_FLAGS)

bench-locks: ## how long a request holds each lock and counter that partitions or connections share; docs/internals/locks.md has the limits
	go test -p 1 -run '^$$' -bench '^BenchmarkShared' -benchtime 20000x -count 10 \
		./broker/fetch ./broker/network ./broker/quota ./internal/base/keys ./log ./replication

.PHONY: large
large: ## every command that reads and every page against 10,000 partitions, 5,000 groups and 20,000 ACLs; go test runs a small cluster
	go test -count=1 -v -timeout 3h ./tests/large -full $(LARGE_FLAGS)

console-large: ## time, memory and CPU share of the console with 5,000 topics, 50,000 partitions and 1,000 groups
	go test ./internal/node/web/console -run TestLargeCluster -count=1 -timeout 30m -v -args -large 5000
