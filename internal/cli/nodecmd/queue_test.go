package nodecmd

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

func TestGivenUpJobIsReported(t *testing.T) {
	t.Parallel()
	n := newWatched(t, "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")
	startWatched(t, n)
	n.command(0, "topic create jobs")
	n.command(0, "produce jobs good good broken good")
	n.command(0, "config set group thumbnails share.auto.offset.reset=earliest")
	worker := n.client(kgo.ShareGroup("thumbnails"), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(50*time.Millisecond))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for isLast := false; !isLast; {
		for _, r := range worker.PollFetches(ctx).Records() {
			if string(r.Value) == "good" {
				r.Ack(kgo.AckAccept)
				continue
			}
			isLast = r.DeliveryCount() == 5
			r.Ack(kgo.AckRelease)
		}
		if err := worker.FlushAcks(ctx); err != nil || ctx.Err() != nil {
			t.Fatal(err, ctx.Err())
		}
	}
	n.says(`WARN a share group has given up records .*group=thumbnails topic=jobs partition=0 first=2 last=2 deliveries=5`)
	n.advice(incident.KindGivenUp).run("consume", 0, "broken")
	n.command(0, "cluster status --wait 1m -o json", `gave up offset 2 of jobs-0 after 5 deliveries`, `"healthy": true`)
	if degraded := strings.Join(n.server.Problems(), "; "); strings.Contains(degraded, "share group") {
		t.Errorf("/readyz has %q", degraded)
	}
}

func TestAdviceForWaitingDeadLetters(t *testing.T) {
	t.Parallel()
	nodes := newWatchedCluster(t)
	n := nodes[0]
	startWatched(t, nodes...)
	n.command(0, "cluster status --brokers 3 --wait 2m")
	n.command(0, "topic create jobs __consumer_offsets __share_group_state --assignment 1")
	n.command(0, "topic create dlq.jobs --assignment 3 -c errors.deadletterqueue.group.enable=true")
	n.command(0, "produce jobs broken")
	n.command(0, "config set group thumbnails share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.jobs")
	nodes[2].stop()
	worker := n.client(kgo.ShareGroup("thumbnails"), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(50*time.Millisecond))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var jobs []*kgo.Record
	for len(jobs) == 0 && ctx.Err() == nil {
		jobs = worker.PollFetches(ctx).Records()
	}
	for _, r := range jobs {
		r.Ack(kgo.AckReject)
	}
	if err := worker.FlushAcks(ctx); err != nil {
		t.Fatal(err)
	}
	waiting := n.advice(incident.KindDeadLetter, func() { n.ahead += 10 * time.Second }).with("TOPIC", "dlq.jobs").with("GROUP", "thumbnails")
	n.says("wait for their dead letters.*dlq.jobs-0 has no leader")
	waiting.run("topic describe", 0, "dlq.jobs")
	waiting.run("config delete group", 0)
	waiting.awaitEnd()
	n.says("the records are archived without them")
}

func TestUnusableDeadLetterTopicIsRejected(t *testing.T) {
	t.Parallel()
	n := newWatched(t)
	startWatched(t, n)
	for _, step := range []struct{ before, topic, reason string }{
		{"", "jobs-dead", `topic jobs-dead cannot take dead letters: its name must begin with "dlq."`},
		{"", "dlq.a/b", "its name is not valid"},
		{"", "dlq.jobs", "it does not exist"},
		{"topic create dlq.jobs", "dlq.jobs", "it needs the setting errors.deadletterqueue.group.enable=true"},
		{"config set topic dlq.jobs errors.deadletterqueue.group.enable=true", "dlq.jobs", ""},
		{"config set cluster errors.deadletterqueue.auto.create.topics.enable=true", "dlq.new", ""},
		{"config set cluster errors.deadletterqueue.topic.name.prefix=jobs-", "jobs-dead", ""},
		{"cluster features share.version=1 --execute", "jobs-dead", "share.version is below 2"},
		{"", "", ""},
	} {
		if step.before != "" {
			n.command(0, step.before)
		}
		code, want := 0, step.topic
		if step.reason != "" {
			code, want = 1, n.server.Broker().GroupSettings("thumbnails").DeadLetterTopic
		}
		out := n.command(code, "config set group thumbnails errors.deadletterqueue.topic.name="+step.topic, step.reason)
		if got := n.server.Broker().GroupSettings("thumbnails").DeadLetterTopic; got != want || strings.Contains(out, "warning") {
			t.Errorf("%+v: the group has the topic %q: %s", step, got, out)
		}
	}
}
