package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/txn/hanging"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// hangingTxnOptions are the flags of `cluster hanging-transactions`.
type hangingTxnOptions struct {
	commit, abort bool
	producer      int64 // -1 for all
}

// hangingTxnRow is a hanging transaction in the output.
type hangingTxnRow struct {
	hanging.Found
	Outcome string `json:"outcome,omitempty"` // commit or abort, if one was chosen
	Ended   bool   `json:"ended"`
}

func clusterHangingCommand() *command {
	o := hangingTxnOptions{producer: -1}
	return &command{
		name: "hanging-transactions", args: "[TOPIC[:0,3]...]", maxArgs: -1, summary: "Find transactions that no coordinator will end, and commit or abort them",
		detail: `
A hanging transaction stops readers of committed records (KIP-664). The command asks all coordinators first, and never
ends a transaction that one of them has open. The cluster does not know which outcome is right: --commit shows the records
to readers, and --abort hides them for good. Without --execute it only shows what it would do. It needs Read on the topics,
Describe on __transaction_state and on all transactional ids, and for --execute Alter on the cluster.`,
		complete: []string{"topic"}, previews: true,
		flags: func(f *cmdline.FlagSet) {
			f.Int64(&o.producer, "producer", 0, "ID", "only the transactions of this producer id")
			f.Bool(&o.commit, "commit", 0, "commit them: readers of committed records get their records")
			f.Bool(&o.abort, "abort", 0, "abort them: readers of committed records never get their records")
		},
		run: func(e *env, topics []string) error {
			switch ends := o.commit || o.abort; {
			case o.commit && o.abort:
				return cmdline.Usagef("--commit and --abort exclude each other")
			case e.execute && !ends:
				return cmdline.Usagef("--execute requires --commit or --abort")
			case ends && len(topics) == 0:
				return cmdline.Usagef("--commit and --abort need the topics whose transactions they end")
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error { return o.run(ctx, a, topics) })
		},
	}
}

func (o *hangingTxnOptions) run(ctx context.Context, a *admin, topics []string) error {
	set, err := a.partitionsOrAll(ctx, topics)
	if err != nil {
		return err
	}
	candidates, err := a.openTransactions(ctx, set)
	if err != nil {
		return err
	}
	if o.producer >= 0 {
		candidates = slices.DeleteFunc(candidates, func(t hanging.Transaction) bool { return t.ProducerID != o.producer })
	}
	found, err := a.findHangingTransactions(ctx, candidates)
	if err != nil {
		return err
	}
	ends := o.commit || o.abort
	if ends && slices.ContainsFunc(found, func(f hanging.Found) bool { return f.TransactionalID == "" }) {
		if err := a.checkNoHiddenIDs(ctx); err != nil {
			return err
		}
	}
	rows := []hangingTxnRow{}
	var errs []error
	for _, f := range found {
		row := hangingTxnRow{Found: f}
		if o.commit {
			row.Outcome = "commit"
		} else if o.abort {
			row.Outcome = "abort"
		}
		if a.execute {
			err := a.endHangingTransaction(ctx, f.Transaction, o.commit)
			row.Ended, errs = err == nil, append(errs, err)
		}
		rows = append(rows, row)
	}
	shown := a.show(rows, func(w io.Writer) { writeHangingTransactions(w, rows, a.execute) })
	if len(topics) == 0 {
		errs = append(errs, a.checkSeesAllTopics(ctx))
	}
	return errors.Join(append(errs, shown)...)
}

// checkSeesAllTopics returns an error if the ACLs can hide topics from this user. The command has not looked at those.
func (a *admin) checkSeesAllTopics(ctx context.Context) error {
	hidden, err := a.HiddenTopics(ctx, "*")
	if len(hidden) == 0 {
		return err
	}
	return &session.Failure{What: "cannot check " + session.EscapeControls(strings.Join(hidden, "; ")), Why: "the user may not describe such a topic",
		Advice: "Allow Read on all topics, or name the topics."}
}

func writeHangingTransactions(w io.Writer, rows []hangingTxnRow, isExecuted bool) {
	t := newTable("TOPIC", ">PARTITION", ">PRODUCER ID", ">OPEN FROM", "LAST WRITE", "TRANSACTIONAL ID", "ITS LAST STATE", "OUTCOME")
	for _, r := range rows {
		outcome := session.TextOrDash(r.Outcome) + textIf(r.Ended, ": done")
		t.addRow(r.Topic, formatNumber(r.Partition), formatNumber(r.ProducerID), formatNumber(r.StartOffset),
			formatTimestamp(r.LastTimestamp), session.TextOrDash(r.TransactionalID), session.TextOrDash(r.State), outcome)
	}
	t.writeOr(w, "no transaction hangs")
	if len(rows) == 0 || isExecuted {
		return
	}
	next := "add --execute to end them"
	if first := rows[0]; first.Outcome == "" {
		next = fmt.Sprintf("%s shows the first records; add --commit or --abort to end a transaction",
			suggest.Command("barnabas consume %s -p %d --offset %d --max 10", first.Topic, first.Partition, first.StartOffset))
	}
	fmt.Fprintf(w, "\nNothing was changed: %s.\n", session.EscapeControls(next))
}

