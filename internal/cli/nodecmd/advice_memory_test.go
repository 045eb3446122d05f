package nodecmd

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

func startInLittleMemory(t *testing.T, options ...string) *watched {
	n := newWatched(t, options...)
	n.memory = 32 << 20
	startWatched(t, n)
	return n
}

// fillUntilIncident calls add until the incident of the budget is open. No call may fail before that.
func (n *watched) fillUntilIncident(add func(i int) error) (count int) {
	n.await("the coordinator", func() bool { return add(0) == nil })
	for count = 1; !incident.Contains(n.watch.Open(), incident.KindBudget, ""); count++ {
		if err := add(count); err != nil || count > 1000 {
			n.t.Fatalf("no incident before number %d: %v", count, err)
		}
	}
	return count
}

func TestAdviceForTooManyGroups(t *testing.T) {
	t.Parallel()
	n := startInLittleMemory(t, "offsets.topic.num.partitions=1", "offset.metadata.max.bytes=32000")
	n.command(0, "topic create orders -p 20")
	admin, offsets := kadm.NewClient(n.client()), kadm.Offsets{}
	for p := range int32(20) {
		offsets.Add(kadm.Offset{Topic: "orders", Partition: p, LeaderEpoch: -1, Metadata: strings.Repeat("m", 32_000)})
	}
	commit := func(i int) error { return admin.CommitAllOffsets(t.Context(), fmt.Sprint("group-", i), offsets) }
	for i := n.fillUntilIncident(commit); commit(i) == nil; i++ {
		if i > 100 {
			t.Fatal("the budget has no end")
		}
	}
	usedUp := n.advice(incident.KindBudget)
	usedUp.run("group list", 0, "group-0", "group-1")
	for _, group := range []string{"group-0", "group-1"} {
		usedUp.with("GROUP", group).run("group delete", 0)
	}
	n.await("room for a new group", func() bool { return admin.CommitAllOffsets(t.Context(), "new", offsets) == nil })
}

func TestAdviceForTooManyTransactionalIDs(t *testing.T) {
	t.Parallel()
	n := startInLittleMemory(t, "transaction.state.log.num.partitions=1", "transaction.remove.expired.transaction.cleanup.interval.ms=100")
	client := n.client()
	n.fillUntilIncident(func(i int) error {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = new(fmt.Sprintf("%030000d", i)), 60_000
		resp, err := req.RequestWith(t.Context(), client)
		if err == nil && resp.ErrorCode != 0 {
			return fmt.Errorf("error code %d", resp.ErrorCode)
		}
		return err
	})
	full := n.advice(incident.KindBudget)
	setting := regexp.MustCompile(`a lower ([a-z.]+)`).FindStringSubmatch(full.Advice)
	if setting == nil || !strings.Contains(full.Detail, " 0 MiB in groups") {
		t.Fatal(full.Text())
	}
	n.stop()
	n.options = append(n.options, setting[1]+"=1")
	startWatched(t, n)
	admin := kadm.NewClient(n.client())
	n.await("the ids to expire", func() bool {
		left, err := admin.ListTransactions(t.Context(), nil, nil)
		return err == nil && len(left) == 0
	})
	full.awaitEnd()
}

func TestAdviceForRecordsThatAreTooLargeForTheMemory(t *testing.T) {
	t.Parallel()
	const batchBytes = 5_000_000
	n := startInLittleMemory(t, fmt.Sprint("message.max.bytes=", batchBytes))
	atStart := n.advice(incident.KindMemory)
	n.command(0, "config set cluster message.max.bytes="+regexp.MustCompile(`\d+`).FindString(atStart.Advice))
	atStart.awaitEnd()

	n.command(0, "topic create files")
	n.command(0, fmt.Sprint("config set topic files max.message.bytes=", batchBytes))
	produce := func() error {
		client := n.client(kgo.ProducerBatchMaxBytes(batchBytes), kgo.ProducerBatchCompression(kgo.NoCompression()))
		return client.ProduceSync(t.Context(), &kgo.Record{Topic: "files", Value: make([]byte, batchBytes-1000)}).FirstErr()
	}
	atChange := n.advice(incident.KindMemory)
	if err := produce(); !strings.Contains(atChange.Detail, "topic files") || !strings.Contains(fmt.Sprint(err), "MESSAGE_TOO_LARGE") {
		t.Fatalf("%s: %v", atChange.Text(), err)
	}
	n.stop()
	n.memory = 13 * batchBytes / 10 * 9
	startWatched(t, n)
	atChange.awaitEnd()
	if err := produce(); err != nil {
		t.Error(err)
	}
}
