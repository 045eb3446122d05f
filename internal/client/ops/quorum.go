package ops

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// Quorum describes the Raft quorum that stores the metadata.
type Quorum struct {
	Leader int32 // -1 if there is no leader
	Voters []Voter
	// Observers has the directory ids of the nodes that copy the metadata and do not vote, by node id.
	Observers map[int32][16]byte
}

// Voter is a node that votes in the metadata quorum.
type Voter struct {
	ID          int32
	DirectoryID [16]byte
	InSync      bool  // the voter has caught up with the metadata log within the last incident.VoterLag
	Lag         int64 // the number of metadata records by which it trails the most advanced voter
}

// ReadQuorum returns the state of the metadata quorum, or nil if the cluster does not support DescribeQuorum.
func ReadQuorum(ctx context.Context, client Client) (*Quorum, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	if versions, err := APIVersionsRequest().RequestWith(ctx, client); err != nil || !hasAPI(versions, req.Key()) {
		return nil, err
	}
	topic := kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic = "__cluster_metadata"
	topic.Partitions = append(topic.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
	req.Topics = append(req.Topics, topic)
	resp, from, err := requestShard(ctx, client, req)
	switch asked := from.NodeID; {
	case err == nil:
		err = kerr.ErrorForCode(resp.ErrorCode)
	case asked == -1: // the brokers know no controller, as during an election on ZooKeeper; the client's own error has no code
		err = fmt.Errorf("%w: %w", kerr.BrokerNotAvailable, err)
	case lacksAPI(ctx, client, asked, req.Key()):
		// On ZooKeeper our brokers list the API and Apache Kafka's do not, and the two requests may reach one of each.
		err = kerr.UnsupportedVersion
	}
	if errors.Is(err, kerr.UnsupportedVersion) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	q := &Quorum{Leader: -1}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, err
			}
			q.Leader, q.Observers = p.LeaderID, map[int32][16]byte{}
			for _, o := range p.Observers {
				q.Observers[o.ReplicaID] = o.ReplicaDirectoryID
			}
			now, end := int64(-1), int64(0)
			for _, v := range p.CurrentVoters {
				end = max(end, v.LogEndOffset)
				if v.ReplicaID == p.LeaderID {
					now = v.LastCaughtUpTimestamp
				}
			}
			for _, v := range p.CurrentVoters {
				q.Voters = append(q.Voters, Voter{ID: v.ReplicaID, DirectoryID: v.ReplicaDirectoryID, Lag: end - v.LogEndOffset,
					InSync: v.ReplicaID == p.LeaderID || (v.LastCaughtUpTimestamp >= 0 && now-v.LastCaughtUpTimestamp < incident.VoterLag.Milliseconds())})
			}
		}
	}
	return q, nil
}

// Role returns the role of a node in the metadata quorum: leader, voter, or behind for a voter that is not in sync. It
// returns "" if the node does not vote or q is nil.
func (q *Quorum) Role(id int32) string {
	if q == nil {
		return ""
	}
	for _, v := range q.Voters {
		switch {
		case v.ID != id:
		case id == q.Leader:
			return "leader"
		case v.InSync:
			return "voter"
		default:
			return "behind"
		}
	}
	return ""
}
