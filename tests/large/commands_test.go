//go:build peers

package large

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// excusedCommands returns the commands that do not run against the cluster, each with the reason.
func excusedCommands() map[string]string {
	excused := map[string]string{}
	for reason, names := range map[string][]string{
		"it only writes": {"topic delete-records", "group delete", "group delete-offsets", "produce",
			"tenant add", "schema register", "acl create", "user create", "user password", "user expire-old-password", "user delete", "quota set", "quota delete",
			"token create", "token renew", "token expire", "kafka-console-producer", "kafka-producer-perf-test"},
		"it reads one topic; TestUndelete has a wide one": {"topic undelete"},
		"it needs a dry run, whose denials are bounded":   {"acl suggest"},
		"it needs no cluster": {"version", "help", "completion", "cluster plan", "user hash",
			"profile create", "profile list", "profile show", "profile current", "profile use", "profile clear", "profile delete",
			"cert ca", "cert server", "cert client", "cert show", "kafka-storage", "cluster apply-journal",
			"kubernetes create-secrets", "kubernetes prepare-pod"},
		"it runs in a pod, and only calls commands of this table": {"kubernetes before-change",
			"kubernetes after-change", "kubernetes restore", "kubernetes recover"},
		"it only changes znodes":       {"security protect-znodes", "zookeeper-security-migration"},
		"it starts brokers of its own": {"start", "dev-cluster", "test-broker", "kafka-server-start"},
		"it reads ZooKeeper":           {"migrate leave", "migrate copy", "migrate cancel", "migrate verify", "migrate offsets"},
	} {
		for _, name := range names {
			excused[name] = reason
		}
	}
	return excused
}

// writeInputs writes the files that commands take.
func (c *fixture) writeInputs(t *testing.T) {
	type topic struct {
		Topic string `json:"topic"`
	}
	type partition struct {
		Topic     string `json:"topic"`
		Partition int    `json:"partition"`
		Replicas  []int  `json:"replicas"`
	}
	c.write(t, "moved.properties", "barnabas.remote.storage.url=file://"+t.TempDir()+"\n")
	var topics []topic
	var partitions []partition
	for _, name := range c.topics.names() {
		topics = append(topics, topic{name})
		for p := range c.partitionsEach {
			partitions = append(partitions, partition{Topic: name, Partition: p, Replicas: []int{1, 2}})
		}
	}
	for name, content := range map[string]any{
		"topics.json": map[string]any{"version": 1, "topics": topics},
		"plan.json":   map[string]any{"version": 1, "partitions": partitions},
	} {
		text, err := json.Marshal(content)
		must(t, err)
		c.write(t, name, string(text))
	}
	c.write(t, "order.avsc", fmt.Sprintf(avroSchema, 0))
}

func (c *fixture) readingCommands() []commandLine {
	return slices.Concat(c.topicCommands(), c.groupCommands(), c.clusterCommands(), c.mirrorCommands(), c.securityCommands(),
		c.dataCommands(), c.kafkaToolCommands())
}

func (c *fixture) topicCommands() []commandLine {
	topics := c.topics.names()
	return []commandLine{
		command("topic list", each(c.topics, 1), each(c.mirrored, 1), each(c.failed, 1),
			times("read-only mirror", c.mirrored.count+c.failed.count)),
		command("topic list -i -o json", each(c.topics, 1), times(`"name"`, c.allTopics())),
		command("topic list --unused 30d", has("KNOWN SINCE")),
		command("client list", has("CLIENT ID")),
		command("topic describe", all(c.topics, c.mirrored, c.failed), times("PARTITION ", c.allTopics())),
		command("topic describe -o json", all(c.topics, c.mirrored, c.failed), times(`"leader"`, c.allPartitions())),
		command("topic offsets", each(c.topics, c.partitionsEach)).with(topics...),
		command("topic offsets --at -1h", each(c.topics, c.partitionsEach)).with(topics...),
		command("topic create --validate-only "+c.topics.prefix+"new", has("could create topic")),
		command("topic alter --validate-only -c retention.ms=30d", has("all changes are valid")).with(topics...),
		command("topic delete "+c.topics.prefix+"*", each(c.topics, 1), has("nothing was changed")),
		command("config list", each(c.topics, 1)),
		command("config describe topic", has("retention.ms")).with(topics[0]),
		command("config describe broker 1 --all", has("log.dirs")),
		command("config describe cluster", has("barnabas.tenant.rules")),
		command("config set --validate-only cluster min.insync.replicas=2", has("could change")),
		command("config delete --validate-only cluster barnabas.tenant.rules", has("could change")),
		command("config append --validate-only cluster", has("could change")).with("barnabas.tenant.rules=lab. max.topics=5"),
		command("config subtract --validate-only cluster", has("could change")).with("barnabas.tenant.rules=" + groupRule),
		command("consume --from-beginning --exit", times(recordValue, recordsEach*c.partitions())).with(topics...),
		command("schema list", each(c.subjects, 1)),
		command("schema show", has("Order0")).with(c.subjects.name(0)),
		command("schema delete", has("would delete version 1")).with(c.subjects.name(0)),
		command("tenant list", has(`orders- +%d +%d of 20000 `, c.topics.count, c.partitions())),
		command("schema check", has("^compatible")).with(c.subjects.name(0), "order.avsc"),
	}
}

