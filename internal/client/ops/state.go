package ops

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/protocol"
)

// State is a snapshot of a cluster's brokers, partitions and metadata quorum.
type State struct {
	ID         string
	Brokers    []Broker    // sorted by id
	Partitions []Partition // Invariant: sorted by topic and number; Find relies on it
	Quorum     *Quorum     // nil if the cluster keeps its metadata in ZooKeeper
	Drained    []int32     // brokers emptied by `cluster drain`; they get replicas only if a command names them
	Cordoned   []int32     // brokers whose data directories are all cordoned
	// DrainedKnown is false if the list of drained brokers could not be read, for example because this user is not
	// authorized.
	DrainedKnown     bool
	ReassignmentRate int64               // bytes per second that each broker may copy; 0 if there is no limit, or it is not known
	Incidents        []incident.Incident // what the brokers report; see Problems
	IncidentsErr     error               // why no broker has reported, and so none has checked the controller
	Unreported       []int32             // the live brokers that have not reported, if others have
	MinISRErr        error               // the denial for which some partitions have the MinISR 0; only [Cluster.StateToShow] sets it
}

// Broker is a broker as an operator sees it.
type Broker struct {
	ID      int32
	Rack    string
	Address string // "" if the broker appears only in replica lists
	Live    bool   // the broker is not fenced and responds to requests
}

// Partition is the state of a partition that is needed to plan reassignments.
type Partition struct {
	Topic     string
	Partition int32
	Leader    int32   // -1 if there is no leader
	Replicas  []int32 // during a reassignment, the target replicas
	ISR       []int32
	Moving    bool    // the partition is being reassigned
	Origin    []int32 // during a reassignment, the original replicas
	Offline   bool    // the leader cannot access the partition's log; see FindOffline
	MinISR    int     // min.insync.replicas, or the number of replicas if that is less
	Size      int64   // size of the largest replica in bytes; 0 until SetSizes is called
	Load      int64   // bytes written to the partition in the last loadWindow; 0 until SetLoads is called

	HasDefaultMinISR bool // no one has chosen MinISR, so it falls to 1 with fewer than three replicas
}

// Name returns the partition's topic and number.
func (p *Partition) Name() protocol.TopicPartition {
	return protocol.TopicPartition{Topic: p.Topic, Partition: p.Partition}
}

// BrokerTimeout is the timeout for requests to a broker that may be down.
const BrokerTimeout = 3 * time.Second

// Index returns the position of a partition in s.Partitions, and whether the partition exists.
func (s *State) Index(name protocol.TopicPartition) (i int, known bool) {
	return slices.BinarySearchFunc(s.Partitions, name, func(p Partition, name protocol.TopicPartition) int { return compareTopicPartitions(p.Name(), name) })
}

// Find returns a partition, and whether it exists.
func (s *State) Find(topic string, partition int32) (*Partition, bool) {
	i, known := s.Index(protocol.TopicPartition{Topic: topic, Partition: partition})
	if !known {
		return nil, false
	}
	return &s.Partitions[i], true
}

// Broker returns the broker with the given id, or nil if there is none.
func (s *State) Broker(id int32) *Broker {
	for i := range s.Brokers {
		if s.Brokers[i].ID == id {
			return &s.Brokers[i]
		}
	}
	return nil
}

// IsLive reports whether a broker is unfenced and responds to requests.
func (s *State) IsLive(id int32) bool {
	b := s.Broker(id)
	return b != nil && b.Live
}

