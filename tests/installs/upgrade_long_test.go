//go:build long

package installs

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// earlierRelease returns the variables OLD and OLD_SOURCE, which name the program and the folder deploy of the release before.
func earlierRelease(t *testing.T) (variables []string, source string) {
	t.Helper()
	cache := peers.CacheFor(t)
	program, err := cache.BarnabasOf(peers.EarlierRevision)
	if err != nil {
		t.Fatal(err)
	}
	source = t.TempDir()
	unpack := exec.Command("bash", "-o", "pipefail", "-c", `git -C "$0" archive "$1" deploy | tar -x -C "$2"`, cache.Root, peers.EarlierRevision, source)
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return []string{"OLD=" + program, "OLD_SOURCE=" + source}, source
}

// planned upgrades a plan of two machines, which the earlier program has written with the given flags.
func planned(flags string) string {
	return `"$OLD" cluster plan --hosts kafka-1,kafka-2 ` + flags + `
sed -i "s#/etc/barnabas#cluster/kafka-1#; s#/var/lib/barnabas#data-1#" cluster/kafka-1/server.properties
sed -i "s#/etc/barnabas#cluster/kafka-2#; s#/var/lib/barnabas#data-2#" cluster/kafka-2/server.properties
export BARNABAS_BOOTSTRAP=kafka-1:9092
if [ -e cluster/admin.properties ]; then export BARNABAS_COMMAND_CONFIG=cluster/admin.properties; fi
nsenter --target $other --net "$OLD" start cluster/kafka-2/server.properties > second.log 2>&1 &
second=$!
start node "$OLD" start cluster/kafka-1/server.properties
barnabas cluster status --brokers 2 --wait 2m
write
stop $pid
start node barnabas start cluster/kafka-1/server.properties
await is_read_remotely # the cluster is not healthy while the versions have different defaults
stop $second
start second remote barnabas start cluster/kafka-2/server.properties
barnabas cluster status --brokers 2 --wait 2m
is_read_remotely
barnabas cluster plan --hosts kafka-2 | grep 'kept cluster/kafka-2 as it is'
`
}

func TestUpgradeKeepsClientsOrNamesTheStep(t *testing.T) {
	variables, _ := earlierRelease(t)
	const opened = `
write
is_read_remotely -b kafka-1:9092
stop $pid
start node barnabas start $file
is_read
is_refused_remotely 9092
step=$(grep -o 'listeners=PLAINTEXT://:9092' node.log)
grep -q -e "--override $step" "$SOURCE/CHANGELOG.md"
stop $pid
start node barnabas start $file --override "$step"
is_read_remotely -b kafka-1:9092`
	for name, script := range map[string]string{
		"no file":      `file=; start node "$OLD" start` + opened,
		"package file": `file=$SOURCE/deploy/systemd/server.properties; start node "$OLD" start "$OLD_SOURCE/deploy/systemd/server.properties"` + opened,
		"kept file": `start node "$OLD" start "$OLD_SOURCE/deploy/systemd/server.properties"
write
stop $pid
start node barnabas start "$OLD_SOURCE/deploy/systemd/server.properties"
is_read_remotely -b kafka-1:9092`,
		"secure node": `combined
start node "$OLD" start server.properties
write --as-node server.properties
stop $pid
start node barnabas start server.properties
is_read_remotely --as-node server.properties`,
		// The first node's file names only itself, so only its stored data shows that it must let the second one in.
		"joined broker": `combined
start node "$OLD" start server.properties
first=$pid
start second nsenter --target $other --net "$OLD" start server.properties "${as_second[@]}"
write --as-node server.properties
stop $pid
stop $first
start node barnabas start server.properties
start second remote barnabas start server.properties "${as_second[@]}"
is_read_remotely --as-node server.properties
barnabas cluster status --brokers 2 --wait 2m --as-node server.properties | grep 'serves other machines without a login'`,
		"open plan":   planned(""),
		"secure plan": planned("--secure") + "unset BARNABAS_COMMAND_CONFIG; needs_login_remotely kafka-1:9092",
	} {
		t.Run(name, func(t *testing.T) { run(t, script, variables...) })
	}
}

