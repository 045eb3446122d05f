package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

func remoteCommand() *command {
	return &command{name: "remote", summary: "manage the object store of tiered storage", sub: []*command{
		remoteStatusCommand(), remoteTakeOverCommand(), remoteLeaveCommand(), remoteAcceptLossCommand(),
	}}
}

// remoteStatus is the result of `remote status`.
type remoteStatus struct {
	adminapi.RemoteStoreStatus
	Losses []adminapi.RemoteLoss `json:"losses"`
	// Failures has a line for each broker whose uploads, reads or deletions have been failing for a minute.
	Failures []string `json:"failures,omitempty"`
	// Silent has the brokers that have not sent their failures.
	Silent []int32 `json:"silent,omitempty"`
}

// readFailures asks all brokers, because each works only on the partitions that it leads.
func (s *remoteStatus) readFailures(ctx context.Context, a *admin) error {
	nodes, err := a.Nodes(ctx)
	if err != nil {
		return err
	}
	lists, _, err := a.Cluster().Incidents(ctx, nodes.Brokers)
	if err != nil {
		return session.WrapFailure(err, "cannot ask the brokers for their failures")
	}
	for _, b := range nodes.Brokers {
		if _, hasResponded := lists[b.ID]; !hasResponded {
			s.Silent = append(s.Silent, b.ID)
		}
	}
	slices.Sort(s.Silent)
	for _, i := range incident.Merge(lists) {
		if i.Kind == incident.KindRemote && i.Broker != nil {
			s.Failures = append(s.Failures, fmt.Sprintf("broker %d: %s", *i.Broker, i.Text()))
		}
	}
	return nil
}

func remoteStatusCommand() *command {
	return &command{
		name: "status", summary: "show who owns the object store, and which records it has lost",
		detail: `
One broker asks its store, and all report their failures. The command fails if the cluster should write to the store and
cannot, or if consumers stop before lost records. It needs DescribeConfigs on the cluster.`,
		runConnected: func(ctx context.Context, a *admin, _ []string) (err error) {
			var s remoteStatus
			if s.RemoteStoreStatus, err = a.RemoteStatus(ctx); err != nil {
				return err
			}
			if s.Losses, err = a.RemoteLosses(ctx); err != nil {
				return err
			}
			if err := s.readFailures(ctx, a); err != nil {
				return err
			}
			if err := a.show(s, s.writeTo); err != nil {
				return err
			}
			return s.failure()
		},
	}
}

func (s remoteStatus) writeTo(w io.Writer) {
	writeStoreStatus(w, s.RemoteStoreStatus)
	printEach(w, "", s.Failures)
	if len(s.Silent) > 0 {
		fmt.Fprintf(w, "%s did not respond, so failures there are not known\n", incident.NameBrokers(s.Silent))
	}
	if len(s.Losses) == 0 {
		return
	}
	fmt.Fprintln(w, "\nlost records:")
	writeLosses(w, s.Losses)
}

func (s remoteStatus) failure() error {
	if !slices.Contains([]string{"owned", "read-only", "left"}, s.State) {
		return &session.Failure{What: "the cluster does not write to the object store", Why: "its state is " + s.State}
	}
	if len(s.Losses) > 0 {
		return &session.Failure{What: "consumers stop before lost records",
			Advice: "Put the objects back, or run `barnabas remote accept-loss`."}
	}
	if len(s.Failures) > 0 {
		return &session.Failure{What: "the work with the object store fails",
			Advice: "Run `barnabas doctor` with that broker's server.properties on its machine."}
	}
	return nil
}

func writeStoreStatus(w io.Writer, s adminapi.RemoteStoreStatus) {
	fmt.Fprintf(w, "state: %s (%s)\ngeneration: %d\n", s.State, s.Text, s.Generation)
	fmt.Fprintf(w, "checkpoint: %s\n", ops.FormatMetadataSnapshotAge(s.CheckpointMs))
	if s.OtherCheckpointMs != 0 {
		fmt.Fprintf(w, "checkpoint of another cluster: %s\n", ops.FormatMetadataSnapshotAge(s.OtherCheckpointMs))
	}
	fmt.Fprintf(w, "tiered topics: %s\nbackups of compacted topics: %s\n", ops.FormatSize(s.TieredBytes), ops.FormatSize(s.BackupBytes))
}

func writeLosses(w io.Writer, losses []adminapi.RemoteLoss) {
	t := newTable("TOPIC", ">PARTITION", ">FIRST OFFSET", ">LAST OFFSET")
	for _, l := range losses {
		t.addRow(l.Topic, formatNumber(l.Partition), formatNumber(l.From), formatNumber(l.To-1))
	}
	t.writeTo(w)
}

// storeChange is the result of `remote take-over` and `remote leave`.
type storeChange struct {
	Before   adminapi.RemoteStoreStatus `json:"before"`
	Executed bool                       `json:"executed"`
}

// changeStore runs a command that changes the ownership. explain says what it does to a store in the state before.
func (a *admin) changeStore(ctx context.Context, change func() error, explain func(adminapi.RemoteStoreStatus) string) error {
	before, err := a.RemoteStatus(ctx)
	if err != nil {
		return err
	}
	if err := change(); err != nil {
		return err
	}
	return a.showChange(storeChange{before, a.execute}, func(w io.Writer) {
		if !a.execute {
			writeStoreStatus(w, before)
			fmt.Fprintln(w)
		}
		fmt.Fprintln(w, explain(before))
	}, true)
}

