package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

func clusterCommand() *command {
	return &command{name: "cluster", summary: "plan, show and operate a cluster: brokers, replicas, log directories, APIs, producers", sub: []*command{
		clusterPlanCommand(), clusterStatusCommand(), clusterQuorumCommand(), clusterCanRestartCommand(), clusterLatencyCommand(),
		clusterReassignCommand(), clusterDrainCommand(), clusterRemoveCommand(), clusterBalanceCommand(),
		clusterElectCommand(), clusterFeaturesCommand(), clusterMoveLogsCommand(), clusterRecoverCommand(),
		clusterCloseCommand(),
		clusterInfoCommand(), clusterBrokersCommand(), clusterLogDirsCommand(), clusterAPIVersionsCommand(), clusterProducersCommand(), clusterHangingCommand(),
	}}
}

// featureRange is a cluster feature, with its finalized level and the range of levels that a broker supports.
type featureRange struct {
	Name      string `json:"name"`
	Level     int16  `json:"level"`
	Supported string `json:"supported"`

	max int16 // the highest level of Supported; see also commonFeatures
}

func clusterInfoCommand() *command {
	return &command{
		name: "info", summary: "Show the cluster's id, controller, size and features",
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			m, err := a.Cluster().NewestTopics(ctx)
			if err != nil {
				return err
			}
			features, err := a.features(ctx)
			if err != nil {
				return err
			}
			info := struct {
				ClusterID       string         `json:"clusterId"`
				Controller      int32          `json:"controller"`
				Brokers         int            `json:"brokers"`
				Topics          int            `json:"topics"`
				Partitions      int            `json:"partitions"`
				Leaderless      int            `json:"leaderless"`
				UnderReplicated int            `json:"underReplicated"`
				Features        []featureRange `json:"features"`
			}{ClusterID: *cmp.Or(m.ClusterID, new("")), Controller: m.ControllerID, Brokers: len(m.Brokers), Topics: len(m.Topics), Features: features}
			for _, t := range m.Topics {
				for _, p := range t.Partitions {
					info.Partitions++
					if p.Leader < 0 {
						info.Leaderless++
					}
					if len(p.ISR) < len(p.Replicas) {
						info.UnderReplicated++
					}
				}
			}
			return a.show(info, func(w io.Writer) {
				fmt.Fprintf(w, "cluster %s  controller %d\n", session.EscapeControls(info.ClusterID), info.Controller)
				fmt.Fprintf(w, "%s  %s  %s: %d without a leader, %d under-replicated\n",
					ops.FormatCount(info.Brokers, "broker"), ops.FormatCount(info.Topics, "topic"),
					ops.FormatCount(info.Partitions, "partition"), info.Leaderless, info.UnderReplicated)
				featureTable(features).writeOr(w)
			})
		},
	}
}

// features asks one broker for the features of the cluster.
func (a *admin) features(ctx context.Context) ([]featureRange, error) {
	resp, err := ops.APIVersionsRequest().RequestWith(ctx, a.AsClient())
	if err != nil {
		return nil, session.WrapFailure(err, "cannot read API versions")
	}
	return commonFeatures(resp), nil
}

func clusterBrokersCommand() *command {
	return &command{
		name: "brokers", summary: "List brokers, with the number of their partitions",
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			type row struct {
				ID         int32  `json:"id"`
				Host       string `json:"host"`
				Port       int32  `json:"port"`
				Rack       string `json:"rack,omitempty"`
				Controller bool   `json:"controller"`
				Leads      int    `json:"leads"`
				Replicas   int    `json:"replicas"`
				InSync     int    `json:"inSync"`
			}
			m, err := a.Cluster().NewestTopics(ctx)
			if err != nil {
				return err
			}
			leads, replicas, inSync := map[int32]int{}, map[int32]int{}, map[int32]int{}
			for _, t := range m.Topics {
				for _, p := range t.Partitions {
					leads[p.Leader]++
					for _, b := range p.Replicas {
						replicas[b]++
					}
					for _, b := range p.ISR {
						inSync[b]++
					}
				}
			}
			slices.SortFunc(m.Brokers, func(a, b kmsg.MetadataResponseBroker) int { return int(a.NodeID) - int(b.NodeID) })
			rows := []row{}
			t := newTable(">ID", "HOST", ">PORT", "RACK", "CONTROLLER", ">LEADS", ">REPLICAS", ">IN SYNC")
			for _, b := range m.Brokers {
				r := row{ID: b.NodeID, Host: b.Host, Port: b.Port, Rack: *cmp.Or(b.Rack, new("")), Controller: b.NodeID == m.ControllerID,
					Leads: leads[b.NodeID], Replicas: replicas[b.NodeID], InSync: inSync[b.NodeID]}
				rows = append(rows, r)
				t.addRow(formatNumber(r.ID), r.Host, formatNumber(r.Port), session.TextOrDash(r.Rack),
					session.TextOrDash(textIf(r.Controller, "yes")), formatNumber(r.Leads), formatNumber(r.Replicas), formatNumber(r.InSync))
			}
			return a.show(rows, t.writeTo)
		},
	}
}

