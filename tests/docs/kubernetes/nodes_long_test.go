//go:build long

package kubernetes

import (
	"slices"
	"strings"
)

// failure ends the name of a step in which a broker fails without warning. Its partitions take no record until the controller has
// fenced it, and until the producer's own timeouts have passed.
const failure = "\t1m"

// nodeFunctions are for the steps of onThreeNodes. Broker 0 is the one that goes away, because a rolling restart reaches it last.
const nodeFunctions = `broker=1
read -r node0 node1 node2 < nodes
is_ready() { kubectl wait --for=condition=Ready=$1 pod/barnabas-0 --timeout 10m; }
others() { kubectl get pod barnabas-1 barnabas-2 -o jsonpath='{range .items[*]}{.metadata.uid} {.metadata.deletionTimestamp}{end}'; }

# keeps_others COMMAND...: the command deletes neither of the other two pods.
keeps_others() {
  local before; before=$(others)
  "$@"
  test "$(others)" = "$before"
}

upgrade_is_rejected() { keeps_others fails 'barnabas-0 is not ready' upgrade --set 'config.log\.retention\.hours=three'; }

drain_waits() {
  keeps_others fails 'disruption budget' kubectl drain $node2 --delete-emptydir-data --timeout 20s
  kubectl uncordon $node2
}

is_whole() {
  kubectl rollout status statefulset barnabas --timeout 10m
  has_brokers 3
  test "$(inside cluster brokers | grep -o 'zone-[abc]' | sort -u | wc -l)" = 3
}
`

// onThreeNodes installs one broker in each zone, and runs steps under load.
func (s *scenario) onThreeNodes(steps []block) {
	s.run(`helm install barnabas deploy/helm/barnabas --set image.tag=TAG,security.enabled=false,replicas=3,racks.enabled=true --wait
has_brokers 3
kubectl get pod barnabas-{0,1,2} -o jsonpath='{.items[*].spec.nodeName}{"\n"}' | tee nodes
` + awaitService)
	steps = slices.Clone(steps)
	for i := range steps {
		steps[i].script = nodeFunctions + steps[i].script
	}
	s.underLoad(steps, s.load(""))
}

// onNode returns a script of the page for the node in a variable.
func onNode(documented block, variable string) string {
	return strings.ReplaceAll(documented.script, "NODE", variable) + "\n"
}

// drainSteps drain the nodes in turn, without a wait between them: only the disruption budget keeps two brokers running.
func drainSteps(documented []block) []block {
	drain, uncordon := documented[0], documented[1]
	return []block{
		{"drain the first node", onNode(drain, "$node0")},
		{"a second drain waits", "drain_waits"},
		{"drain the second node", onNode(uncordon, "$node0") + onNode(drain, "$node1")},
		{"drain the third node", onNode(uncordon, "$node1") + onNode(drain, "$node2")},
		{"all nodes are back", onNode(uncordon, "$node2") + "is_whole"},
	}
}

// silentNodeSteps end all processes of a node, and later boot it again.
var silentNodeSteps = []block{
	{"a node dies" + failure, "node kill ${node0#node}\nis_ready false"},
	{"an upgrade is rejected", "upgrade_is_rejected"},
	{"an upgrade without a restart", "keeps_others upgrade --set service.annotations.team=shop"},
	{"a drain waits", "drain_waits"},
	{"the node returns", "node start ${node0#node}\nis_ready true\nis_whole"},
}

// fencedBrokerSteps cut a broker off from the others. Its kubelet and the producer still reach it.
var fencedBrokerSteps = []block{
	{"a broker is cut off" + failure, "node disconnect ${node0#node}\nis_ready false"},
	{"an upgrade is rejected", "upgrade_is_rejected"},
	{"a drain waits", "drain_waits"},
	{"the broker returns", "node reconnect ${node0#node}\nis_ready true\nis_whole"},
	{"the upgrade passes", `upgrade --set 'config.log\.retention\.hours=48' --wait --timeout 10m` + "\nis_whole"},
}

// lostNodeSteps destroy a node with its volume, and follow the page before there is a new node. The pod must wait for its zone. The
// new node reaches no other at first, and its empty broker must not count as available.
func lostNodeSteps(page string) []block {
	all := blocks(page, "sh")
	replaceVolume := all[slices.IndexFunc(all, func(b block) bool { return b.heading == "Replace a broker's volume" })]
	return []block{
		{"a node is lost" + failure, "node destroy ${node0#node}\nis_ready false"},
		{"the pod waits for its zone", onNode(blocks(page, "sh lost")[0], "$node0") + replaceVolume.script + `
until kubectl get pod barnabas-0 -o jsonpath='{.status.conditions[*].message}' | grep 'topology spread'; do
  [ $SECONDS -lt 600 ]
  test -z "$(kubectl get pod barnabas-0 --ignore-not-found -o jsonpath={.spec.nodeName})"
  sleep 3
done`},
		{"the new node reaches no other", `node disconnect ${node0#node}
node start ${node0#node}
kubectl wait --for=jsonpath='{.status.containerStatuses[0].started}'=true pod/barnabas-0 --timeout 10m
fails 'timed out' kubectl wait --for=condition=Ready pod/barnabas-0 --timeout 1m
drain_waits`},
		{"the new broker joins", "node reconnect ${node0#node}\nis_ready true\nis_whole"},
	}
}

// repairSteps keep broker 0 down while its node runs: first its volume is away, then its pod has a fault that a new pod does not have.
func repairSteps(documented block) []block {
	const volume = `path=$(kubectl get pv "$(kubectl get pvc data-barnabas-0 -o jsonpath={.spec.volumeName})" -o jsonpath={.spec.local.path})` + "\n"
	return []block{
		{"a volume is away", volume + `mv $path $path.away
kubectl delete pod barnabas-0
kubectl wait --for=create pod/barnabas-0 --timeout 5m`},
		{"an upgrade is rejected", "upgrade_is_rejected"},
		{"the volume returns", volume + "mv $path.away $path\nis_ready true\nis_whole"},
		{"a pod fails", "kubectl set image pod/barnabas-0 broker=missing\nis_ready false"},
		{"the repair", documented.script + "\nis_whole"},
	}
}

// rendered applies manifests that no tool with hooks has seen. Fewer replicas must be rejected, and work by the page's steps.
func (s *scenario) rendered(documented []block) {
	withoutLogins := strings.NewReplacer("security.enabled=true", "security.enabled=false").Replace // the load has no password
	install, shrink := withoutLogins(documented[0].script), withoutLogins(joined(documented[1:]))
	s.run(install + "\nkubectl rollout status statefulset barnabas --timeout 10m\nhas_brokers 5\ninside topic create orders -p 20\n" + awaitService)
	s.underLoad([]block{
		{"fewer replicas are rejected", "apply() {\n" + strings.Replace(install, "replicas=5", "replicas=3", 1) + `
}
fails 'updates to statefulset spec for fields other than' apply
test "$(kubectl get statefulset barnabas -o jsonpath={.spec.replicas})" = 5
has_brokers 5`},
		{"shrink by hand", shrink + "has_brokers 3"},
	}, s.load(""))
}
