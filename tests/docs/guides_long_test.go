//go:build long

package docs_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

func init() { walkTimeout = 15 * time.Minute }

// runOnThreeMachines runs the steps on a new cluster. Its topic orders has three records, on brokers 1 and 2.
func runOnThreeMachines(t *testing.T, steps ...walk.Walk) {
	t.Helper()
	t.Parallel()
	w := walk.Join(walk.Step(`barnabas cluster plan --hosts kafka-1,kafka-2,kafka-3 --secure=false
barnabas topic create orders --assignment 1:2 -c min.insync.replicas=1
barnabas produce orders one two three`), walk.Join(steps...))
	// A machine of runOnMachines has the log directories data/old, with the metadata, and data/new.
	w.Script = strings.NewReplacer("/var/lib/barnabas", "data/old", "/disk2", "data/new").Replace(w.Script)
	runOnMachines(t, w)
}

func TestReplacementsAndReassignmentsRunAsWritten(t *testing.T) {
	runOnThreeMachines(t,
		walk.Step(`ssh kafka-2 systemctl stop barnabas; rm -r "$MACHINES/kafka-2"`),
		parse(t, "cluster.md", "replace"),
		insert(t, parse(t, "cluster.md", "disk"), walk.Before("ssh kafka-1 sudo rm", "ssh kafka-1 rm -r data/old\n")),
		walk.Step("barnabas consume orders --from-beginning --exit", "three"), // both of its replicas have been replaced
		parse(t, "cluster.md", "reassign"),
		walk.Step("barnabas topic describe orders", "1 partition  3 replicas"))
}

func TestRecordsAndLostQuorumRunAsWritten(t *testing.T) {
	runOnThreeMachines(t,
		walk.Step("barnabas consume orders --group billing --from-beginning --max 2"),
		parse(t, "operations.md", "records"),
		parse(t, "durability.md", "records"),
		walk.Step("barnabas group describe billing", "total lag 1"), // as before the reset
		walk.Step(`barnabas cluster status --wait 2m
ssh kafka-3 systemctl stop barnabas; ssh kafka-3 rm -r data
ssh kafka-2 systemctl stop barnabas`),
		parse(t, "recovery.md", "quorum"),
		walk.Step(`ssh kafka-3 systemctl start barnabas
barnabas cluster status --wait 2m
barnabas consume orders --from-beginning --exit`, "from now on: 1", "healthy", "two", "three"))
}

func TestDamagedMetadataIsRepairedAsWritten(t *testing.T) {
	runOnThreeMachines(t,
		walk.Step(`barnabas topic create single --assignment 3
barnabas produce single kept
sed -i s/orders/ordars/ "$MACHINES"/kafka-3/*/old/__cluster_metadata-1/*.log`),
		parse(t, "recovery.md", "damage"),
		walk.Step(`barnabas cluster status --wait 2m
barnabas consume single --from-beginning --exit | sed 's/^/read /'`, "is damaged", "healthy", "read kept"))
}

// Both replicas have the same bit changed. A consumer meets it on the leader, whose repair then finds it on the follower.
func TestDamagePageRunsAsWritten(t *testing.T) {
	runOnThreeMachines(t,
		walk.Step(`barnabas topic delete orders --execute
barnabas topic create orders --assignment 1:2 -c compression.type=uncompressed
for value in one damaged three; do barnabas produce orders $value; done
for host in kafka-1 kafka-2; do ssh $host systemctl stop barnabas; done
sed -i s/damaged/dameged/ "$MACHINES"/*/*/*/orders-0/*.log
for host in kafka-1 kafka-2; do ssh $host systemctl start barnabas; done
barnabas cluster status --wait 2m --available
if barnabas consume orders --from-beginning --exit --timeout 3s; then exit 1; fi
until barnabas topic accept-loss orders 2>&1 | grep 'brokers 1 and 2' > /dev/null; do sleep 0.2; done`, "cannot read orders-0 from offset 1 on"),
		parse(t, "damage.md", ""),
		walk.Step("barnabas cluster status --wait 2m\nbarnabas consume orders --from-beginning --exit | paste -s -d ' '", "given up", "one three"))
}

func TestPartitionRepairsRunAsWritten(t *testing.T) {
	runOnThreeMachines(t,
		walk.Step("ssh kafka-2 systemctl stop barnabas\n"+awaitListed("--under-replicated")),
		insert(t, parse(t, "troubleshooting.md", "replicas"), walk.Before("barnabas cluster log-dirs", "ssh kafka-2 systemctl start barnabas\n")),
		// Broker 2 leaves the ISR, and returns when broker 1 is gone.
		walk.Step(`ssh kafka-2 systemctl stop barnabas
barnabas produce orders four
ssh kafka-1 systemctl stop barnabas
ssh kafka-2 systemctl start barnabas
until barnabas cluster status | grep -E '^ +2 .* serving' > /dev/null; do sleep 0.2; done
`+awaitListed("--unavailable")),
		parse(t, "troubleshooting.md", "offline"),
		walk.Step("barnabas produce orders five\nbarnabas consume orders --from-beginning --exit | paste -s -d ' '", "one two three five"))
}

// The offsets topic has all its partitions on broker 1, as in a cluster that began with one node.
func TestCoordinatorSurvivesItsBrokerAsWritten(t *testing.T) {
	runOnThreeMachines(t,
		walk.Step(`barnabas consume orders --group billing --from-beginning --max 2
barnabas cluster reassign __consumer_offsets --brokers 1 --replicas 1 --execute --wait 2m`),
		parse(t, "troubleshooting.md", "coordinator"),
		walk.Step(`ssh kafka-1 systemctl stop barnabas
eventually barnabas group describe billing`, "3 partitions  1 replica", "total lag 1"))
}