func (c *fixture) groupCommands() []commandLine {
	groups := c.groups.names()
	everyOffset := times(c.topics.prefix, c.offsets())
	return []commandLine{
		command("group list", each(c.groups, 1), has(`%s .* %d +[1-9]\w+\n`, groups[0], c.partitions())),
		command("group list -o json", each(c.groups, 1)),
		command("group describe", each(c.groups, 1), everyOffset, has("total lag %d\n", c.partitions())).with(groups...),
		command("group describe "+liveGroup, after("COMMITTED", each(c.topics, c.partitionsEach)), times("changes are not known", 0)),
		command("group offsets", all(c.groups), everyOffset).with(groups...),
		command("group reset-offsets --all-topics --to-earliest", each(c.topics, c.partitionsEach)).with(groups[0]),
		command("top -n 1", has("%d partitions", c.allPartitions()), has(`%s +Empty +%d `, groups[0], c.partitions())),
		command("top -n 1 -o json", all(c.topics, c.groups, c.failed)),
	}
}

func (c *fixture) clusterCommands() []commandLine {
	everyPartition := each(c.topics, c.partitionsEach)
	onEveryBroker := has(`(?s)( %[1]d +%[1]d\n.*){%d}`, c.allPartitions(), brokerCount) // replicas, and those in sync
	hasReplicas := has("__consumer_offsets-0 and %d more", c.allPartitions()-1)
	isPlan := has("nothing was changed|nothing to change")
	return []commandLine{
		command("cluster status", each(c.failed, 2), onEveryBroker),
		command("cluster quorum", has("leader")),
		command("cluster status -o json", all(c.failed)),
		command("cluster info", has("%d topics  %d partitions", c.allTopics(), c.allPartitions())),
		command("cluster brokers", onEveryBroker),
		command("cluster latency --all", has("ApiVersions")),
		command("cluster api-versions", has("Produce")),
		command("cluster log-dirs", times(" ok\n", 2*brokerCount)),
		command("cluster log-dirs --partitions", each(c.topics, brokerCount*c.partitionsEach)),
		command("cluster can-restart 2 --wait 10m", has("broker 2 can be restarted")),
		command("cluster producers", everyPartition).with(c.topics.names()...),
		command("cluster hanging-transactions", has("no transaction hangs")),
		command("cluster reassign --all-topics -r 2", everyPartition, has("\n%d partitions", c.allPartitions())),
		command("cluster reassign --all-topics -r 2 --brokers 1,2", everyPartition),
		command("cluster reassign --from-file plan.json -o json", everyPartition),
		command("cluster reassign --cancel", has("nothing to change")),
		command("cluster drain 3", hasReplicas).isRejected(),
		command("cluster drain 3 --leaders", has("partitions, 0 B to copy")),
		command("cluster remove 3", hasReplicas).isRejected(),
		command("cluster balance", isPlan),
		command("cluster balance --leaders", isPlan),
		command("cluster elect", isPlan),
		command("cluster features --latest", isPlan),
		command("cluster close-to-apache", has("does not use ZooKeeper")).isRejected(),
		command("cluster move-logs 1", has("replicas, .* to move")).with("--from", c.dataDir(1, "a"), "--to", c.dataDir(1, "b")),
		command("migrate plan", has(": %d partitions", c.allPartitions())),
		command("migrate check 2", has("node 2 is a controller")).hasFindings(),
	}
}

func (c *fixture) mirrorCommands() []commandLine {
	return []commandLine{
		command("mirror list", has(mirrorName)),
		command("mirror undo --save-to given-up "+mirrorName, each(c.failed, 1)),
		command("mirror describe", each(c.mirrored, 1), each(c.failed, 1)),
		command("mirror describe -o json", all(c.mirrored, c.failed, c.mirroredGroups)),
		command("mirror create second "+c.unmirrored.prefix+"*", each(c.unmirrored, 1)).with("--from", c.sourceAddress),
		command("mirror promote "+mirrorName+" "+c.mirrored.prefix+"*", each(c.mirrored, 1), times(" equal\n", c.mirrored.count)),
		command("mirror failover "+mirrorName, each(c.mirrored, c.partitionsEach), each(c.failed, 2)),
		command("mirror schemas", each(c.unmirrored, 1)).with("--from-registry", c.sourceRegistry),
	}
}

