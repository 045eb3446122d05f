package cli

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/health"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// clusterState is a snapshot of a cluster's brokers, partitions and metadata quorum, for the `cluster` commands.
type clusterState struct {
	ID         string
	Brokers    []clusterBroker // sorted by id
	Partitions []clusterPartition
	Quorum     *clusterQuorum // nil if the cluster keeps its metadata in ZooKeeper
	Drained    []int32        // brokers emptied by `cluster drain`; they get replicas only if a command names them
	// DrainedKnown is false if the list of drained brokers could not be read, for example because this user is not
	// authorized.
	DrainedKnown bool
	Thin         []string          // sentences about internal topics with too few replicas; see findThin
	Incidents    []health.Incident // what the brokers report; see admin.incidents

	index map[partitionName]int // position of each partition in Partitions
}

// clusterBroker is a broker as an operator sees it.
type clusterBroker struct {
	ID      int32
	Rack    string
	Address string // "" if the broker appears only in replica lists
	Live    bool   // the broker is not fenced and answers requests
}

// clusterPartition is the state of a partition that is needed to plan reassignments.
type clusterPartition struct {
	Topic     string
	Partition int32
	Leader    int32   // -1 if there is no leader
	Replicas  []int32 // during a reassignment, the target replicas
	ISR       []int32
	Moving    bool    // the partition is being reassigned
	Origin    []int32 // during a reassignment, the original replicas
	Offline   bool    // the leader cannot access the partition's log; see findOffline
	MinISR    int     // min.insync.replicas, or the number of replicas if that is less
	Size      int64   // size of the largest replica in bytes; 0 until setSizes is called
	Load      int64   // bytes written to the partition in the last loadWindow; 0 until setLoads is called
}

// clusterQuorum describes the Raft quorum that stores the metadata.
type clusterQuorum struct {
	Leader int32 // -1 if there is no leader
	Voters []quorumVoter
}

type quorumVoter struct {
	ID          int32
	DirectoryID [16]byte
	InSync      bool // the voter has caught up with the metadata log within the last voterLag
}

// voterLag is how long a voter counts as in sync after it last had the whole log. Apache's voters fetch twice a second.
const voterLag = 5 * time.Second

// answerPatience is the timeout for requests to a broker that may be down.
const answerPatience = 3 * time.Second

func (s *clusterState) broker(id int32) *clusterBroker {
	for i := range s.Brokers {
		if s.Brokers[i].ID == id {
			return &s.Brokers[i]
		}
	}
	return nil
}

// isLive reports whether a broker is unfenced and answers requests.
func (s *clusterState) isLive(id int32) bool {
	b := s.broker(id)
	return b != nil && b.Live
}

// state reads the clusterState from the broker that has the newest metadata.
func (a *admin) state(ctx context.Context) (*clusterState, error) {
	s := &clusterState{}
	var err error
	if s.Quorum, err = a.quorum(ctx); err != nil {
		return nil, failed(err, "cannot read the state of the metadata quorum")
	}
	var newest kmsg.Requestor
	if s.Brokers, newest, err = a.brokers(ctx, s.Quorum); err != nil {
		return nil, err
	}
	if s.ID, s.Partitions, err = a.partitions(ctx, newest); err != nil {
		return nil, err
	}
	if s.Drained, s.DrainedKnown, err = a.drained(ctx, newest); err != nil {
		return nil, err
	}
	s.Incidents = a.incidents(ctx, s.Brokers)
	s.index = map[partitionName]int{}
	for i := range s.Partitions {
		s.index[partitionName{s.Partitions[i].Topic, s.Partitions[i].Partition}] = i
		for _, id := range s.Partitions[i].Replicas {
			if s.broker(id) == nil {
				s.Brokers = append(s.Brokers, clusterBroker{ID: id})
			}
		}
	}
	slices.SortFunc(s.Brokers, func(a, b clusterBroker) int { return int(a.ID) - int(b.ID) })
	return s, nil
}

// findOffline finds partitions whose leader cannot serve them, because the disk is lost or has failed.
func (a *admin) findOffline(ctx context.Context, s *clusterState) error {
	if len(s.Partitions) == 0 {
		return nil
	}
	offsets, err := a.ListEndOffsets(ctx)
	if err != nil && len(offsets) == 0 {
		return failed(err, "cannot list offsets")
	}
	for i := range s.Partitions {
		p := &s.Partitions[i]
		o, _ := offsets.Lookup(p.Topic, p.Partition)
		p.Offline = errors.Is(o.Err, kerr.KafkaStorageError)
	}
	return nil
}