func clusterLogDirsCommand() *command {
	var topics []string
	var partitions bool
	broker := int32(-1)
	return &command{
		name: "log-dirs", summary: "Show log directories, their free space, and the largest topics",
		flags: func(f *cmdline.FlagSet) {
			f.Int32(&broker, "broker", 0, "ID", "only this broker")
			f.Strings(&topics, "topic", 't', "TOPIC", "only this topic; may be repeated")
			f.SetCompletion("topic")
			f.Bool(&partitions, "partitions", 0, "list the partitions, largest first, in place of the topics")
		},
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			type replica struct {
				Topic     string `json:"topic"`
				Partition int32  `json:"partition"`
				SizeBytes int64  `json:"sizeBytes"`
				OffsetLag int64  `json:"offsetLag"`
				Future    bool   `json:"future"`
			}
			type dir struct {
				Broker      int32     `json:"broker"`
				Dir         string    `json:"dir"`
				SizeBytes   int64     `json:"sizeBytes"`
				TotalBytes  int64     `json:"totalBytes"`
				UsableBytes int64     `json:"usableBytes"`
				Error       string    `json:"error,omitempty"`
				Replicas    []replica `json:"replicas"`
			}
			var set kadm.TopicsSet
			if len(topics) > 0 {
				var err error
				if set, err = planning.PartitionsOf(ctx, a.Admin, topics); err != nil {
					return err
				}
			}
			described := kadm.DescribedAllLogDirs{}
			var err error
			if broker >= 0 {
				described[broker], err = a.DescribeBrokerLogDirs(ctx, broker, set)
			} else {
				described, err = a.DescribeAllLogDirs(ctx, set)
			}
			if err != nil {
				return session.WrapFailure(err, "cannot read log directories")
			}
			dirs := []dir{}
			described.Each(func(d kadm.DescribedLogDir) {
				out := dir{Broker: d.Broker, Dir: d.Dir, SizeBytes: d.Size(), TotalBytes: d.TotalBytes, UsableBytes: d.UsableBytes, Error: "", Replicas: []replica{}}
				if d.Err != nil {
					out.Error = d.Err.Error()
				}
				for _, p := range d.Topics.Sorted() {
					out.Replicas = append(out.Replicas, replica{Topic: p.Topic, Partition: p.Partition, SizeBytes: p.Size, OffsetLag: p.OffsetLag, Future: p.IsFuture})
				}
				dirs = append(dirs, out)
			})
			slices.SortFunc(dirs, func(a, b dir) int { return cmp.Or(cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Dir, b.Dir)) })
			t := newTable(">BROKER", "DIRECTORY", ">REPLICAS", ">SIZE", ">FREE", ">OF", "STATE")
			for _, d := range dirs {
				t.addRow(formatNumber(d.Broker), d.Dir, formatNumber(len(d.Replicas)), formatSize(d.SizeBytes), formatSize(d.UsableBytes), formatSize(d.TotalBytes),
					cmp.Or(d.Error, "ok"))
			}
			each := topicSizesTable(described)
			if partitions {
				each = newTable(">BROKER", "DIRECTORY", "TOPIC", ">PARTITION", ">SIZE", ">LAG", "")
				for _, d := range dirs {
					for _, r := range slices.SortedStableFunc(slices.Values(d.Replicas), func(a, b replica) int { return cmp.Compare(b.SizeBytes, a.SizeBytes) }) {
						each.addRow(formatNumber(d.Broker), d.Dir, r.Topic, formatNumber(r.Partition), formatSize(r.SizeBytes), formatNumber(r.OffsetLag),
							textIf(r.Future, "moving here"))
					}
				}
			}
			return a.show(dirs, asSections([]*table{t, each}, (*table).writeTo))
		},
	}
}

