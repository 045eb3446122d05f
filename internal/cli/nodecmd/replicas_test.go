package nodecmd

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
)

// The nodes have only the settings that a cluster needs.
func TestClusterKeepsSeveralCopiesByDefault(t *testing.T) {
	t.Parallel()
	voters := []string{peers.HoldAddress(t)}
	n, second, third := newUnchosenNode(t, 1, "broker,controller", voters), newUnchosenNode(t, 2, "broker", voters), newUnchosenNode(t, 3, "broker", voters)
	expect := func(topic string, replicas int, minISR string) {
		t.Helper()
		image := n.server.Broker().Image()
		p, own := image.Topic(topic).Partitions[0], image.Config(metadata.TopicResource, topic)
		if len(p.Replicas) != replicas || own["min.insync.replicas"] != minISR {
			t.Errorf("%s has the replicas %v and the settings %v", topic, p.Replicas, own)
		}
	}
	startWatched(t, n)
	n.command(0, "topic create old --replicas 1")
	n.command(0, "topic create early")
	startWatched(t, second)
	growing := n.advice(incident.KindFewReplicas + " growing")
	startWatched(t, third)
	growing.awaitEnd()
	n.command(0, "cluster status --brokers 3 --wait 2m")
	n.command(0, "topic create orders")
	expect("old", 1, "")
	expect("orders", 3, "2")
	described := n.command(0, "config describe broker 1 default.replication.factor min.insync.replicas")
	if !regexp.MustCompile(`factor +3 +default.*\n.*replicas +2 +default`).MatchString(described) {
		t.Errorf("the broker describes\n%s", described)
	}

	n.command(0, "topic create strict -c min.insync.replicas=3")
	described = n.command(0, "config describe topic strict min.insync.replicas -o json")
	if !regexp.MustCompile(`"value": *"2",\s*"source": *"DEFAULT_CONFIG"`).MatchString(described) {
		t.Errorf("the default behind a topic's own minimum is not 2:\n%s", described)
	}
	n.command(0, "config delete topic strict min.insync.replicas")

	single := n.advice(incident.KindFewReplicas + " one")
	single.run("cluster reassign", 0)
	single.awaitEnd()

	n.command(0, "cluster reassign orders --replicas 2", "falls to 1")
	n.command(0, "config set topic orders min.insync.replicas=2")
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

	// In an outage, the value of the cluster reaches the topics that have none of their own, and the command names the others.
	testkit.Eventually(t, "the minimum", func() bool {
		return n.server.Broker().Image().Config(metadata.TopicResource, "early")[metadata.MinISRKey] == "2"
	}, testkit.Within(2*time.Minute))
	second.stop()
	outage := n.advice(incident.KindUnderMinISR)
	outage.run("config set cluster", 0, "delete that setting: single (2)\n")
	n.command(0, "produce early one")
}

func TestDefaultsKeepTheRulesOfTenants(t *testing.T) {
	t.Parallel()
	voters := []string{peers.HoldAddress(t)}
	n := newUnchosenNode(t, 1, "broker,controller", voters)
	startWatched(t, n)
	n.command(0, "topic create full.t other")
	n.command(0, "produce full.t "+strings.Repeat("x", 30_000)+" --compression none")
	n.command(0, "tenant add full. max.stored.bytes=60KB")
	startWatched(t, newUnchosenNode(t, 2, "broker", voters), newUnchosenNode(t, 3, "broker", voters))
	image := n.server.Store().Image
	awaitGrowth := func(topic string) {
		t.Helper()
		testkit.Eventually(t, "the growth of "+topic, func() bool { return image().Marks(image().Topic(topic).ID).Replicas == 0 }, testkit.Within(3*time.Minute))
	}
	awaitGrowth("other")
	if p := image().Topic("full.t").Partitions[0]; len(p.Replicas) != 1 {
		t.Errorf("a tenant without room gets the replicas %v", p.Replicas)
	}
	n.command(0, "config delete cluster barnabas.tenant.rules --execute")
	awaitGrowth("full.t")

	n.command(0, "tenant add strict. min.insync.replicas=2")
	n.command(0, "topic create strict.t")
	n.command(0, "config set cluster min.insync.replicas=1")
	for topic, want := range map[string]string{"strict.t": "2", "other": ""} {
		if got := image().Config(metadata.TopicResource, topic)[metadata.MinISRKey]; got != want {
			t.Errorf("%s stores the minimum %q, want %q", topic, got, want)
		}
	}
}

func TestReassignmentThatMovesNothingEndsTheGrowth(t *testing.T) {
	t.Parallel()
	n := newUnchosenNode(t, 1, "broker,controller", []string{peers.HoldAddress(t)})
	startWatched(t, n)
	n.command(0, "topic create counted listed previewed balanced")
	n.command(0, "cluster reassign counted --replicas 1 --execute")
	n.command(0, "cluster reassign listed --assignment 1 --execute")
	n.command(0, "cluster reassign previewed --replicas 1")
	n.command(0, "cluster reassign balanced --cancel --execute")
	n.command(0, "cluster balance --execute")
	image := n.server.Store().Image()
	for topic, want := range map[string]int{"counted": 0, "listed": 0, "previewed": 3, "balanced": 3} {
		if got := image.Marks(image.Topic(topic).ID).Replicas; got != want {
			t.Errorf("%s is to grow to %d replicas, want %d", topic, got, want)
		}
	}
}

func TestGrowingInternalTopicGetsNoAdviceThatEndsItsGrowth(t *testing.T) {
	t.Parallel()
	voters := []string{peers.HoldAddress(t)}
	n, second := newUnchosenNode(t, 1, "broker,controller", voters), newUnchosenNode(t, 2, "broker", voters)
	n.options = append(n.options, "offsets.topic.num.partitions=1")
	second.options = append(second.options, "cordoned.log.dirs=*") // so the topic has to wait
	startWatched(t, n)
	n.command(0, "produce orders one")
	n.command(0, "consume orders --group billing --from-beginning --max 1")
	startWatched(t, second)
	if waiting := n.advice(incident.KindReplicas); !strings.HasPrefix(waiting.Advice, "the cluster adds the missing replicas") {
		t.Errorf("%s: %s", waiting.Headline, waiting.Advice)
	}
}