// LiveIDs returns the ids of the brokers that are live.
func LiveIDs(brokers []Broker) (ids []int32) {
	for _, b := range brokers {
		if b.Live {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// State reads the State from the broker that has the newest metadata.
func (c *Cluster) State(ctx context.Context) (*State, error) {
	s, err := c.StateToShow(ctx)
	if err == nil && s.MinISRErr != nil {
		return nil, s.MinISRErr
	}
	return s, err
}

// StateToShow is [Cluster.State], but also serves a user who may describe a topic and not its settings. No restart or move may be
// decided by the result, because it can lack min.insync.replicas.
func (c *Cluster) StateToShow(ctx context.Context) (*State, error) {
	s := &State{}
	var err error
	if s.Quorum, err = ReadQuorum(ctx, c.client); err != nil {
		return nil, wrapError(err, "cannot read the state of the metadata quorum")
	}
	var newest kmsg.Requestor
	if s.Brokers, newest, err = c.listAndProbeBrokers(ctx, s.Quorum); err != nil {
		return nil, err
	}
	lists, unreported, err := c.Incidents(ctx, s.Brokers)
	s.Incidents, s.Unreported, s.IncidentsErr = incident.Merge(lists), slices.Sorted(maps.Keys(unreported)), err
	s.Cordoned = c.cordonedBrokers(ctx, s.Brokers)
	if err := c.readPartitions(ctx, newest, s); err != nil {
		return nil, err
	}
	if err := s.readMoveSettings(ctx, newest); err != nil {
		return nil, err
	}
	for i := range s.Partitions {
		for _, id := range s.Partitions[i].Replicas {
			if s.Broker(id) == nil {
				s.Brokers = append(s.Brokers, Broker{ID: id})
			}
		}
	}
	slices.SortFunc(s.Brokers, func(a, b Broker) int { return int(a.ID) - int(b.ID) })
	return s, nil
}

// FindOffline sets Offline for the partitions whose leader cannot serve them, because the disk is lost or has failed. It asks
// only live leaders. If one of them fails, the responses of the others are still used.
func (c *Cluster) FindOffline(ctx context.Context, s *State) error {
	var names []protocol.TopicPartition
	for i := range s.Partitions {
		if p := &s.Partitions[i]; s.IsLive(p.Leader) {
			names = append(names, p.Name())
		}
	}
	if len(names) == 0 {
		return nil
	}
	offsets := ListOffsets(ctx, c.client, names, EarliestOffset) // an isolated leader gives no end offset
	for i := range s.Partitions {
		p := &s.Partitions[i]
		p.Offline = errors.Is(offsets[p.Name()].Err, kerr.KafkaStorageError)
	}
	if err := offsets.unreachableError(); err != nil {
		return wrapError(err, "cannot list offsets")
	}
	return nil
}

// APIVersionsRequest returns an ApiVersions request that names this program.
func APIVersionsRequest() *kmsg.ApiVersionsRequest {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "barnabas", "cli"
	return req
}

// readPartitions sets ID, Partitions and MinISRErr.
func (c *Cluster) readPartitions(ctx context.Context, newest kmsg.Requestor, s *State) error {
	// Reassignments are listed before and after the topics. With only one listing, a reassignment that starts or ends
	// between the two requests could be missed, and its partition would seem to have both the old and the new replicas
	// permanently.
	targets, err := listReassignments(ctx, newest, c.timeoutMs)
	if err != nil {
		return err
	}
	m, err := allTopics(ctx, newest)
	if err != nil {
		return err
	}
	if m.ClusterID != nil {
		s.ID = *m.ClusterID
	}
	var names []string
	for _, t := range m.Topics {
		names = append(names, *t.Topic)
	}
	minISR, deleted, denial, err := MinISRs(ctx, newest, names)
	if err != nil {
		return err
	}
	s.MinISRErr = denial
	later, err := listReassignments(ctx, newest, c.timeoutMs)
	if err != nil {
		return err
	}
	maps.Copy(targets, later)
	for _, t := range m.Topics {
		if deleted[*t.Topic] { // since the same broker has listed it
			continue
		}
		for _, p := range t.Partitions {
			out := Partition{Topic: *t.Topic, Partition: p.Partition, Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR}
			if move, ok := targets[protocol.TopicPartition{Topic: *t.Topic, Partition: p.Partition}]; ok {
				out.Moving, out.Replicas, out.Origin = true, move.Target(), move.Origin()
			}
			out.MinISR, out.HasDefaultMinISR = min(minISR[*t.Topic].Value, len(out.Replicas)), minISR[*t.Topic].IsDefault
			if out.Moving { // the replicas that are being added do not count yet
				out.MinISR = min(minISR[*t.Topic].Value, len(out.Origin))
			}
			s.Partitions = append(s.Partitions, out)
		}
	}
	slices.SortFunc(s.Partitions, func(a, b Partition) int { return compareTopicPartitions(a.Name(), b.Name()) })
	return nil
}

// Without returns the elements of the first list that are not in the second.
func Without(ids, out []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(out, id) })
}
