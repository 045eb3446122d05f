//go:build long

package docs_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

// apacheFunctions returns shell functions for a cluster in which node N has the file N.properties.
//
//   - apache CLASS ARGUMENT... runs a program of Apache Kafka. It replaces the shell, so that launch gets its pid.
//   - on N COMMAND runs a command of the page with the file of that node.
func apacheFunctions(t *testing.T, cache *peers.Cache, kind peers.Kind) string {
	t.Helper()
	jars, err := cache.Jars(kind.Version())
	if err != nil {
		t.Fatal(err)
	}
	classPath, err := cache.ToolClassPath(jars)
	if err != nil {
		t.Fatal(err)
	}
	return `
apache() { exec java ` + strings.Join(peers.ToolJVM, " ") + ` -cp '` + classPath + `' "$@"; }
on() (local node=$1; shift; exec "${@/\/etc\/kafka\/server/$node}")
launch_on() { local node=$1; shift; launch "$node" "${@/\/etc\/kafka\/server/$node}"; }
`
}

func openCacheForMigration(t *testing.T) *peers.Cache {
	t.Helper()
	tools.Need(t, "java", "mvn")
	t.Parallel()
	return peers.CacheFor(t)
}

// applyJournalOfBroker2 returns the command that precedes a rollback, with KRaft and with ZooKeeper.
func applyJournalOfBroker2(t *testing.T) string {
	t.Helper()
	return strings.ReplaceAll(parse(t, "migrate-from-kraft.md", "rollback").Script, "/var/lib/kafka", "2-data")
}

// Two brokers and a controller of Apache Kafka are replaced. One broker is killed and rolled back on the way.
func TestKRaftMigrationPageRunsAsWritten(t *testing.T) {
	cache := openCacheForMigration(t)
	runOnFreeAddresses(t, insert(t, parse(t, "migrate-from-kraft.md", ""),
		walk.Before("export", apacheFunctions(t, cache, peers.Apache44)+`
configure 1 kafka-1:9092
configure 2 kafka-2:9092
configure controller controller-1:9093
sed -i s/PLAINTEXT/CONTROLLER/ controller.properties
printf '%s\n' node.id=1 process.roles=broker >> 1.properties
printf '%s\n' node.id=2 process.roles=broker >> 2.properties
printf '%s\n' node.id=9 process.roles=controller >> controller.properties
for node in controller 1 2; do
	printf '%s\n' controller.listener.names=CONTROLLER controller.quorum.voters=9@controller-1:9093 >> $node.properties
	(apache kafka.tools.StorageTool format -t bWVzc2VuZ2VyQmFybmFiYX -c $node.properties)
	launch $node apache kafka.Kafka $node.properties
done
eventually barnabas cluster status --wait 1s --available --brokers 2 -b kafka-1:9092
barnabas topic create orders --replicas 2 -b kafka-1:9092
barnabas produce orders one -b kafka-1:9092
eventually barnabas migrate check 2 -b kafka-1:9092 > /dev/null
`),
		walk.Before("barnabas start", "halt 2\nlaunch_on 2 "),
		walk.Before("barnabas cluster status", `eventually grep "joins their cluster" 2.log`+"\n"),
		walk.Before("barnabas migrate check controllers", `
barnabas produce orders two
fails barnabas migrate check controllers
replace() {
	barnabas migrate check "$1" --wait 10m > /dev/null
	halt "$1"
	launch "$@" "$1.properties"
	barnabas cluster status --wait 10m --available
}
barnabas migrate check 2 --wait 10m > /dev/null
halt 2 KILL
`+applyJournalOfBroker2(t)+`
launch 2 apache kafka.Kafka 2.properties
eventually barnabas cluster status --wait 1s --available --brokers 2
barnabas produce orders three
replace 2 barnabas start
replace 1 barnabas start
`),
		walk.Before("barnabas start --import", "halt controller\nlaunch_on controller "),
		walk.Before("barnabas cluster status", `
eventually grep "the metadata has moved" 1.log
eventually grep "the metadata has moved" 2.log
`),
		walk.AtEnd(`
barnabas topic create later --replicas 2
holds "one two three" orders
`),
	), "kafka-1:9092", "kafka-2:9092", "controller-1:9093")
}

