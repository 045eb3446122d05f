package ledger

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const createdPrefix = "created-"

// Created creates topics while brokers fail, the controller among them. Each topic is asked for at one broker, which must know it
// at once when it has said that the topic exists (see Cluster.MayLearnTopicsLate), and so must all in the end.
type Created struct {
	base
	c       *cluster.Cluster
	stop    context.CancelFunc
	done    sync.WaitGroup
	created atomic.Int64
}

// NewCreated returns a ledger for new topics.
func NewCreated(c *cluster.Cluster) *Created { return &Created{c: c} }

// Start implements [Ledger].
func (l *Created) Start() error {
	var ctx context.Context
	ctx, l.stop = context.WithCancel(l.c.Context())
	l.done.Go(func() {
		seeds := l.c.Addresses()
		for n := 0; ctx.Err() == nil; n++ {
			if err := l.create(fmt.Sprint(createdPrefix, n), seeds[n%len(seeds)]); err != nil {
				l.c.Fail(err)
			}
			select {
			case <-ctx.Done():
			case <-time.After(time.Duration(500+10*n) * time.Millisecond): // ever slower, since every topic costs all that follows
			}
		}
	})
	return nil
}

// create creates a topic through a client that knows one broker alone. An offline broker is not an error.
func (l *Created) create(name, seed string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(seed), kgo.RequestRetries(0), kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	admin := kadm.NewClient(client)
	brokers, err := admin.BrokerMetadata(ctx)
	if err != nil {
		return nil
	}
	if _, err := admin.CreateTopic(ctx, 1, int16(min(3, len(l.c.Nodes()))), nil, name); err != nil {
		return nil
	}
	// With the metadata in ZooKeeper it is the controller that has been asked; others may be behind it for a moment.
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	response, err := client.Broker(int(brokers.Controller)).Request(ctx, request)
	if err != nil {
		return nil
	}
	if code := response.(*kmsg.MetadataResponse).Topics[0].ErrorCode; code == kerr.UnknownTopicOrPartition.Code && !l.c.MayLearnTopicsLate() {
		return fmt.Errorf("broker %d has created topic %s and does not know it", brokers.Controller, name)
	}
	l.created.Add(1)
	return nil
}

// Finish implements [Ledger]: it looks for all topics at every broker.
func (l *Created) Finish() error {
	l.stop()
	l.done.Wait()
	for _, seed := range l.c.Addresses() {
		client, err := kgo.NewClient(kgo.SeedBrokers(seed))
		if err != nil {
			return err
		}
		err = l.c.WaitFor("the topics of a broker", func(ctx context.Context) error {
			response, err := client.SeedBrokers()[0].Request(ctx, kmsg.NewPtrMetadataRequest()) // without names it asks for all
			if err != nil {
				return err
			}
			found := int64(0)
			for _, t := range response.(*kmsg.MetadataResponse).Topics {
				if t.Topic != nil && strings.HasPrefix(*t.Topic, createdPrefix) {
					found++
				}
			}
			if found < l.created.Load() {
				return fmt.Errorf("the broker at %s has %d of %d topics that were created", seed, found, l.created.Load())
			}
			return nil
		})
		client.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *Created) String() string {
	return fmt.Sprintf("%d topics created, and known to all brokers in the end", l.created.Load())
}