// pod stands for the chart's Secrets, its init container and its Service. tests/docs/kubernetes has the real ones.
const pod = `host=barnabas-0.barnabas-nodes.default.svc.cluster.local
echo "192.0.2.1 $host" >> /etc/hosts
mkdir -p /run/barnabas /etc/barnabas/keys
for name in admin-password node-password job-password cluster-secret; do printf %s "$secret" > /run/barnabas/$name; done
: > /run/barnabas/previous-cluster-secret
barnabas key create /etc/barnabas/keys/audit.key
barnabas cert ca
barnabas cert server $host --name broker
cp certs/broker.pem /run/barnabas/tls-combined.pem
cp certs/ca.pem /run/barnabas/ca.crt
printf '%s\n' security.protocol=SASL_SSL ssl.truststore.type=PEM ssl.truststore.location=certs/ca.pem sasl.mechanism=SCRAM-SHA-512 \
	"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"admin\" password=\"$secret\";" > admin.properties
export BARNABAS_BOOTSTRAP=$host:9092
`

const podSecret = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFg"

// startPod returns the command that starts a program with the variables of the first pod of the chart in a repository.
func startPod(t *testing.T, helm, repository, program string, flags ...string) string {
	t.Helper()
	args := []string{"template", "barnabas", filepath.Join(repository, "deploy/helm/barnabas"), "--namespace=default", "--show-only=templates/statefulset.yaml"}
	cmd := exec.Command(helm, append(args, flags...)...)
	cmd.Stderr = t.Output()
	manifest, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	type container struct {
		Env []struct{ Name, Value string }
	}
	var set struct {
		Spec struct {
			Template struct {
				Spec struct{ Containers []container }
			}
		}
	}
	if err := yaml.Unmarshal(manifest, &set); err != nil {
		t.Fatal(err)
	}
	fields := strings.NewReplacer("$(POD_NAME)", "barnabas-0", "$(POD_NAMESPACE)", "default", "$(NODE_NAME)", "node", "$$", "$", "'", `'\''`)
	references := map[string]string{"KAFKA_NODE_ID": "0", "KAFKA_BARNABAS_CLUSTER_SECRET": podSecret}
	var variables strings.Builder
	for _, v := range set.Spec.Template.Spec.Containers[0].Env {
		fmt.Fprintf(&variables, " '%s=%s%s'", v.Name, fields.Replace(v.Value), references[v.Name])
	}
	return "start node env BARNABAS_CONTAINER=true" + variables.String() + ` "` + program + `" start --env --import` + "\n"
}

func TestChartIsInstalledAndUpgradedOnlyWithAChoice(t *testing.T) {
	helm, root := filepath.Join(tools.FromCondaForge(t, "kubernetes-helm=4"), "helm"), peers.CacheFor(t).Root
	variables, earlier := earlierRelease(t)
	variables = append(variables, "secret="+podSecret)
	const isOpen, isSecure, asAdmin = "--set=security.enabled=false", "--set=security.enabled=true", " --command-config admin.properties\n"
	const needsLogin = "needs_login_remotely $host:9092\n"

	out, err := exec.Command(helm, "template", filepath.Join(root, "deploy/helm/barnabas")).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "security.enabled has no default") {
		t.Errorf("the chart without values: %v\n%s", err, out)
	}
	for name, script := range map[string]string{
		"new":  startPod(t, helm, root, "$NEW", isSecure) + needsLogin + "write" + asAdmin + "is_read_remotely" + asAdmin,
		"open": startPod(t, helm, earlier, "$OLD") + "write\nstop $pid\n" + startPod(t, helm, root, "$NEW", isOpen) + "is_read_remotely",
		"secure": startPod(t, helm, earlier, "$OLD", isSecure) + "write" + asAdmin + "stop $pid\n" +
			startPod(t, helm, root, "$NEW", isSecure) + needsLogin + "is_read_remotely" + asAdmin,
	} {
		t.Run(name, func(t *testing.T) { run(t, pod+script, variables...) })
	}
}