// Two brokers of Apache Kafka are replaced. The cluster cancels its first try to leave ZooKeeper, and completes the second.
func TestZooKeeperPageRunsAsWritten(t *testing.T) {
	cache := openCacheForMigration(t)
	zookeeper, err := cache.StartZooKeeper(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer zookeeper.Close()
	const page = "zookeeper.md"
	quorum := regexp.MustCompile("(?s)```properties live\n(.*?) *```").FindStringSubmatch(readGuide(t, page))
	if quorum == nil {
		t.Fatal("the page lacks the settings of the quorum")
	}
	// The page has the settings of broker 1 of three.
	first := strings.Replace(quorum[1], ",3@kafka-3:9093", "", 1) + "barnabas.cluster.secret=the secret of the cluster of a test\n"
	second := strings.ReplaceAll(first, "//kafka-1", "//kafka-2")
	cancel := strings.TrimSpace(parse(t, page, "cancel").Script)

	runOnFreeAddresses(t, insert(t, parse(t, page, ""),
		walk.Before("barnabas migrate plan", apacheFunctions(t, cache, peers.Apache39OverZK)+`
export BARNABAS_BOOTSTRAP=kafka-1:9092,kafka-2:9092
configure 1 kafka-1:9092
configure 2 kafka-2:9092
for node in 1 2; do # broker 1 starts first, and becomes the controller
	printf '%s\n' broker.id=$node zookeeper.connect=`+zookeeper.Addr+`/kafka offsets.topic.replication.factor=2 \
		zookeeper.connection.timeout.ms=120000 >> $node.properties
	launch $node apache kafka.Kafka $node.properties
	eventually prints "^$node  *Apache Kafka .* yes  *0 of 0" barnabas migrate plan 1.properties > /dev/null
	eventually prints "Next: replace broker $node" barnabas migrate plan 1.properties > /dev/null
done
eventually barnabas topic create orders --replicas 2
barnabas produce orders one
eventually on 1 `),
		walk.Before("barnabas start", "halt 2\nlaunch_on 2 "),
		walk.Before("barnabas migrate copy", `
eventually prints "Next: replace broker 1" barnabas migrate plan 1.properties
halt 1
launch 1 barnabas start 1.properties
eventually prints "All brokers are Barnabas" barnabas migrate plan 1.properties
barnabas produce orders two
`+parse(t, page, "restore").Script+`
for node in 1 2; do halt $node; done
`+applyJournalOfBroker2(t)+`
for node in 1 2; do barnabas migrate copy $node.properties; done
for node in 1 2; do on $node `+cancel+`; done
for node in 1 2; do launch $node barnabas start $node.properties; done
eventually prints "All brokers are Barnabas" barnabas migrate plan 1.properties
`+parse(t, page, "close").Script+`
barnabas produce orders three
for node in 1 2; do halt $node; done
cp 1.properties old.properties
barnabas migrate copy 2.properties
on 1 `),
		walk.Before("barnabas migrate verify", `
sed -i '/^zookeeper.connect=/d; /^listeners=/d' 1.properties 2.properties
cat >> 1.properties <<END
`+first+`END
cat >> 2.properties <<END
`+second+`END
for node in 1 2; do launch $node barnabas start $node.properties; done
eventually barnabas cluster status --wait 1s --available --brokers 2
`),
		walk.AtEnd(`holds "one two three" orders`+"\n"),
	), "kafka-1:9092", "kafka-2:9092", "kafka-1:9093", "kafka-2:9093")
}

// Two brokers of Barnabas leave ZooKeeper while they run.
func TestLeavingZooKeeperRunsAsWritten(t *testing.T) {
	cache := openCacheForMigration(t)
	zookeeper, err := cache.StartZooKeeper(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer zookeeper.Close()
	const page = "zookeeper.md"
	quorum := regexp.MustCompile("(?s)```properties live\n(.*?) *```").FindStringSubmatch(readGuide(t, page))
	if quorum == nil {
		t.Fatal("the page lacks the settings of the quorum")
	}
	first := strings.Replace(quorum[1], ",3@kafka-3:9093", "", 1)
	runOnFreeAddresses(t, insert(t, parse(t, page, "live"),
		walk.Before("barnabas migrate check", apacheFunctions(t, cache, peers.Apache39OverZK)+`
export BARNABAS_BOOTSTRAP=kafka-1:9092,kafka-2:9092
restart() {
	halt "$1"
	launch "$1" barnabas start "$1.properties"
	eventually barnabas cluster status --wait 1s --available --brokers 2 > /dev/null
}
configure 1 kafka-1:9092
configure 2 kafka-2:9092
for node in 1 2; do
	printf '%s\n' broker.id=$node zookeeper.connect=`+zookeeper.Addr+`/kafka zookeeper.connection.timeout.ms=120000 >> $node.properties
	launch $node barnabas start $node.properties
done
eventually barnabas topic create orders --replicas 2
barnabas produce orders one
sed -i '/^listeners=/d' 1.properties 2.properties
cat >> 1.properties <<END
`+first+`END
cat >> 2.properties <<END
`+strings.ReplaceAll(first, "//kafka-1", "//kafka-2")+`END
for node in 1 2; do restart $node; done
on 1 `),
		walk.Before("barnabas migrate leave", "on 1 "),
		walk.Before("barnabas migrate verify", "barnabas produce orders two\non 1 "),
		walk.Before("barnabas migrate offsets", "on 1 "),
		walk.Before("barnabas cluster status", `
sed -i '/^zookeeper/d' 1.properties 2.properties
for node in 1 2; do restart $node; done
`),
		walk.AtEnd(`holds "one two" orders`+"\n"),
	), "kafka-1:9092", "kafka-2:9092", "kafka-1:9093", "kafka-2:9093")
}
