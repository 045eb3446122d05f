package lifecycle

import (
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/metadata"
)

// ClusterMetrics are the metrics of the cluster as a whole. Every node exports them, including nodes that are only
// controllers.
type ClusterMetrics struct {
	node  int32
	store metadata.Store

	elections, uncleanElections atomic.Int64 // partition leader elections seen since this node started
	eligibleElections           atomic.Int64
	firstControllerEpoch        int32
	cancelWatch                 func()
}

// NewClusterMetrics starts to count events for a node, until Close is called.
func NewClusterMetrics(node int32, store metadata.Store) *ClusterMetrics {
	m := &ClusterMetrics{node: node, store: store, firstControllerEpoch: store.Image().ControllerEpoch()}
	m.cancelWatch = store.Subscribe(m.countElections)
	return m
}

// Close stops counting.
func (m *ClusterMetrics) Close() { m.cancelWatch() }

// HasLeader reports whether the metadata quorum has a leader, as far as this node knows.
func (m *ClusterMetrics) HasLeader() bool {
	store, ok := metadata.Serving(m.store).(metadata.QuorumStore)
	return ok && store.LocalQuorum().LeaderID >= 0
}

// isController reports whether this node is the active controller. A leader that has lost its majority cannot write that to
// the metadata, so the image still names it.
func (m *ClusterMetrics) isController(image *metadata.Image) bool {
	store, hasQuorum := metadata.Serving(m.store).(metadata.QuorumStore)
	return image.ControllerID() == m.node && (!hasQuorum || store.LocalQuorum().LeaderID == m.node)
}

func writeMetadataBudget(w *exposition.Writer, size metadata.Size, budget metadata.Budget) {
	w.Gauge("barnabas_metadata_bytes", "What the metadata counts in each share of its budget.")
	for share := range metadata.ShareCount {
		w.Int(size[share], "share", share.Label())
	}
	w.Gauge("barnabas_metadata_limit_bytes", "Size of each share of the metadata budget; 0 under the controllers of Apache Kafka.")
	for share := range metadata.ShareCount {
		w.Int(budget.Limit(share), "share", share.Label())
	}
}

// countElections counts elections. An election is unclean if the new leader was not in sync.
func (m *ClusterMetrics) countElections(d *metadata.Delta, _ *metadata.Image) {
	for _, p := range d.Partitions {
		if p.Before == nil || p.After.Leader == metadata.NoLeader || p.After.Leader == p.Before.Leader {
			continue
		}
		m.elections.Add(1)
		if eligible := p.Before.Eligible; eligible != nil && slices.Contains(eligible.Leaders, p.After.Leader) {
			m.eligibleElections.Add(1)
		}
		if !p.Before.InISR(p.After.Leader) && p.After.Recovery == metadata.LeaderRecovering {
			m.uncleanElections.Add(1)
		}
	}
}

