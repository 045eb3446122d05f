package ops

import (
	"context"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// cordonedBrokers returns the brokers whose data directories are all cordoned. A broker that does not respond counts as not
// cordoned; the controller then rejects a move to it.
func (c *Cluster) cordonedBrokers(ctx context.Context, brokers []Broker) (ids []int32) {
	ctx, cancel := context.WithTimeout(ctx, BrokerTimeout)
	defer cancel()
	isCordoned := make([]bool, len(brokers))
	var asking sync.WaitGroup
	for i, b := range brokers {
		if b.Live {
			asking.Go(func() { isCordoned[i] = c.isCordoned(ctx, b.Address) })
		}
	}
	asking.Wait()
	for i, b := range brokers {
		if isCordoned[i] {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// isCordoned reports whether every online data directory of a broker is cordoned, which means that it accepts no new replicas. It returns
// false if the broker does not respond.
func (c *Cluster) isCordoned(ctx context.Context, address string) bool {
	broker, err := c.At(address)
	if err != nil {
		return false
	}
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{} // nil would ask for all partitions
	resp, err := broker.Request(ctx, req)
	if err != nil {
		return false
	}
	dirs := resp.(*kmsg.DescribeLogDirsResponse).Dirs
	return len(dirs) > 0 && !slices.ContainsFunc(dirs, func(d kmsg.DescribeLogDirsResponseDir) bool { return d.ErrorCode == 0 && !d.IsCordoned })
}
