package group

import (
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// WriteMetrics writes the metrics of all groups that this broker coordinates.
func (c *Coordinator) WriteMetrics(w *exposition.Writer) {
	s := c.Stats()
	const manager, prefix = "kafka_coordinator_group_groupmetadatamanager_", "kafka_server_group_coordinator_metrics_"
	w.Gauge(manager+"numgroups", "Groups coordinated here.", int64(s.Groups))
	w.Gauge(manager+"numgroupsempty", "Groups without members.", int64(s.GroupsEmpty))
	w.Gauge(manager+"numgroupspreparingrebalance", "Groups that wait for their members to join.", int64(s.GroupsPreparing))
	w.Gauge(manager+"numgroupscompletingrebalance", "Groups that wait for their leader's assignment.", int64(s.GroupsCompleting))
	w.Gauge(manager+"numgroupsstable", "Groups whose members have their assignments.", int64(s.GroupsStable))
	w.Gauge(manager+"numoffsets", "Committed offsets kept.", int64(s.Offsets))
	w.Gauge(prefix+"group_count",
		"Groups coordinated here, by protocol. Kafka 4.4 replaces the metrics of GroupMetadataManager with this one and the next two.")
	w.Int(int64(s.Classic.Total()), "protocol", "classic")
	w.Int(int64(s.ConsumerGroups), "protocol", "consumer")
	w.Int(int64(s.ShareGroups), "protocol", "share")
	w.Int(int64(s.StreamsGroups), "protocol", "streams")
	w.Gauge(prefix+"classic_group_count", "Classic groups coordinated here, by state.")
	w.Int(int64(s.Classic.Empty), "state", "Empty")
	w.Int(int64(s.Classic.Preparing), "state", "PreparingRebalance")
	w.Int(int64(s.Classic.Completing), "state", "CompletingRebalance")
	w.Int(int64(s.Classic.Stable), "state", "Stable")
	w.Gauge(prefix+"offset_count", "Committed offsets kept.", int64(s.Offsets))
	w.Counter(prefix+"offset_commit_count", "Offsets committed.", s.OffsetCommits)
	w.Counter(prefix+"offset_expiration_count", "Committed offsets that expired.", s.OffsetExpirations)
	w.Counter(prefix+"offset_deletion_count", "Offsets deleted by OffsetDelete.", s.OffsetDeletions)
	w.Counter(prefix+"group_completed_rebalance_count", "Rebalances completed.", s.RebalancesCompleted)
	w.Counter(prefix+"consumer_group_rebalance_count", "New assignments of consumer groups (KIP-848).", s.ConsumerRebalances)
	w.Counter(prefix+"share_group_rebalance_count", "New assignments of share groups.", s.ShareRebalances)
	w.Counter(prefix+"streams_group_rebalance_count", "New assignments of streams groups.", s.StreamsRebalances)
	byState := func(kind string, n StateCounts) {
		w.Gauge(prefix+kind+"_group_count", "Groups of the type "+kind+" coordinated here, by state.")
		w.Int(n.Empty, "state", "empty")
		w.Int(n.Assigning, "state", "assigning")
		w.Int(n.Reconciling, "state", "reconciling")
		w.Int(n.Stable, "state", "stable")
	}
	byState("consumer", s.Consumer)
	byState("streams", s.Streams)
	w.Int(s.Streams.NotReady, "state", "not_ready")
	w.Gauge(prefix+"num_partitions", "Partitions of __consumer_offsets that this broker leads, by state.")
	w.Int(int64(s.PartitionsLed), "state", "active")
	w.Int(int64(s.PartitionsLoading), "state", "loading")
	w.Gauge("barnabas_group_members", "Members of all groups coordinated here.", int64(s.Members))
	w.Gauge("barnabas_group_partitions_led", "Partitions of __consumer_offsets for which this broker is the coordinator.", int64(s.PartitionsLed))
	w.Gauge("barnabas_group_partitions_loading", "Partitions of __consumer_offsets whose groups this broker is still loading.", int64(s.PartitionsLoading))
	w.Gauge("barnabas_group_pending_transactions", "Open transactions that have pending offset commits.", int64(s.PendingTransactions))
	w.Counter("barnabas_group_rebalances_begun_total", "Rebalances begun.", s.RebalancesBegun)
	w.Counter("barnabas_group_sessions_expired_total", "Members removed because their session timed out.", s.SessionsExpired)
	w.Counter("barnabas_group_removed_total", "Groups removed, for whatever reason.", s.GroupsRemoved)
	w.Counter("barnabas_group_appends_total", "Batches written to __consumer_offsets.", s.Appends)
	w.Counter("barnabas_group_appends_failed_total", "Batches that could not be written to __consumer_offsets.", s.AppendsFailed)
	w.Counter("barnabas_group_records_skipped_total", "Records of __consumer_offsets that could not be read during loading.", s.RecordsSkipped)
	c.writeChangeMetrics(w)
}
