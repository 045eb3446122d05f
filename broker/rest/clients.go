package rest

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/places"
	"github.com/barnabas-broker/barnabas/broker/request"
)

const (
	// A client that has not been used for so long is closed.
	idleClient = time.Minute
	// Callers of one network may have so many clients at a time; see package places.
	maxClients = 64
)

// identity is whose requests a client sends. ACLs and quotas can depend on all of it.
type identity struct {
	principal auth.Principal
	host      netip.Addr
	listener  string
}

func identityOf(who *request.Caller) identity {
	return identity{who.Principal, who.Host, who.Listener}
}

// clients has a Kafka client for each caller that was there lately.
type clients struct {
	mu     sync.Mutex
	of     map[identity]*client
	places places.Places[netip.Addr] // by auth.NetworkOf
	closed bool
}

// client is the Kafka client of a caller.
type client struct {
	*kgo.Client
	users int       // requests that use it
	used  time.Time // when the last one ended
}

func (c *clients) init() {
	c.of, c.places.Most = map[identity]*client{}, maxClients
}

// options are those of every client of a caller.
func (h *Handler) options(who *request.Caller, more ...kgo.Opt) []kgo.Opt {
	caller := *who // the request's own ends with it
	return append([]kgo.Opt{
		kgo.SeedBrokers(Self), kgo.ClientID("barnabas-rest"), kgo.DisableClientMetrics(), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			return h.opts.Dial(ctx, &caller, address)
		}),
	}, more...)
}

// client returns the Kafka client of the caller, and what ends its use.
func (c *call) client() (cl *kgo.Client, done func(), err error) {
	all, id := &c.h.clients, identityOf(c.who)
	all.mu.Lock()
	defer all.mu.Unlock()
	found := all.of[id]
	if found == nil {
		all.closeIdle()
		if network := auth.NetworkOf(id.host); all.closed || !all.places.Take(network) {
			return nil, nil, errorf(http.StatusServiceUnavailable, "Too many users at a time")
		}
		// The context of a request bounds its records. A delivery timeout would count from their timestamps, and refuse old ones.
		created, err := kgo.NewClient(c.h.options(c.who, kgo.RecordPartitioner(partitioner{}), kgo.ProducerLinger(time.Millisecond),
			kgo.UnknownTopicRetries(3), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		if err != nil {
			all.places.Add(auth.NetworkOf(id.host), -1)
			return nil, nil, err
		}
		found = &client{Client: created}
		all.of[id] = found
	}
	found.users++
	return found.Client, func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		found.users--
		found.used = time.Now()
	}, nil
}

// closeIdle closes clients that nothing has used lately. The caller holds the lock.
func (c *clients) closeIdle() {
	for id, cl := range c.of {
		if cl.users == 0 && time.Since(cl.used) > idleClient {
			c.remove(id)
		}
	}
}

func (c *clients) remove(id identity) {
	go c.of[id].Close() // which waits for its connections
	delete(c.of, id)
	c.places.Add(auth.NetworkOf(id.host), -1)
}

func (c *clients) closeAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for id := range c.of {
		c.remove(id)
	}
}

// partitioner chooses the partition of a record that names none, as Java's producer does.
type partitioner struct{}

// ForTopic implements [kgo.Partitioner].
func (partitioner) ForTopic(topic string) kgo.TopicPartitioner {
	return topicPartitioner{kgo.StickyKeyPartitioner(nil).ForTopic(topic)}
}

type topicPartitioner struct{ kgo.TopicPartitioner }

// RequiresConsistency implements [kgo.TopicPartitioner].
func (p topicPartitioner) RequiresConsistency(r *kgo.Record) bool {
	return r.Partition >= 0 || p.TopicPartitioner.RequiresConsistency(r)
}

// Partition implements [kgo.TopicPartitioner].
func (p topicPartitioner) Partition(r *kgo.Record, n int) int {
	if r.Partition >= 0 {
		return int(r.Partition)
	}
	return p.TopicPartitioner.Partition(r, n)
}

// OnNewBatch implements [kgo.TopicPartitionerOnNewBatch]: records without a key change their partition with each batch.
func (p topicPartitioner) OnNewBatch() {
	if inner, ok := p.TopicPartitioner.(kgo.TopicPartitionerOnNewBatch); ok {
		inner.OnNewBatch()
	}
}
