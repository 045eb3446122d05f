package main

import (
	"context"
	"fmt"
	"path"
	"strconv"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// zooKeeperScenarios are those of -cluster -zookeeper, in the order that they need.
var zooKeeperScenarios = []clusterScenario{
	{"create", "many partitions by one request: until each has taken a write with acks=all",
		func(ctx context.Context, b *clusterBench) error { return b.createMany(ctx) }},
	{"controller", "kill -9 of the controller: from the end of its session until each of them takes one again",
		func(ctx context.Context, b *clusterBench) error { return b.replaceController(ctx) }},
}

const manyTopic = "many"

func (b *clusterBench) createMany(ctx context.Context) error {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.TimeoutMillis = 180_000
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = manyTopic, int32(b.idle), clusterSize
	request.Topics = append(request.Topics, t)
	write, done, err := b.writer(ctx, manyTopic, b.idle)
	if err != nil {
		return err
	}
	defer done()
	began := time.Now()
	response, err := request.RequestWith(ctx, b.metadata)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(response.Topics[0].ErrorCode); err != nil {
		return err
	}
	if _, _, err := write(); err != nil {
		return err
	}
	b.add(fmt.Sprintf("create %d partitions × 3", b.idle), "s", time.Since(began).Seconds())
	return nil
}

func (b *clusterBench) replaceController(ctx context.Context) error {
	write, done, err := b.writer(ctx, manyTopic, b.idle)
	if err != nil {
		return err
	}
	defer done()
	if _, _, err := write(); err != nil {
		return err
	}
	ensemble, _, err := zk.Connect([]string{b.cluster.ZooKeeperAddress()}, 10*time.Second, zk.WithLogInfo(false))
	if err != nil {
		return err
	}
	defer ensemble.Close()
	cluster, err := b.admin.BrokerMetadata(ctx)
	if err != nil {
		return err
	}
	registration := path.Join("/brokers/ids", strconv.Itoa(int(cluster.Controller)))
	there, _, gone, err := ensemble.ExistsW(registration)
	if err != nil || !there {
		return fmt.Errorf("look for %s: found %v, %w", registration, there, err)
	}
	b.brokers[cluster.Controller-1].Kill()
	<-gone
	_, last, err := write()
	if err != nil {
		return err
	}
	b.add(fmt.Sprintf("a new controller for %d partitions × 3", b.idle), "s", last.Seconds())
	return nil
}