func (c *fixture) securityCommands() []commandLine {
	users := c.principals.first(c.users)
	everyACL := each(c.principals, aclsEach)
	const auditLogs = "audit-1.log audit-2.log audit-3.log"
	return []commandLine{
		command("acl list", everyACL),
		command("acl list -o json", everyACL),
		command("acl delete", times(c.principals.name(0), aclsEach)).with("--principal", "User:"+c.principals.name(0)).isRejected(),
		command("acl explain", has("an ACL allows it")).with("User:"+c.principals.name(0), "Read", "topic:"+c.topics.name(0)),
		command("acl lint", all(c.groups)).hasFindings(),
		command("acl lint --admin", times("has not decided any request", c.acls())).with(c.admin).hasFindings(),
		command("user list", each(users, 1)),
		command("user describe", has("last login")).with(c.principals.name(0)),
		command("quota list", each(users, 1)),
		command("token list", each(users, 1)),
		command("remote status", has("state: owned")),
		command("remote take-over", has("owns the store already")),
		command("remote leave", has("topics are tiered")).isRejected(),
		command("topic accept-loss", has("no records of these partitions")).with(c.topics.names()...),
		command("remote accept-loss", has("no records of these topics")).with(c.topics.names()...),
		command("remote move node-1/server.properties moved.properties", has("would copy")),
		command("key status", lines(3+brokerCount)),
		command("key rotate --topic", has("would use a new key")).with(c.topics.name(1)),
		command("security report", all(c.principals, c.topics)).hasFindings(),
		command("security report -o json", all(c.principals, c.topics)).hasFindings(),
		command("security report -o html", all(c.principals, c.topics)).hasFindings(),
		command("audit verify audit-1.log --key-file audit.key --node 1", has("are intact")),
		command("audit search "+auditLogs+" --api CreateAcls --outcome succeeded", everyACL),
		command("audit search --api CreateAcls --outcome succeeded", everyACL),
	}
}

func (c *fixture) dataCommands() []commandLine {
	pattern := c.topics.prefix + "*"
	return []commandLine{
		command("export", all(c.topics, c.principals, c.groups, c.subjects)),
		command("export declared", has("wrote declared/acls.yaml")),
		command("apply --check -f declared", has("No changes")),
		command("backup saved --key-file cluster.key "+pattern, each(c.topics, 1),
			has("%d of them with records; %d ACLs, %d quotas", c.topics.count, c.acls(), c.users)),
		command("restore saved --key-file cluster.key --acls",
			times(fmt.Sprintf(" %d records already there", recordsEach*c.partitionsEach), c.topics.count)),
		command("copy --dry-run --groups --to-config plain.properties "+pattern, each(c.topics, 1)).
			with("--to", c.sourceAddress, "--to-registry", c.sourceRegistry),
	}
}

// restoreCommand lists the newest checkpoint in the object store.
func (c *fixture) restoreCommand() commandLine {
	return command("cluster restore node-1/server.properties", each(c.topics, 1), has(`ACLs \(%d\)`, c.acls()),
		has("a restore overwrites nothing")).isRejected()
}

func (c *fixture) nodeCommands() []commandLine {
	return []commandLine{
		command("health node-1/server.properties", has("^ready")),
		command("doctor node-1/server.properties", has("agree with those of 2 other brokers")),
		command("debug bundle node-1/server.properties --log node-1/broker.log -f bundle.tar.gz", without("could not collect")),
		c.restoreCommand(),
	}
}

