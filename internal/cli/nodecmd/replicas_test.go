package nodecmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
)

// The nodes have only the settings that a cluster needs.
func TestClusterKeepsSeveralCopiesByDefault(t *testing.T) {
	t.Parallel()
	voters := []string{peers.HoldAddress(t)}
	newNode := func(id int, roles string) *watched {
		settings := testkit.QuorumNode(id, roles, voters, "barnabas.cluster.secret=the secret of the cluster of a test")
		return newWatched(t, slices.DeleteFunc(settings, func(s string) bool { return strings.Contains(s, "replica") })...)
	}
	n, third := newNode(1, "broker,controller"), newNode(3, "broker")
	expect := func(topic string, replicas int, minISR string) {
		t.Helper()
		image := n.server.Broker().Image()
		p, own := image.Topic(topic).Partitions[0], image.Config(metadata.TopicResource, topic)
		if len(p.Replicas) != replicas || own["min.insync.replicas"] != minISR {
			t.Errorf("%s has the replicas %v and the settings %v", topic, p.Replicas, own)
		}
	}
	startWatched(t, n)
	n.command(0, "topic create old")
	startWatched(t, newNode(2, "broker"), third)
	n.command(0, "cluster status --brokers 3 --wait 2m")
	n.command(0, "topic create orders")
	expect("old", 1, "")
	expect("orders", 3, "2")

	single := n.advice(incident.KindFewReplicas + " one")
	single.run("cluster reassign", 0)
	single.awaitEnd()

	n.command(0, "cluster reassign orders --replicas 2 --execute --wait 2m", "will reject writes")
	tight := n.advice(incident.KindFewReplicas + " two")
	tight.run("config set topic", 0)
	tight.awaitEnd()

	// The move cannot end while its target is down.
	n.command(0, "topic create single --assignment 1 -c min.insync.replicas=2")
	third.stop()
	move := metadata.Reassignment{Replicas: []int32{3}}
	move.Topic = "single"
	results, err := n.server.Broker().Metadata.AlterPartitionReassignments(t.Context(), metadata.AlterReassignments{Reassignments: []metadata.Reassignment{move}})
	if err != nil || results[0].Err != nil {
		t.Fatal(results, err)
	}
	testkit.Eventually(t, "the move", func() bool { return len(n.server.Broker().Replicas.Get("single", 0).Role().Adding) == 1 })
	n.command(0, "produce single one")
}
