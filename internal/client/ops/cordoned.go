package ops

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// cordonedBrokers returns the brokers whose online data directories are all cordoned, and so accept no new replicas. A broker
// that does not respond counts as not cordoned; the controller then rejects a move to it.
func (c *Cluster) cordonedBrokers(ctx context.Context, brokers []Broker) (ids []int32) {
	ctx, cancel := context.WithTimeout(ctx, BrokerTimeout)
	defer cancel()
	isCordoned, _ := AskLive(c, brokers, func(broker kmsg.Requestor) (bool, error) {
		dirs, err := describeLogDirs(ctx, broker, kadm.TopicsSet{})
		takesReplicas := func(d kmsg.DescribeLogDirsResponseDir) bool { return d.ErrorCode == 0 && !d.IsCordoned }
		return len(dirs) > 0 && !slices.ContainsFunc(dirs, takesReplicas), err
	})
	for i, b := range brokers {
		if isCordoned[i] {
			ids = append(ids, b.ID)
		}
	}
	return ids
}