func remoteTakeOverCommand() *command {
	var request adminapi.RemoteTakeOver
	return &command{
		name: "take-over", previews: true, summary: "make this cluster the owner of its brokers' object store",
		detail: `
Run it after 'barnabas cluster recover', to end a dispute between two clusters from the same disks, or to begin with
another store when the old one is lost. All brokers must have the same store. Never run it in a drill. It needs Alter,
AlterConfigs and DescribeConfigs on the cluster.`,
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&request.Force, "force", 0, "take the store although another cluster has just written a checkpoint")
			f.Bool(&request.LeaveOutNewer, "leave-out-newer", 0, "take the store although it has newer records that this cluster lacks")
		},
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			request.ValidateOnly = !a.execute
			return a.changeStore(ctx, func() error { return a.TakeOverRemoteStore(ctx, request) }, explainTakeOver)
		},
	}
}

func explainTakeOver(before adminapi.RemoteStoreStatus) string {
	switch {
	case before.State == "owned":
		return "This cluster owns the store already."
	case before.IsEmpty:
		return "This cluster takes the empty store, and uploads again what its disks have. Of its " + ops.FormatSize(before.TieredBytes) +
			" of tiered records, those that are only in the old store count as lost until you copy their objects."
	}
	text := "This cluster takes the store. Any other cluster stops uploading, and may lose the objects that this one no longer needs."
	if before.OtherCheckpointMs > before.CheckpointMs {
		after := time.UnixMilli(before.OtherCheckpointMs).Add(time.Second).UTC().Format(time.RFC3339)
		text += "\nThe store has a NEWER checkpoint. This cluster does not get the topics that it does not know, nor the\n" +
			"records after the ends of its logs, and uses their offsets again. To get those instead of this cluster,\n" +
			"run " + suggest.Command("barnabas cluster restore --before %s", after).String() + " on empty disks."
	}
	return text
}

func remoteLeaveCommand() *command {
	return &command{
		name: "leave", previews: true, summary: "end the cluster's use of its object store",
		detail: `
No topic may be tiered. The store need not respond, and nothing in it is deleted. Afterwards, remove
barnabas.remote.storage.url from the nodes, or set it to an empty store, which the cluster then claims. It needs Alter,
AlterConfigs and DescribeConfigs on the cluster.`,
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			leave := func() error { return a.LeaveRemoteStore(ctx, adminapi.RemoteLeave{ValidateOnly: !a.execute}) }
			return a.changeStore(ctx, leave, func(adminapi.RemoteStoreStatus) string {
				return "This cluster leaves the store, and writes no more checkpoints and backups. The objects stay until you delete them."
			})
		},
	}
}

// acceptedLosses is the result of `remote accept-loss`.
type acceptedLosses struct {
	Losses   []ops.Dropped `json:"losses"`
	Executed bool          `json:"executed"`
}

func remoteAcceptLossCommand() *command {
	return &command{
		name: "accept-loss", args: "TOPIC...", minArgs: 1, maxArgs: -1, summary: "let consumers skip records that the object store has lost",
		detail: `
This cannot be undone: objects that come back later are deleted. It needs Alter and DescribeConfigs on the cluster, and
Delete and DescribeConfigs on the topics.`,
		previews: true,
		runConnected: func(ctx context.Context, a *admin, topics []string) error {
			all, err := a.RemoteLosses(ctx)
			if err != nil {
				return err
			}
			losses := slices.DeleteFunc(all, func(l adminapi.RemoteLoss) bool { return !slices.Contains(topics, l.Topic) })
			if err := checkTopicsWithoutLosses(ctx, a, topics, losses); err != nil {
				return err
			}
			r := acceptedLosses{Losses: describeLosses(ctx, a, losses), Executed: a.execute}
			if r.Executed {
				if err := a.AcceptRemoteLosses(ctx, losses); err != nil {
					return err
				}
			}
			return a.showChange(r, r.writeTo, len(r.Losses) > 0)
		},
	}
}

// describeLosses adds what the leaders know about lost records. The offsets are known without them.
func describeLosses(ctx context.Context, a *admin, losses []adminapi.RemoteLoss) []ops.Dropped {
	dropped := []ops.Dropped{}
	if len(losses) == 0 {
		return dropped
	}
	var partitions []protocol.TopicPartition
	for _, l := range losses {
		partitions = append(partitions, protocol.TopicPartition{Topic: l.Topic, Partition: l.Partition})
	}
	ctx, cancel := context.WithTimeout(ctx, min(a.Timeout/2, ops.BrokerTimeout)) // a lookup among lost records may wait
	defer cancel()
	logs, _ := ops.ReadLogFacts(ctx, a.AsClient(), slices.Compact(partitions))
	for _, l := range losses {
		dropped = append(dropped, logFacts(logs).describe(l.Topic, l.Partition, l.OffsetRange))
	}
	return dropped
}

// checkTopicsWithoutLosses fails if one of them does not exist, so that a misspelled name does not look like success.
func checkTopicsWithoutLosses(ctx context.Context, a *admin, topics []string, losses []adminapi.RemoteLoss) error {
	others := slices.DeleteFunc(slices.Clone(topics), func(topic string) bool {
		return slices.ContainsFunc(losses, func(l adminapi.RemoteLoss) bool { return l.Topic == topic })
	})
	if len(others) == 0 {
		return nil
	}
	_, err := a.TopicMetadata(ctx, others...)
	return err
}

func (r acceptedLosses) writeTo(w io.Writer) {
	switch {
	case len(r.Losses) == 0:
		fmt.Fprintln(w, "no records of these topics are known to be lost")
	case r.Executed:
		WriteDropped(w, "consumers now pass over", r.Losses)
	default:
		WriteDropped(w, "consumers would pass over", r.Losses)
	}
}