// quorum returns the state of the metadata quorum, or nil if the cluster does not support DescribeQuorum.
func (a *admin) quorum(ctx context.Context) (*clusterQuorum, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	if served, err := a.serves(ctx, req.Key()); err != nil || !served {
		return nil, err
	}
	topic := kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic = "__cluster_metadata"
	topic.Partitions = append(topic.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
	req.Topics = append(req.Topics, topic)
	resp, err := request[*kmsg.DescribeQuorumResponse](ctx, a, req)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if errors.Is(err, kerr.UnsupportedVersion) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	q := &clusterQuorum{Leader: -1}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, err
			}
			q.Leader = p.LeaderID
			now := int64(-1)
			for _, v := range p.CurrentVoters {
				if v.ReplicaID == p.LeaderID {
					now = v.LastCaughtUpTimestamp
				}
			}
			for _, v := range p.CurrentVoters {
				q.Voters = append(q.Voters, quorumVoter{ID: v.ReplicaID, DirectoryID: v.ReplicaDirectoryID,
					InSync: v.ReplicaID == p.LeaderID || v.LastCaughtUpTimestamp >= 0 && now-v.LastCaughtUpTimestamp < voterLag.Milliseconds()})
			}
		}
	}
	return q, nil
}

// serves reports whether the cluster supports the API with the given key.
func (a *admin) serves(ctx context.Context, key int16) (bool, error) {
	resp, err := request[*kmsg.ApiVersionsResponse](ctx, a, apiVersionsRequest())
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key }), nil
}

func apiVersionsRequest() *kmsg.ApiVersionsRequest {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "barnabas", "cli"
	return req
}

// partitions reads all partitions.
func (a *admin) partitions(ctx context.Context, newest kmsg.Requestor) (clusterID string, all []clusterPartition, err error) {
	// Reassignments are listed before and after the topics. With only one listing, a reassignment that starts or ends
	// between the two requests could be missed, and its partition would seem to have both the old and the new replicas
	// permanently.
	targets, err := a.reassignments(ctx, newest)
	if err != nil {
		return "", nil, failed(err, "cannot list reassignments")
	}
	m, err := allTopics(ctx, newest)
	if err != nil {
		return "", nil, err
	}
	if m.ClusterID != nil {
		clusterID = *m.ClusterID
	}
	var names []string
	for _, t := range m.Topics {
		names = append(names, *t.Topic)
	}
	minISR, err := minISROf(ctx, newest, names)
	if err != nil {
		return "", nil, err
	}
	later, err := a.reassignments(ctx, newest)
	if err != nil {
		return "", nil, failed(err, "cannot list reassignments")
	}
	maps.Copy(targets, later)
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			out := clusterPartition{Topic: *t.Topic, Partition: p.Partition, Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR}
			if target, ok := targets[partitionName{*t.Topic, p.Partition}]; ok {
				out.Moving, out.Replicas, out.Origin = true, target.target, target.origin
			}
			out.MinISR = min(minISR[*t.Topic], len(out.Replicas))
			all = append(all, out)
		}
	}
	slices.SortFunc(all, func(a, b clusterPartition) int { return comparePartitions(a.Topic, a.Partition, b.Topic, b.Partition) })
	return clusterID, all, nil
}

// without returns the elements of the first list that are not in the second.
func without(ids, out []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(out, id) })
}

type partitionName struct {
	topic     string
	partition int32
}

// ongoing holds the original and the target replicas of a partition that is being reassigned.
type ongoing struct{ origin, target []int32 }

// reassignments returns the partitions that are being reassigned.
func (a *admin) reassignments(ctx context.Context, newest kmsg.Requestor) (map[partitionName]ongoing, error) {
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	req.TimeoutMillis = a.timeoutMs
	answer, err := newest.Request(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := answer.(*kmsg.ListPartitionReassignmentsResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	targets := map[partitionName]ongoing{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			targets[partitionName{t.Topic, p.Partition}] = ongoing{without(p.Replicas, p.AddingReplicas), without(p.Replicas, p.RemovingReplicas)}
		}
	}
	return targets, nil
}