// awaitListed returns a command that waits until `topic describe` with the flag lists the topic orders.
func awaitListed(flag string) string {
	return "until barnabas topic describe orders " + flag + " | grep orders > /dev/null; do sleep 0.2; done"
}

func TestSecondSitePageRunsAsWritten(t *testing.T) {
	t.Parallel()
	runOnFreeAddresses(t, insert(t, parse(t, "second-site.md", ""),
		walk.Before("export", `
configure first east-1:9093
configure second west-1:9093
serve first east-1:9093
serve second west-1:9093
echo security.protocol=PLAINTEXT | tee east.properties > west.properties
export BARNABAS_BOOTSTRAP=east-1:9093
barnabas topic create orders
barnabas produce orders one
barnabas group reset-offsets billing --topic orders --to-earliest --execute
`),
		// East takes one record that west never gets.
		walk.Before("barnabas mirror failover", `
eventually holds one orders
eventually prints "^billing  *20" barnabas mirror describe east
halt second
barnabas produce orders unmirrored -b east-1:9093
halt first KILL
serve second west-1:9093
eventually holds one orders
`),
		walk.Before("export", `
barnabas produce orders two
test "$(barnabas consume orders --group billing --max 2 | xargs)" = "one two"
serve first east-1:9093
`),
		walk.Before("barnabas mirror promote", "prints unmirrored barnabas kafka-dump-log.sh --print-data-log --files lost/*/*.log\n"),
		walk.Before("barnabas mirror delete west", `
barnabas produce orders three
test "$(barnabas consume orders --group billing --max 1)" = three
`),
		walk.Before("barnabas mirror undo", `
eventually holds "one two three" orders
barnabas mirror failover east --execute
barnabas produce orders rehearsed
`),
		walk.Before("barnabas mirror undo east orders", `
grep -r rehearsed rehearsal
holds "one two three" orders
barnabas topic delete orders -x -b east-1:9093
barnabas topic create orders -b east-1:9093
barnabas produce orders recreated -b east-1:9093
eventually prints failed-read-only barnabas mirror describe east
`),
		walk.AtEnd(`
grep -r three lost
eventually holds recreated orders
halt second
halt first
`),
	), "east-1:9093", "west-1:9093")
}

// threeScramNodes starts three nodes with the settings in guide.properties. A machine is a directory, and functions stand for
// the programs that administrators have.
const threeScramNodes = `
ssh() { (cd "$1" && shift && "$@"); }
sudo() { "$@"; }
stop_node() {
	kill "$@" "$(cat pid)"
	while kill -0 "$(cat pid)" 2> /dev/null; do sleep 0.1; done
}
systemctl() {
	if [ -e pid ]; then stop_node; fi
	barnabas start server.properties >> broker.log 2>&1 &
	echo $! > pid
}
module=org.apache.kafka.common.security.scram.ScramLoginModule
listeners=(
	CLIENTS://localhost:9011,BROKERS://localhost:9012,CONTROLLER://localhost:9013
	CLIENTS://localhost:9021,BROKERS://localhost:9022,CONTROLLER://localhost:9023
	CLIENTS://localhost:9031,BROKERS://localhost:9032,CONTROLLER://localhost:9033
)
for id in 1 2 3; do
	mkdir -p kafka-$id/etc
	printf the-first-password > kafka-$id/etc/node-password
	cat - guide.properties > kafka-$id/server.properties <<END
node.id=$id
process.roles=broker,controller
log.dirs=data
listeners=${listeners[id - 1]}
listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,BROKERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
controller.quorum.voters=1@localhost:9013,2@localhost:9023,3@localhost:9033
barnabas.cluster.secret=the secret of the cluster of a test
barnabas.admin.listener=
barnabas.sasl.close.on.password.change=true
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.clients.scram-sha-512.sasl.jaas.config=$module required;
barnabas.scram.users=SCRAM-SHA-512=[name=admin,password=admin];SCRAM-SHA-512=[name=barnabas-node,password=the-first-password]
END
	ssh kafka-$id systemctl start barnabas
done
cat > admin.properties <<END
bootstrap.servers=localhost:9011,localhost:9021,localhost:9031
security.protocol=SASL_PLAINTEXT
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=$module required username="admin" password="admin";
END
export BARNABAS_COMMAND_CONFIG=admin.properties
for id in 1 2 3; do
	until grep -qs 'Kafka Server started' kafka-$id/broker.log; do sleep 0.2; done
done
barnabas cluster status --brokers 3 --wait 2m
barnabas topic create orders --partitions 3 --replicas 3
`

func TestNodePasswordOfSecurityGuide(t *testing.T) {
	t.Parallel()
	tools.Need(t, "openssl")
	settings := ""
	for _, block := range regexp.MustCompile("(?s)```properties nodes\n(.*?)```").FindAllStringSubmatch(readGuide(t, "../reference/security.md"), -1) {
		settings += block[1]
	}
	inMachine := strings.NewReplacer("/etc/barnabas", "etc").Replace
	w := parse(t, "../reference/security.md", "nodes")
	w.Script = inMachine(w.Script)
	runBetween(t, w, "cat > guide.properties <<'END'\n"+inMachine(settings)+"END\n"+threeScramNodes, `
for id in 1 2 3; do
	until [ "$(grep -c 'Kafka Server started' kafka-$id/broker.log)" = 2 ]; do sleep 0.2; done
	(unset BARNABAS_COMMAND_CONFIG; ssh kafka-$id barnabas topic list --as-node server.properties)
done
barnabas produce orders one two three
for id in 1 2 3; do ssh kafka-$id stop_node -9; done
`)
}
