package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func topicDescribeCommand() *command {
	var underReplicated, unavailable bool
	return &command{
		name: "describe", args: "[TOPIC...]", maxArgs: -1, summary: "Show partitions, leaders, replicas, sizes, settings, rates and clients of topics",
		complete: []string{"topic"},
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&underReplicated, "under-replicated", 0, "only partitions that have out-of-sync replicas")
			f.Bool(&unavailable, "unavailable", 0, "only partitions without a leader")
		},
		runConnected: func(ctx context.Context, a *admin, names []string) error {
			all, err := a.DescribeTopics(ctx, names)
			if err != nil {
				return err
			}
			if underReplicated || unavailable {
				all = filterPartitions(all, func(p *ops.PartitionDescription) bool {
					return (underReplicated && len(p.ISR) < len(p.Replicas)) || (unavailable && p.Leader < 0)
				})
			}
			a.AddTraffic(ctx, all)
			return a.show(all, asSections(all, writeTopicDescription))
		},
	}
}

func filterPartitions(all []ops.TopicDescription, keep func(*ops.PartitionDescription) bool) []ops.TopicDescription {
	for i := range all {
		all[i].Partitions = slices.DeleteFunc(all[i].Partitions, func(p ops.PartitionDescription) bool { return !keep(&p) })
	}
	return slices.DeleteFunc(all, func(t ops.TopicDescription) bool { return len(t.Partitions) == 0 })
}

func writeTopicDescription(t ops.TopicDescription, w io.Writer) {
	printLine(w, "topic %s%s  %s  %s%s%s", t.Name, textIf(t.ID != "", "  id "+t.ID), ops.FormatCount(len(t.Partitions), "partition"),
		ops.FormatCount(t.ReplicationFactor, "replica"), textIf(t.SizeBytes >= 0, "  "+formatSize(t.SizeBytes)), textIf(t.Internal, "  internal"))
	if t.Mirror != "" {
		fmt.Fprintf(w, "  a mirror that takes no writes, in the state %s: see `barnabas mirror describe`\n", session.EscapeControls(string(t.Mirror)))
	}
	if r := t.Remote; r != nil {
		fmt.Fprintf(w, "  %s in the object store (other sizes are local); newest checkpoint: %s\n",
			formatSize(r.SizeBytes), ops.FormatMetadataSnapshotAge(r.MetadataSnapshotMs))
	}
	for _, key := range slices.Sorted(maps.Keys(t.Configs)) {
		fmt.Fprintf(w, "  %s=%s\n", key, ops.WithReadableUnit(key, session.EscapeControls(t.Configs[key])))
	}
	rows := newTable(">PARTITION", ">LEADER", ">EPOCH", "REPLICAS", "IN SYNC", "OFFLINE", ">SIZE", ">NEW/S", ">IN/S", ">OUT/S")
	for _, p := range t.Partitions {
		leader := formatNumber(p.Leader)
		if p.Leader < 0 {
			leader = "none"
		}
		records, in, out := "-", "-", "-"
		if r := p.Rates; r != nil {
			records, in, out = rateText(r.RecordsIn), byteRateText(r.BytesIn), byteRateText(r.BytesOut)
		}
		rows.addRow(formatNumber(p.Partition), leader, session.OrDash(int64(p.LeaderEpoch)), formatNumbers(p.Replicas),
			formatNumbers(p.ISR), formatNumbers(p.Offline), formatSize(p.SizeBytes), records, in, out)
	}
	rows.writeTo(w)
	writeTopicClients(w, t.Clients)
}
