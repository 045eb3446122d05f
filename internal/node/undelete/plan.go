package undelete

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// keptReplica is the log that one broker has of a partition.
type keptReplica struct {
	broker int32
	adminapi.KeptLog
}

// planTopic says what each partition gets back. reports has the kept logs of each broker that has responded.
func planTopic(d *metadata.DeletedTopic, reports map[int32][]adminapi.KeptLog) adminapi.UndeletePlan {
	kept := map[int32][]keptReplica{}
	for broker, logs := range reports {
		for _, l := range logs {
			kept[l.Partition] = append(kept[l.Partition], keptReplica{broker: broker, KeptLog: l})
		}
	}
	remote := map[int32]*metadata.RemoteLog{}
	for _, l := range d.RemoteLogs {
		remote[l.Partition] = l
	}
	plan := adminapi.UndeletePlan{AbsentBrokers: []int32{}}
	for n, p := range d.Topic.Partitions {
		partition := planPartition(p, kept[int32(n)], remote[int32(n)])
		partition.Partition = int32(n)
		plan.Partitions = append(plan.Partitions, partition)
		for _, broker := range p.Replicas {
			if _, hasResponded := reports[broker]; !hasResponded && !slices.Contains(plan.AbsentBrokers, broker) {
				plan.AbsentBrokers = append(plan.AbsentBrokers, broker)
			}
		}
	}
	slices.Sort(plan.AbsentBrokers)
	return plan
}

// planPartition chooses the replicas whose logs a partition continues. remote is nil unless the partition has a remote log.
//
// A replica that was in sync or eligible at the deletion has all committed records, so it comes before any other. Among those,
// the log that goes furthest wins, because one may have lost its end in a power cut. Only logs with that same end are in sync.
// If all of them may have, the partition is complete only if none of those replicas is missing.
func planPartition(p *metadata.Partition, kept []keptReplica, remote *metadata.RemoteLog) adminapi.UndeletedPartition {
	hadAll := func(r keptReplica) bool {
		return p.InISR(r.broker) || (p.Eligible != nil && slices.Contains(p.Eligible.Leaders, r.broker))
	}
	plan := adminapi.UndeletedPartition{Brokers: []int32{}}
	kept = slices.DeleteFunc(slices.Clone(kept), func(r keptReplica) bool { return !p.HasReplica(r.broker) })
	plan.IsComplete = slices.ContainsFunc(kept, hadAll)
	if plan.IsComplete {
		kept = slices.DeleteFunc(kept, func(r keptReplica) bool { return !hadAll(r) })
		hasEachReported := !slices.ContainsFunc(p.Replicas, func(id int32) bool {
			return hadAll(keptReplica{broker: id}) && !slices.ContainsFunc(kept, func(r keptReplica) bool { return r.broker == id })
		})
		plan.IsComplete = hasEachReported || slices.ContainsFunc(kept, func(r keptReplica) bool { return !r.MayBeShort })
	}
	// A log whose records have all expired has no last epoch, and its offset alone counts.
	hasEpochs := !slices.ContainsFunc(kept, func(r keptReplica) bool { return r.LastEpoch < 0 && r.To > 0 })
	compareEnds := func(a, b keptReplica) int {
		if hasEpochs && a.LastEpoch != b.LastEpoch {
			return cmp.Compare(a.LastEpoch, b.LastEpoch)
		}
		return cmp.Compare(a.To, b.To)
	}
	if len(kept) > 0 {
		best := slices.MaxFunc(kept, compareEnds)
		plan.OffsetRange = best.OffsetRange
		for _, r := range kept {
			if compareEnds(r, best) == 0 {
				plan.Brokers = append(plan.Brokers, r.broker)
				plan.From = max(plan.From, r.From) // any of them may lead
			}
		}
		slices.Sort(plan.Brokers)
	}
	if remote == nil {
		return plan
	}
	if plan.To < remote.NextOffset() { // the leader begins again after the remote log
		plan.From, plan.To = remote.NextOffset(), remote.NextOffset()
	}
	plan.Remote = max(0, min(plan.From, remote.EndOffset())-remote.StartOffset)
	plan.From = remote.StartOffset
	return plan
}

// unlimitedRetention returns the settings with which a tiered topic keeps records from a time on, and so many bytes in a
// partition. It lifts only a limit that would drop them. The local retention stays as it is, although it follows the other by
// default.
func unlimitedRetention(cfg *log.Config, oldest time.Time, size int64, now time.Time) map[string]string {
	settings := map[string]string{}
	if !cfg.Delete {
		return settings
	}
	if cfg.RetentionAge >= 0 && cfg.RetentionAge != log.Forever && now.Sub(oldest) >= cfg.RetentionAge {
		settings["retention.ms"] = "-1"
		settings["local.retention.ms"] = strconv.FormatInt(max(1, cfg.LocalRetentionAge.Milliseconds()), 10)
	}
	if cfg.RetentionSize >= 0 && size >= cfg.RetentionSize {
		settings["retention.bytes"] = "-1"
		settings["local.retention.bytes"] = strconv.FormatInt(max(1, cfg.LocalRetentionSize), 10)
	}
	return settings
}

// keptFilesVerdict says what becomes of a kept log.
type keptFilesVerdict int

const (
	keepFiles    keptFilesVerdict = iota
	filesExpired                  // they go, unless an undelete holds them
	filesUnneeded
)

// judgeKeptFiles decides on a broker's kept log of a partition. isInService says that the broker has another log of it.
func judgeKeptFiles(image *metadata.Image, id metadata.PartitionID, broker int32, isInService bool, now time.Time) keptFilesVerdict {
	if d := image.DeletedTopic(id.TopicID); d != nil {
		if now.UnixMilli() >= d.LocalExpiryMs {
			return filesExpired
		}
		return keepFiles
	}
	// The image is older than the deletion, or the log is about to be undeleted.
	if p := image.TopicByID(id.TopicID).Partition(id.Partition); p != nil && p.HasReplica(broker) && !isInService {
		return keepFiles
	}
	return filesUnneeded
}
