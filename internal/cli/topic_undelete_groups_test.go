package cli_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// joinAndRead returns a member of a group, and the values of orders that it has got up to the last one.
func (o *operator) joinAndRead(group kgo.Opt, last string) (*kgo.Client, string) {
	member, err := kgo.NewClient(kgo.SeedBrokers(o.bootstrap), kgo.ClientID("app"), kgo.ConsumeTopics("orders"), group, kgo.RetryBackoffFn(shortBackoff),
		kgo.FetchMaxWait(50*time.Millisecond))
	if err != nil {
		o.t.Fatal(err)
	}
	o.t.Cleanup(member.Close)
	ctx, cancel := context.WithTimeout(o.t.Context(), time.Minute)
	defer cancel()
	var values []string
	for !slices.Contains(values, last) && ctx.Err() == nil {
		for _, r := range member.PollFetches(ctx).Records() {
			r.Ack(kgo.AckAccept)
			values = append(values, string(r.Value))
		}
	}
	return member, strings.Join(values, " ")
}

func TestAcceptedLossLowersGroupsBeforeTheFirstWrite(t *testing.T) {
	t.Parallel()
	b := startTiered(t, keepsDeleted(t), "barnabas.remote.storage.url=file://"+t.TempDir())
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "orders", "-p", "1")
	writeRemote(t, o, "orders", "kept")
	o.run(0, "topic", "alter", "orders", "-c", "remote.log.copy.disable=true", "-c", "local.retention.bytes=-2", "-x")
	o.run(0, "produce", "orders", "lost", "last")
	o.run(0, "group", "reset-offsets", "billing", "-t", "orders", "--to-latest", "-x")
	o.run(0, "group", "reset-offsets", "workers", "--share", "-t", "orders", "--to-offset", "1", "-x")
	worker, _ := o.joinAndRead(kgo.ShareGroup("workers"), "last")
	if err := worker.FlushAcks(t.Context()); err != nil {
		t.Fatal(err)
	}
	worker.Close()
	running, _ := o.joinAndRead(kgo.ConsumerGroup("audit"), "last")
	o.run(0, "topic", "delete", "orders", "-x")
	logs := inspect.Broker(b).Parts().Logs
	logs.DeleteKept(logs.KeptLogs(), false)

	plan := o.run(0, "topic", "undelete", "orders")
	o.expect("group billing in orders-0 is lowered from 3 to 1", plan)
	o.expect("share group workers in orders-0 is lowered from 3 to 1", plan)
	o.expect("members of group audit must stop, or they can skip new records: app at ", plan)
	running.Close()
	o.run(0, "topic", "undelete", "orders", "--accept-loss", "-x")
	o.run(0, "produce", "orders", "a", "b", "c")
	b.Restart()
	for _, group := range []kgo.Opt{kgo.ConsumerGroup("billing"), kgo.ShareGroup("workers")} {
		if _, got := o.joinAndRead(group, "c"); got != "a b c" {
			t.Errorf("a group gets %q", got)
		}
	}
}
