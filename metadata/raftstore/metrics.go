package raftstore

import (
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// raftMetrics counts the work of Raft on this node.
type raftMetrics struct {
	appended, fetched recentValues // the number of entries in each write to the log, as leader and as follower
	commitMs          recentValues
	// The requests that this node sends, and their responses.
	requests, responses, sentBytes, receivedBytes atomic.Int64
}

// recentSeconds is the window of rates and averages.
const recentSeconds = 60

// recentValues sums up the values of the last minute.
type recentValues struct {
	mu      sync.Mutex
	seconds [recentSeconds]valuesOfSecond
}

type valuesOfSecond struct {
	unix                int64
	count, sum, largest float64
}

func (r *recentValues) add(value float64, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.seconds[uint64(now.Unix())%recentSeconds]
	if s.unix != now.Unix() {
		*s = valuesOfSecond{unix: now.Unix()}
	}
	s.count++
	s.sum += value
	s.largest = max(s.largest, value)
}

// read returns NaN as the mean and the largest of no values, as Apache Kafka does.
func (r *recentValues) read(now time.Time) (perSecond, mean, largest float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var count, sum float64
	for _, s := range r.seconds {
		if age := now.Unix() - s.unix; age >= 0 && age < recentSeconds {
			count += s.count
			sum += s.sum
			largest = max(largest, s.largest)
		}
	}
	if count == 0 {
		return 0, math.NaN(), math.NaN()
	}
	return sum / recentSeconds, sum / count, largest
}

// countedConn is a connection on which this node sends requests of Raft.
type countedConn struct {
	net.Conn
	metrics *raftMetrics
}

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.metrics.receivedBytes.Add(int64(n))
	return n, err
}

func (c countedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.metrics.sentBytes.Add(int64(n))
	return n, err
}

func (s *Store) countStored(entries int) {
	values := &s.metrics.fetched
	if node := s.running.Load(); node != nil && node.State() == raft.Leader {
		values = &s.metrics.appended
	}
	values.add(float64(entries), time.Now())
}

// currentVote returns the node for which this one has voted in the current term, or -1.
func (s *Store) currentVote() int32 {
	term, _ := s.log.GetUint64([]byte("LastVoteTerm")) // these two read the memory, and cannot fail
	address, _ := s.log.Get([]byte("LastVoteCand"))
	switch {
	case term != s.raft.CurrentTerm():
		return -1
	case s.links == nil: // its address has no name
		return s.opts.NodeID
	}
	name, _ := splitAddress(raft.ServerAddress(address))
	node, _ := parseServerID(raft.ServerID(name))
	return node
}

// stateName returns Apache Kafka's word for this node's part in the quorum.
func (s *Store) stateName() string {
	state := s.raft.State()
	_, leader := s.raft.LeaderWithID()
	isThisVoter := func(server raft.Server) bool { return server.ID == s.serverID() && server.Suffrage == raft.Voter }
	switch {
	case state != raft.Follower:
		return strings.ToLower(state.String())
	case !slices.ContainsFunc(s.servers(), isThisVoter):
		return "observer"
	case leader == "":
		return "unattached"
	}
	return "follower"
}

// WriteMetrics writes the metrics of the quorum that do not follow from [Store.LocalQuorum].
func (s *Store) WriteMetrics(w *exposition.Writer) {
	const quorum, channel = "kafka_server_raftmetrics_", "kafka_server_raftchannelmetrics_"
	m, now := &s.metrics, time.Now()
	appended, _, _ := m.appended.read(now)
	fetched, _, _ := m.fetched.read(now)
	_, meanMs, longestMs := m.commitMs.read(now)
	w.Gauge(quorum+"current_state", "1, with the label current_state: leader, candidate, follower, unattached or observer.")
	w.Int(1, "current_state", s.stateName())
	w.Gauge(quorum+"current_vote", "Node for which this one has voted in the current epoch, or -1.", int64(s.currentVote()))
	w.Gauge(quorum+"append_records_rate", "Entries per second that this node has appended as leader in the last minute. An entry can have many records.")
	w.Float(appended)
	w.Gauge(quorum+"fetch_records_rate", "Entries per second that this node has received from the leader in the last minute.")
	w.Float(fetched)
	w.Gauge(quorum+"commit_latency_avg", "Mean milliseconds in which this node has committed and applied an entry as leader in the last minute; else NaN.")
	w.Float(meanMs)
	w.Gauge(quorum+"commit_latency_max", "The longest of these times.")
	w.Float(longestMs)
	w.Counter(channel+"request_total", "Attempts to send entries or a heartbeat of Raft. Unlike in Kafka, the leader sends the requests.", m.requests.Load())
	w.Counter(channel+"response_total", "Responses to these requests.", m.responses.Load())
	w.Counter(channel+"outgoing_byte_total", "Bytes of the requests of Raft that this node has sent, also for votes and snapshots.", m.sentBytes.Load())
	w.Counter(channel+"incoming_byte_total", "Bytes of the responses to these requests.", m.receivedBytes.Load())
	applied := int64(s.raft.AppliedIndex())
	w.Gauge("kafka_controller_kafkacontroller_lastcommittedrecordoffset", "Last entry of the metadata log that is known to be committed.",
		int64(s.raft.CommitIndex()))
	w.Gauge("kafka_controller_kafkacontroller_lastappliedrecordoffset", "Last entry that this node has applied, or has queued for that.", applied)
	w.Gauge("kafka_server_brokermetadatametrics_last_applied_record_offset", "The same: a broker and a controller in one node share the metadata.", applied)
	w.Gauge("kafka_controller_controllereventmanager_eventqueuesize", "Commands in the controller's queue.", int64(len(s.requests)+len(s.nodeRequests)))
	w.Gauge("kafka_server_metadataloader_handleloadsnapshotcount", "Snapshots of the metadata that this node has loaded.", s.machine.restores.Load())
}