// Write writes the metrics.
func (m *ClusterMetrics) Write(w *exposition.Writer) {
	image := m.store.Image()
	var leaderless, imbalanced, moving, active, fenced, demoted int64
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if p.Leader < 0 {
				leaderless++
			}
			if len(p.Replicas) > 0 && p.Leader != p.Replicas[0] {
				imbalanced++
			}
			if p.IsReassigning() && p.Leader == m.node {
				moving++
			}
		}
	}
	for _, broker := range image.Brokers() {
		if broker.Demotion != nil {
			demoted++
		}
		if broker.Fenced {
			fenced++
		} else {
			active++
		}
	}
	w.Gauge("barnabas_cluster_info", "1, with the label cluster_id. Alerts and the dashboard join it to the other metrics of the node.")
	w.Int(1, "cluster_id", image.ClusterID())
	w.Gauge("barnabas_node_id", "The id of this node.")
	w.Int(int64(m.node))
	const controller = "kafka_controller_kafkacontroller_"
	w.Gauge(controller+"activecontrollercount", "1 on the node that is the controller.")
	w.Bool(m.isController(image))
	w.Gauge(controller+"globaltopiccount", "Topics of the cluster.", int64(image.TopicCount()))
	w.Gauge(controller+"globalpartitioncount", "Partitions of the cluster.", int64(image.PartitionCount()))
	w.Gauge(controller+"offlinepartitionscount", "Partitions of the cluster without a leader.", leaderless)
	w.Gauge(controller+"preferredreplicaimbalancecount", "Partitions of the cluster that are not led by their preferred replica.", imbalanced)
	w.Gauge(controller+"activebrokercount", "Brokers that serve.", active)
	w.Gauge(controller+"fencedbrokercount", "Brokers that are registered but fenced.", fenced)
	w.Gauge("barnabas_cluster_demoted_brokers", "Brokers that run but make no progress, and have given up their roles.", demoted)
	w.Counter("kafka_controller_controllerstats_uncleanleaderelections_total",
		"Unclean leader elections in the cluster: the new leader was not in sync, so records were lost. Every node counts them.", m.uncleanElections.Load())
	w.Counter("kafka_controller_controllerstats_electionfromeligibleleaderreplicas_total",
		"Elections of an eligible leader replica from outside the ISR (KIP-966). Every node counts them.", m.eligibleElections.Load())
	w.Gauge(controller+"newactivecontrollerscount", "Controller epochs that have begun since this node's start.",
		int64(max(0, image.ControllerEpoch()-m.firstControllerEpoch)))
	w.Counter("barnabas_controller_leader_elections_total", "Partition leader changes in the cluster. Every node counts them.", m.elections.Load())
	w.Gauge("kafka_server_replicamanager_reassigningpartitions", "Partitions led here that are being reassigned.", moving)
	w.Gauge("barnabas_metadata_version", "Version of the current metadata image; it grows with each change.", image.Version())
	w.Gauge("barnabas_metadata_cut_off", "1 while this node reaches no active controller or no ZooKeeper, or is stale: its ACLs and users may be old.")
	w.Bool(metadata.IsCutOff(m.store))
	writeMetadataBudget(w, image.Size(), metadata.BudgetOf(m.store))
	if store, ok := metadata.Serving(m.store).(metadata.ZooKeeperStore); ok {
		WriteZooKeeperMetrics(w, store.ZooKeeperStatus())
	}
	store, ok := metadata.Serving(m.store).(metadata.QuorumStore)
	if !ok {
		return
	}
	q := store.LocalQuorum()
	end := int64(-1)
	for _, r := range append(q.Voters, q.Observers...) {
		if r.NodeID == m.node {
			end = r.LogEndOffset
		}
	}
	w.Gauge("kafka_server_raftmetrics_current_leader", "Node that leads the metadata quorum; -1 if this node knows none.", int64(q.LeaderID))
	w.Gauge("kafka_server_raftmetrics_current_epoch", "Epoch of the metadata quorum; it grows with each election there.", int64(q.LeaderEpoch))
	w.Gauge("kafka_server_raftmetrics_high_watermark", "First entry of the metadata log that is not known to be committed.", q.HighWatermark)
	w.Gauge("kafka_server_raftmetrics_log_end_offset", "Index of the next entry in this node's metadata log.", end)
	w.Gauge("kafka_server_raftmetrics_number_of_voters", "Nodes that vote in the metadata quorum.", int64(len(q.Voters)))
	if store, ok := store.(interface{ WriteMetrics(*exposition.Writer) }); ok {
		store.WriteMetrics(w)
	}
}

// WriteZooKeeperMetrics writes the metrics of the session, which Apache Kafka has in kafka.server:type=SessionExpireListener.
func WriteZooKeeperMetrics(w *exposition.Writer, status metadata.ZooKeeperStatus) {
	const session = "kafka_server_sessionexpirelistener_"
	w.Counter(session+"zookeepersyncconnects_total", "Connections to ZooKeeper that got a session.", status.Connects)
	w.Counter(session+"zookeeperdisconnects_total", "Lost connections to ZooKeeper.", status.Disconnects)
	w.Counter(session+"zookeeperexpires_total", "ZooKeeper sessions that expired or were given up.", status.Expirations)
	w.Counter(session+"zookeeperauthfailures_total", "Logins that ZooKeeper rejected.", status.AuthFailures)
	w.Gauge(session+"sessionstate", "1 for the state of the ZooKeeper session: CONNECTED or CONNECTING.")
	w.Bool(status.IsConnected, "state", "CONNECTED")
	w.Bool(!status.IsConnected, "state", "CONNECTING")
	w.Gauge("barnabas_zookeeper_unreadable_znodes", "Znodes with ACLs, users, quotas or tokens that cannot be read, and grant no permission.",
		int64(len(status.Unreadable)))
}