// partitionsOrAll is like partitionsOf, but returns the partitions of all topics, internal ones too, if none is named.
func (a *admin) partitionsOrAll(ctx context.Context, specs []string) (kadm.TopicsSet, error) {
	if len(specs) > 0 {
		return planning.PartitionsOf(ctx, a.Admin, specs)
	}
	m, err := a.TopicMetadata(ctx)
	return m.Topics.TopicsSet(), err
}

// openTransactions asks the leaders of the partitions which transactions are open.
func (a *admin) openTransactions(ctx context.Context, set kadm.TopicsSet) (open []hanging.Transaction, err error) {
	if len(set) == 0 {
		return nil, nil
	}
	producers, errs := a.activeProducers(ctx, set)
	if len(errs) > 0 {
		return nil, errs[0]
	}
	for _, d := range producers {
		if d.CurrentTxnStartOffset >= 0 {
			open = append(open, hanging.Transaction{Topic: d.Topic, Partition: d.Partition, ProducerID: d.ProducerID, ProducerEpoch: d.ProducerEpoch,
				CoordinatorEpoch: d.CoordinatorEpoch, StartOffset: d.CurrentTxnStartOffset, LastSequence: d.LastSequence, LastTimestamp: d.LastTimestamp})
		}
	}
	return open, nil
}

const cannotCheckTransactions = "cannot check the transactions with their coordinators"

func hiddenIDsFailure() error {
	return &session.Failure{What: cannotCheckTransactions, Why: "this user may not describe all transactional ids",
		Advice: "Allow Describe on the transactional id '*', and deny it on none."}
}

// checkNoHiddenIDs returns an error if the ACLs hide any transactional id from this user. A live transaction with a hidden id would seem
// to have no coordinator, and so to be hanging. [hanging.Find] tests the user's permission only with ids that it makes up, which misses an
// ACL for a specific id or prefix. So this function tests one id for each ACL.
func (a *admin) checkNoHiddenIDs(ctx context.Context) error {
	filter := acl.Everything
	filter.ResourceType = acl.TransactionalIDResource
	bindings, err := a.DescribeACLs(ctx, &filter)
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil
	}
	if err != nil || len(bindings) == 0 {
		return err
	}
	var ids []string
	for _, b := range bindings {
		id := b.ResourceName
		if b.PatternType == acl.Prefixed {
			id += "barnabas-probe" // the prefix itself may have a literal ACL too
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	m, err := a.BrokerMetadata(ctx)
	if err != nil || len(m.Brokers) == 0 {
		return &session.Failure{What: cannotCheckTransactions, Why: "the brokers are not known", RequestErr: err}
	}
	// Any broker will do, because it checks the permission before it looks for the coordinator.
	req := &kmsg.DescribeTransactionsRequest{TransactionalIDs: slices.Compact(ids)}
	resp, err := a.AsClient().RequestBroker(ctx, m.Brokers[0].NodeID, req)
	if err != nil {
		return session.WrapFailure(err, cannotCheckTransactions)
	}
	for _, d := range resp.(*kmsg.DescribeTransactionsResponse).TransactionStates {
		if d.ErrorCode == kerr.TransactionalIDAuthorizationFailed.Code {
			return hiddenIDsFailure()
		}
	}
	return nil
}

// findHangingTransactions asks the coordinators which of the candidates hang.
func (a *admin) findHangingTransactions(ctx context.Context, candidates []hanging.Transaction) ([]hanging.Found, error) {
	if len(candidates) == 0 {
		return nil, nil
	}
	set := kadm.TopicsSet{}
	for _, t := range candidates {
		set.Add(t.Topic, t.Partition)
	}
	c := hanging.Cluster{
		Open:    func(ctx context.Context) ([]hanging.Transaction, error) { return a.openTransactions(ctx, set) },
		Request: a.AsClient().RequestBroker,
	}
	m, err := a.Metadata(ctx, metadata.TransactionStateTopic)
	if err != nil {
		return nil, session.WrapFailure(err, cannotCheckTransactions)
	}
	states := m.Topics[metadata.TransactionStateTopic]
	if states.Err != nil && !errors.Is(states.Err, kerr.UnknownTopicOrPartition) { // without the topic there is no coordinator
		return nil, session.WrapFailure(states.Err, cannotCheckTransactions)
	}
	for _, p := range states.Partitions.Sorted() {
		c.Coordinators = append(c.Coordinators, p.Leader)
	}
	found, err := hanging.Find(ctx, c, candidates)
	if errors.Is(err, protocol.ErrTransactionalIDAuthorizationFailed) {
		return nil, hiddenIDsFailure()
	} else if err != nil {
		return nil, session.WrapFailure(err, cannotCheckTransactions)
	}
	return found, nil
}

// endHangingTransaction writes the marker of a hanging transaction. A marker ends whatever its producer has open in the partition, and
// Kafka has no conditional marker. So the transaction is checked once more just before.
func (a *admin) endHangingTransaction(ctx context.Context, t hanging.Transaction, commit bool) error {
	end := ops.TransactionEnd{Topic: t.Topic, Partition: t.Partition, ProducerID: t.ProducerID, ProducerEpoch: t.ProducerEpoch,
		CoordinatorEpoch: t.CoordinatorEpoch, Commit: commit}
	still, err := a.findHangingTransactions(ctx, []hanging.Transaction{t})
	if err != nil {
		return err
	}
	if len(still) == 0 {
		return &session.Failure{What: end.Op(), Why: "it has changed since it was found", Advice: "Run the command again."}
	}
	return a.EndTransaction(ctx, end)
}
