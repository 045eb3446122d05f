//go:build peers

package installs

import (
	"context"
	_ "embed"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

//go:embed machines.sh
var machines string

// run runs a script after machines.sh, with further variables.
func run(t *testing.T, script string, variables ...string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("the machines need root")
	}
	tools.Need(t, "ip", "curl")
	cache := peers.CacheFor(t)
	program, err := cache.Barnabas()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	// The script is the first process of its namespace, so all others end with it.
	cmd := exec.CommandContext(ctx, "unshare", "--mount", "--net", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c", machines+script)
	cmd.Dir, cmd.SysProcAttr = t.TempDir(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "NEW=" + program, "SOURCE=" + cache.Root}, variables...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// isLocal checks a node that serves only its own machine, at both loopback addresses if the machine has both.
const isLocal = `
write
is_read -b 127.0.0.1:9092
if ip address show lo | grep -q ::1; then is_read -b '[::1]:9092'; fi
for port in 9092 8081 9644 9645; do is_refused_remotely $port; done
grep -q 'set listeners=PLAINTEXT://:9092' node.log
`

// The Helm chart is in the long tests, because it needs helm.
func TestNoDefaultServesAnotherMachineWithoutALogin(t *testing.T) {
	for name, script := range map[string]string{
		"start": "start node barnabas start" + isLocal + `
stop $pid
start node barnabas start --override listeners=PLAINTEXT://:9092
is_read_remotely -b kafka-1:9092
fails 'a broker without a login runs at kafka-1:9092' barnabas cluster plan --hosts kafka-1,kafka-2
test ! -e cluster
barnabas cluster plan --hosts kafka-1,kafka-2 --secure=false`,

		"package": `start node barnabas start "$SOURCE/deploy/systemd/server.properties"` + isLocal,

		// The other machine stands for the container's host, which must reach the port in order to publish it.
		"image": `start node env BARNABAS_CONTAINER=true barnabas start --env --import
remote bash -c ': < /dev/tcp/kafka-1/9092'
is_refused_remotely 9644
grep -q 'docker run -p 127.0.0.1:9092:9092 ' "$SOURCE/docs/guides/install.md"`,

		"plan": `barnabas cluster plan --hosts kafka-1
cp cluster/kafka-1/* /etc/barnabas
start node barnabas start /etc/barnabas/server.properties
needs_login_remotely kafka-1:9092
export BARNABAS_COMMAND_CONFIG=cluster/admin.properties
write
is_read_remotely

# The administration port has metrics and no ACLs. The administrator gets those with a login.
barnabas acl create --allow-principal User:bob --producer --topic orders
curl -fsS 127.0.0.1:9644/metrics | grep -x 'barnabas_node_id 1'
fails 404 curl -fsS 127.0.0.1:9644/acls/unused
fails 'has not decided any request' barnabas acl lint --admin 127.0.0.1:9644
grep -q User:bob fails.log`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, script)
		})
	}
}

// Debian and Ubuntu give the host's name a loopback address of its own.
func TestLocalNodeServesClientsThatUseTheHostsName(t *testing.T) {
	t.Parallel()
	run(t, `printf '127.0.0.1 localhost\n127.0.1.1 kafka-1\n' > /etc/hosts
start node barnabas start
write -b kafka-1:9092
is_read -b kafka-1:9092
fails refused remote bash -c ': < /dev/tcp/192.0.2.1/9092'`)
}

func TestPlannedSingleNodeCreatesTopicsAfterTheStepOfTheChangelog(t *testing.T) {
	t.Parallel()
	run(t, `grep -q 'cluster plan. for one host .*auto.create.topics.enable=false.*delete that line' "$SOURCE/CHANGELOG.md"
barnabas cluster plan --secure --hosts kafka-1
cp cluster/kafka-1/* /etc/barnabas
export BARNABAS_COMMAND_CONFIG=cluster/admin.properties
start node barnabas start /etc/barnabas/server.properties
fails UNKNOWN_TOPIC_OR_PARTITION barnabas produce orders kept
stop $pid
sed -i '/^auto.create.topics.enable=false$/d' /etc/barnabas/server.properties
start node barnabas start /etc/barnabas/server.properties
barnabas produce orders kept
is_read`)
}

func TestSingleNodeClosesItsControllerListenerUntilItHasALogin(t *testing.T) {
	t.Parallel()
	run(t, `combined
start node barnabas start server.properties
first=$pid
grep -q 'listener CONTROLLER): other machines are rejected' node.log
write --as-node server.properties
fails 'serves only this machine' remote barnabas config set topic orders retention.ms=1 --execute --bootstrap-controller kafka-1:9093
lacks '^retention.ms  *1 ' barnabas config describe topic orders --as-node server.properties
barnabas config set topic orders retention.ms=86400000 --execute --bootstrap-controller kafka-1:9093
lacks 'controller listener' barnabas cluster status --as-node server.properties

nsenter --target $other --net barnabas start server.properties "${as_second[@]}" > second.log 2>&1 &
await grep -q 'serves only its own machine until the nodes have barnabas.cluster.secret' second.log
kill -9 $!
stop $first
combined barnabas.cluster.secret=0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
start node barnabas start server.properties
start second remote barnabas start server.properties "${as_second[@]}"`)
}

func TestSeveralNodesReportAControllerListenerWithoutALogin(t *testing.T) {
	t.Parallel()
	run(t, `combined controller.quorum.voters=1@kafka-1:9093,2@kafka-2:9093
remote barnabas start server.properties "${as_second[@]}" --override process.roles=broker,controller \
	--override listeners=SASL_PLAINTEXT://kafka-2:9092,CONTROLLER://:9093 > second.log 2>&1 &
start node barnabas start server.properties
barnabas cluster status --brokers 2 --wait 2m --as-node server.properties | grep 'controller listener CONTROLLER serves other machines without a login'`)
}
