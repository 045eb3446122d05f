package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// lossResult is the result of `topic accept-loss`.
type lossResult struct {
	*ops.LossPlan
	Executed bool `json:"executed"`
}

func topicAcceptLossCommand() *command {
	return &command{
		name: "accept-loss", args: "TOPIC[:0,3]...", minArgs: 1, maxArgs: -1, summary: "Let readers pass damaged records of which no replica has a good copy",
		detail: `
Shows the offsets that are lost, and whether they may hold a transaction's marker or a tombstone. With --execute, all
replicas give them up, which cannot be undone. A lost marker is written again; if its outcome is not known, it aborts.
The command fails, and changes nothing, while a replica is down or a repair may still succeed. It needs Describe and
DescribeConfigs on the cluster and on the topics, and for --execute Alter on the cluster and Delete on the topics.`,
		complete: []string{"topic"}, previews: true, runConnected: acceptLoss,
	}
}

func acceptLoss(ctx context.Context, a *admin, specs []string) error {
	partitions, err := planning.PartitionsOf(ctx, a.Admin, specs)
	if err != nil {
		return err
	}
	plan, err := a.Cluster().PlanLoss(ctx, partitions)
	if err != nil {
		return err
	}
	switch {
	case len(plan.Obstacles) > 0:
		err = &session.Failure{What: "nothing can be given up yet",
			Advice: "Wait for the repair, and start the brokers that are down. If a broker is gone for good, remove its replicas first."}
	case a.execute:
		err = a.Cluster().AcceptLoss(ctx, plan)
	}
	r := lossResult{plan, a.execute && err == nil}
	return errors.Join(a.showChange(r, r.writeTo, err == nil && len(plan.Losses) > 0), err)
}

func (r lossResult) writeTo(w io.Writer) {
	printEach(w, "", r.Obstacles)
	if len(r.Losses)+len(r.Obstacles) == 0 {
		fmt.Fprintln(w, "no records of these partitions are known to be lost on the brokers; for the object store, see `barnabas remote accept-loss`")
	}
	t := newTable("TOPIC", ">PARTITION", ">FIRST OFFSET", ">LAST OFFSET", "DAMAGED ON", "MARKER", "TOMBSTONE", "READERS")
	possible := map[bool]string{true: "possible", false: "no"}
	readers := map[bool]string{true: "pass", false: "stop"}
	for _, l := range r.Losses {
		t.addRow(l.Topic, formatNumber(l.Partition), formatNumber(l.From), formatNumber(l.To-1), incident.NameBrokers(l.Brokers),
			possible[l.MayHoldMarker], possible[l.MayHoldTombstone], readers[l.Accepted])
	}
	t.writeOr(w)
	outcomes := map[string]string{"commit": "stays committed", "abort": "stays aborted", "unknown": "is ABORTED, because its outcome is not known"}
	for _, l := range r.Losses {
		for _, m := range l.Markers {
			fmt.Fprintf(w, "%s-%d: the transaction of producer %d from offset %d gets a new marker, and %s\n",
				l.Topic, l.Partition, m.ProducerID, m.FirstOffset, outcomes[m.Outcome])
		}
		if l.MayHoldTombstone {
			fmt.Fprintf(w, "%s-%d is compacted: a key that offsets %d to %d have changed or deleted can have its older value again\n",
				l.Topic, l.Partition, l.From, l.To-1)
		}
	}
}
