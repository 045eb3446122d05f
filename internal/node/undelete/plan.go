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

// selectCandidates returns the logs among which the furthest one wins, and whether that has all committed records.
//
// A replica that was in sync or eligible at the deletion has them all, so it comes before any other. But it may have lost its end in a
// power cut that the controller did not know of yet. If that is true of each, the controller would have chosen among them and the last
// known replicas, and among others that end in the same leader epoch. So does this function, and none of the former may be missing.
func selectCandidates(p *metadata.Partition, kept []keptReplica) (_ []keptReplica, isComplete bool) {
	among := func(brokers []int32) []keptReplica {
		return slices.DeleteFunc(slices.Clone(kept), func(r keptReplica) bool { return !slices.Contains(brokers, r.broker) })
	}
	eligible := cmp.Or(p.Eligible, new(metadata.EligibleReplicas))
	hadAll := among(slices.Concat(p.ISR, eligible.Leaders))
	if len(hadAll) == 0 {
		return among(p.Replicas), false
	}
	if slices.ContainsFunc(hadAll, func(r keptReplica) bool { return !r.MayBeShort }) {
		return hadAll, true
	}
	needed := slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.ISR, eligible.Leaders, eligible.LastKnown))))
	known := among(needed)
	isOfOtherEpoch := func(r keptReplica) bool {
		return !slices.ContainsFunc(known, func(k keptReplica) bool { return k.LastEpoch == r.LastEpoch })
	}
	return slices.DeleteFunc(among(p.Replicas), isOfOtherEpoch), len(known) == len(needed)
}

// planPartition chooses the replicas whose logs a partition continues: the candidates with the furthest end. remote is nil unless
// the partition has a remote log.
func planPartition(p *metadata.Partition, kept []keptReplica, remote *metadata.RemoteLog) adminapi.UndeletedPartition {
	plan := adminapi.UndeletedPartition{Brokers: []int32{}}
	kept, plan.IsComplete = selectCandidates(p, kept)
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