func (c *fixture) kafkaToolCommands() []commandLine {
	users := c.principals.first(c.users)
	everyPartition := each(c.topics, c.partitionsEach)
	records := recordsEach * c.partitions()
	segments, _ := filepath.Glob(filepath.Join(c.dataDir(1, "?"), "__consumer_offsets-*", "*.log")) // the pattern is valid
	const groups, reassign = "kafka-consumer-groups.sh ", "kafka-reassign-partitions.sh "
	return []commandLine{
		command("kafka-topics.sh --list", each(c.topics, 1), lines(c.allTopics())),
		command("kafka-topics.sh --describe", each(c.topics, 1+c.partitionsEach), lines(c.allTopics()+c.allPartitions())),
		command("kafka-get-offsets.sh", everyPartition, lines(c.allPartitions())),
		command("kafka-configs.sh --describe --entity-type topics", each(c.topics, 1)),
		command("kafka-configs.sh --describe --entity-type topics --all", each(c.topics, 1)),
		command("kafka-configs.sh --describe --entity-type users", each(users, 2)),
		command("kafka-configs.sh --describe --entity-type brokers --all", times("All configs for broker", brokerCount)),
		command("kafka-acls.sh --list", each(c.principals, aclsEach)),
		command("kafka-delegation-tokens.sh --describe", each(users, 1)),
		command(groups+"--list", each(c.groups, 1)),
		command(groups+"--describe --all-groups", all(c.groups), times(c.topics.prefix, c.offsets()+c.partitions())),
		command(groups+"--describe --all-groups --state", all(c.groups)),
		command(groups+"--describe --members --verbose --group "+liveGroup, each(c.topics, 1)),
		command(groups+"--reset-offsets --all-groups --all-topics --to-earliest --dry-run", all(c.groups),
			times(c.topics.prefix, c.offsets())),
		command("kafka-log-dirs.sh --describe", each(c.topics, brokerCount*c.partitionsEach)),
		command("kafka-features.sh describe", has("Feature: share.version")),
		command("kafka-broker-api-versions.sh", times("Produce(0)", brokerCount)),
		command(reassign+"--list", has("No partition reassignments found")),
		command(reassign+"--generate --topics-to-move-json-file topics.json --broker-list 1,2,3", each(c.topics, 2*c.partitionsEach)),
		command(reassign+"--verify --preserve-throttles --reassignment-json-file plan.json", everyPartition),
		command("kafka-dump-log.sh --offsets-decoder --files", all(c.groups)).with(strings.Join(segments, ",")),
		command("kafka-console-consumer.sh --from-beginning", times(recordValue, recordsEach*c.partitionsEach)).
			with("--topic", c.topics.name(c.topics.count-1), "--max-messages", fmt.Sprint(recordsEach*c.partitionsEach)),
		// This one is the last, because it leaves a group with offsets.
		command("kafka-consumer-perf-test.sh --group perf --include "+c.topics.prefix+".*", has(", %d, ", records)).
			with("--messages", fmt.Sprint(records), "--timeout", fmt.Sprint(waitTimeout.Milliseconds())),
	}
}

// changingCommands call the methods that change the cluster. They leave it with the same topics, and without the mirror.
func (c *fixture) changingCommands() []commandLine {
	mirrored, failed := c.mirrored.prefix+"*", c.failed.prefix+"*"
	const execute = " --execute --wait 10m"
	return []commandLine{
		// These commit more offsets than fit into one batch of __consumer_offsets.
		command("group reset-offsets --all-topics --to-earliest --execute", each(c.topics, c.partitionsEach)).with(c.groups.name(0)),
		command("consume --from-beginning --exit -g all", times(recordValue, recordsEach*c.partitions())).with(c.topics.names()...),
		command("mirror pause "+mirrorName, has("paused")),
		command("mirror resume "+mirrorName, has("resumed")),
		command("mirror create "+mirrorName+" --replace --rate 100MB --execute", has("changed the mirror")).with("--ignore", failed),
		command("mirror undo --save-to given-up"+execute, times(" are saved in ", c.failed.count)).with(mirrorName, failed),
		command("mirror promote --still 1ms"+execute, all(c.mirrored)).with(mirrorName, mirrored),
		command("mirror undo "+mirrorName+" --execute --wait 1m", all(c.mirrored), has("follow the source again")),
		command("mirror failover "+mirrorName+execute, all(c.mirrored, c.failed)),
		command("mirror delete "+mirrorName, has("deleted")),
		command("key rotate --execute --topic", has("new key")).with(c.topics.name(1)),
		command("key create --add cluster.key"),
		command("key rotate --execute"),
	}
}

// commandsWithBrokerDown runs after broker 3 has stopped.
func (c *fixture) commandsWithBrokerDown() []commandLine {
	return []commandLine{
		command("cluster status", has("%d partitions have a replica that is not in sync", c.allPartitions())),
		command("cluster status -o json", has(`"underReplicated": %d,`, c.allPartitions())),
		command("cluster latency", has("3  it is down")),
		command("cluster can-restart 2", has("cannot")).hasFindings(),
		command("topic describe --under-replicated", all(c.topics, c.mirrored, c.failed)),
		command("kafka-topics.sh --describe --under-replicated-partitions", lines(c.allPartitions())),
		command("cluster recover node-3/a", has("%d partitions: node 3", c.allPartitions())),
	}
}