// topicSizesTable sums the replicas of each topic. The largest topic comes first.
func topicSizesTable(dirs kadm.DescribedAllLogDirs) *table {
	sizes, replicas := map[string]int64{}, map[string]int{}
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			sizes[p.Topic] += p.Size
			replicas[p.Topic]++
		})
	})
	t := newTable("TOPIC", ">REPLICAS", ">SIZE")
	for _, name := range slices.SortedFunc(maps.Keys(sizes), func(a, b string) int { return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a, b)) }) {
		t.addRow(name, formatNumber(replicas[name]), formatSize(sizes[name]))
	}
	return t
}

func clusterAPIVersionsCommand() *command {
	broker := int32(-1)
	return &command{
		name: "api-versions", summary: "Show the APIs of a broker and their versions",
		flags: func(f *cmdline.FlagSet) {
			f.Int32(&broker, "broker", 0, "ID", "id of the broker to query (default: any)")
		},
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			var to kmsg.Requestor = a.Raw
			if broker >= 0 {
				to = a.Raw.Broker(int(broker))
			}
			resp, err := ops.APIVersionsRequest().RequestWith(ctx, to)
			if err != nil {
				return session.WrapFailure(err, "cannot read API versions")
			}
			type row struct {
				Key  int16  `json:"key"`
				Name string `json:"name"`
				Min  int16  `json:"min"`
				Max  int16  `json:"max"`
			}
			rows := []row{}
			t := newTable(">KEY", "API", ">MIN", ">MAX")
			for _, k := range resp.ApiKeys {
				r := row{Key: k.ApiKey, Name: kmsg.NameForKey(k.ApiKey), Min: k.MinVersion, Max: k.MaxVersion}
				if k.ApiKey == protocol.KeyAdmin {
					r.Name = protocol.APIName(k.ApiKey)
				}
				rows = append(rows, r)
				t.addRow(formatNumber(r.Key), r.Name, formatNumber(r.Min), formatNumber(r.Max))
			}
			return a.show(rows, t.writeTo)
		},
	}
}

func clusterProducersCommand() *command {
	return &command{
		name: "producers", args: "TOPIC[:0,3]...", minArgs: 1, maxArgs: -1, summary: "Show recent idempotent and transactional producers of topics",
		complete: []string{"topic"},
		runConnected: func(ctx context.Context, a *admin, args []string) error {
			set, err := planning.PartitionsOf(ctx, a.Admin, args)
			if err != nil {
				return err
			}
			producers, errs := a.activeProducers(ctx, set)
			type row struct {
				Topic            string `json:"topic"`
				Partition        int32  `json:"partition"`
				ProducerID       int64  `json:"producerId"`
				ProducerEpoch    int16  `json:"producerEpoch"`
				LastSequence     int32  `json:"lastSequence"`
				LastTimestamp    int64  `json:"lastTimestamp"`
				CoordinatorEpoch int32  `json:"coordinatorEpoch"`
				TxnStartOffset   int64  `json:"txnStartOffset"` // -1 if no transaction is open
			}
			rows := []row{}
			t := newTable("TOPIC", ">PARTITION", ">PRODUCER ID", ">EPOCH", ">LAST SEQUENCE", "LAST WRITE", ">OPEN TXN FROM")
			for _, d := range producers {
				r := row{Topic: d.Topic, Partition: d.Partition, ProducerID: d.ProducerID, ProducerEpoch: d.ProducerEpoch,
					LastSequence: d.LastSequence, LastTimestamp: d.LastTimestamp, CoordinatorEpoch: d.CoordinatorEpoch, TxnStartOffset: d.CurrentTxnStartOffset}
				rows = append(rows, r)
				t.addRow(r.Topic, formatNumber(r.Partition), formatNumber(r.ProducerID), formatNumber(r.ProducerEpoch),
					formatNumber(r.LastSequence), formatTimestamp(r.LastTimestamp), session.OrDash(r.TxnStartOffset))
			}
			return a.showPartial(rows, t.writeTo, len(rows), errors.Join(errs...))
		},
	}
}

// activeProducers returns the recent producers of partitions, sorted, and an error for each partition that has not reported them.
func (a *admin) activeProducers(ctx context.Context, set kadm.TopicsSet) (producers []kadm.DescribedProducer, errs []error) {
	described, err := a.DescribeProducers(ctx, set)
	if err != nil {
		return nil, []error{session.WrapFailure(err, "cannot describe producers")}
	}
	for _, p := range described.SortedPartitions() {
		if p.Err != nil {
			errs = append(errs, session.WrapFailure(p.Err, "cannot describe producers of %s-%d", p.Topic, p.Partition))
		}
		producers = append(producers, p.ActiveProducers.Sorted()...)
	}
	return producers, errs
}
