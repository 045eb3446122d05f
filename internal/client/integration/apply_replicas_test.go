package integration

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestChangedNumberOfReplicasIsApplied(t *testing.T) {
	b := brokertest.StartCluster(t, 3, "barnabas.http.listeners=HTTP://127.0.0.1:0")[0]
	topic := func(fields string) string { return writeFile(t, "topics: [{name: shop.a, "+fields+"}]") }
	barnabas(t, b, 0, "apply", "--execute", "-f", topic("partitions: 2, replicas: 1"))
	barnabas(t, b, 0, "produce", "shop.a", "kept")
	for _, fields := range []string{"partitions: 4, replicas: 3, config: {min.insync.replicas: 3}", "replicas: 2, config: {min.insync.replicas: 2}"} {
		barnabas(t, b, 4, "apply", "--check", "-f", topic(fields))
		barnabas(t, b, 0, "apply", "--execute", "-f", topic(fields))
		barnabas(t, b, 0, "apply", "--check", "-f", topic(fields))
		barnabas(t, b, 0, "produce", "shop.a", "more")
	}
	wantText(t, barnabas(t, b, 0, "export", "--no-schemas"), "replicas: 2")
	wantText(t, barnabas(t, b, 0, "consume", "shop.a", "--from-beginning", "-n", "3"), "kept")

	// One partition has more replicas than the others.
	barnabas(t, b, 0, "cluster", "reassign", "shop.a:1", "--replicas", "3", "--execute", "--wait", "2m")
	barnabas(t, b, 4, "apply", "--check", "-f", topic("replicas: 2"))
	wantText(t, barnabas(t, b, 1, "export", "--no-schemas"), "the replicas of topic shop.a are left out")

	wantText(t, barnabas(t, b, 1, "apply", "-f", topic("replicas: 4")), "kafka.yaml:1: shop.a-0 cannot have 4 replicas")
	barnabas(t, b, 0, "config", "set", "cluster", "barnabas.tenant.rules=shop. min.replicas=2")
	brokertest.AwaitMetadata(t, b.Brokers()...)
	wantText(t, barnabas(t, b, 1, "apply", "-f", topic("replicas: 1")), "needs 2 replicas")
}

func TestUnchangedFileIsAcceptedWhileAReplicaMoves(t *testing.T) {
	b := brokertest.StartCluster(t, 2, secured[0], "allow.everyone.if.no.acl.found=true")[0]
	barnabas(t, b, 0, "topic", "create", "a", "--assignment", "1")
	barnabas(t, b, 0, "produce", "a", "one")
	b.Cause(brokertest.Event{Kind: brokertest.ReplicasOutOfSync, Broker: 2})
	barnabas(t, b, 0, "cluster", "reassign", "a", "--assignment", "2", "--execute")
	brokertest.AwaitMetadata(t, b.Brokers()...)
	file := writeFile(t, "topics: [{name: a, replicas: 1}]")
	if out := barnabas(t, b, 0, "apply", "--check", "-f", file); strings.Contains(out, "Note") {
		t.Errorf("an administrator gets:\n%s", out)
	}
	barnabas(t, b, 0, "acl", "create", "--deny-principal", "User:ANONYMOUS", "--operation", "Describe", "--cluster", "--execute")
	brokertest.AwaitMetadata(t, b.Brokers()...)
	wantText(t, barnabas(t, b, 0, "apply", "--execute", "-f", file), "some may be moving")
	wantText(t, barnabas(t, b, 4, "apply", "--check", "-f", file), "not all entries of the files could be compared")
}
