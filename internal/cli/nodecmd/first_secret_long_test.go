//go:build long

package nodecmd

import "testing"

func TestRunningClusterGetsItsFirstSecret(t *testing.T) {
	t.Parallel()
	const secret, mode = "barnabas.cluster.secret=the first secret of a running cluster", "barnabas.cluster.secret.mode="
	nodes, edit := newBrokersWithFiles(t, "listeners=PLAINTEXT://127.0.0.1:0{controller}", "barnabas.cluster.secret=")
	nodes[0].command(0, "topic create orders --partitions 2 --replicas 2")
	nodes[0].command(1, "acl suggest", "broker 1 is not in a dry run")
	rollWith(nodes, edit, secret, mode+"accept")
	edit(1, mode+"require")
	nodes[0].command(4, "cluster can-restart 1", "broker 2 does not prove the cluster secret yet")
	edit(1, mode+"accept")
	rollWith(nodes, edit, mode+"prove")
	rollWith(nodes, edit, mode+"require")
}
