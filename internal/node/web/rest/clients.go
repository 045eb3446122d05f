package rest

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/node/web"
)

const (
	// clientID is the client id under which quotas and the audit record know this API.
	clientID = "barnabas-rest"
	// idleClient is how long a Kafka client must be unused before it is closed.
	idleClient = time.Minute
	// maxClients limits the Kafka clients that one principal can have at a time, one for each address and set of groups; see
	// limit.FairShare.
	maxClients = 64
	// maxDialing limits the connections that are being opened to one broker. Until such a connection has named its caller,
	// it counts for this broker's address in max.connections.per.ip.
	maxDialing = 4
)

// callerIdentity identifies the caller for which a Kafka client sends requests. ACLs and quotas can depend on every field
// but the certificate, which the audit log names.
type callerIdentity struct {
	principal   auth.Principal
	host        netip.Addr
	listener    string
	certificate auth.CertificateID
}

func identityOf(who *request.Caller) callerIdentity {
	return callerIdentity{principal: who.Principal, host: who.Host, listener: who.Listener, certificate: who.Certificate}
}

// clientCache holds one Kafka client for each recent caller.
type clientCache struct {
	mu     sync.Mutex
	of     map[callerIdentity]*callerClient
	places limit.FairShare[limit.Client] // counts the clients by request.Caller.Client
	closed bool
}

// callerClient is the Kafka client of a caller.
type callerClient struct {
	*kgo.Client
	owner limit.Client
	users int       // the number of requests that are using the client
	used  time.Time // when the last request finished with it
	// topics has the topics that the client has produced to, as they were then. The client would notice a change late or
	// never, so a new client replaces it.
	topics    map[string]topicShape
	isRemoved bool          // the client is no longer in the cache, and its last user closes it
	password  auth.Validity // of the last request
	stopWatch context.CancelFunc
}

func (c *clientCache) init() {
	c.of, c.places.Max = map[callerIdentity]*callerClient{}, maxClients
}

// clientOptions returns the options that all Kafka clients of a caller share, followed by the extra ones given.
func (h *Handler) clientOptions(who *request.Caller, more ...kgo.Opt) []kgo.Opt {
	caller := *who // copied, because the client outlives the HTTP request
	return append([]kgo.Opt{
		kgo.SeedBrokers(Self), kgo.ClientID(clientID), kgo.DisableClientMetrics(), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			release, err := h.dialing.Acquire(ctx, address, maxDialing)
			if err != nil {
				return nil, err
			}
			defer release()
			return h.opts.Dial(ctx, &caller, address)
		}),
	}, more...)
}

// acquireKafkaClient returns the caller's Kafka client, and a function to call when the request has finished using it.
// A request that produces passes its topic, and others the zero value.
func (c *apiRequest) acquireKafkaClient(topic topicShape) (cl *kgo.Client, done func(), err error) {
	all, id := &c.h.clients, identityOf(c.who)
	all.mu.Lock()
	defer all.mu.Unlock()
	found := all.of[id]
	if found != nil && topic.name != "" {
		if known, ok := found.topics[topic.name]; ok && known != topic {
			all.remove(id)
			found = nil
		}
	}
	if found == nil {
		owner := c.who.Client()
		all.makeRoom(owner)
		if all.closed || !all.places.Take(owner) {
			return nil, nil, errorf(http.StatusServiceUnavailable, "Too many concurrent users")
		}
		// No delivery timeout is set; the request's context limits how long a record may take. A delivery timeout would be
		// measured from the record's timestamp, and so would reject records with old timestamps.
		created, err := kgo.NewClient(c.h.clientOptions(c.who, kgo.RecordPartitioner(partitioner{}), kgo.ProducerLinger(time.Millisecond),
			kgo.UnknownTopicRetries(3), kgo.ProducerBatchCompression(kgo.NoCompression()), maxBatchBytesOption(c.who.Context))...)
		if err != nil {
			all.places.Add(owner, -1)
			return nil, nil, err
		}
		found = &callerClient{Client: created, owner: owner, topics: map[string]topicShape{}}
		all.of[id] = found
		all.watch(id, found)
	}
	found.password = web.PasswordValidity(c.Request)
	if topic.name != "" {
		found.topics[topic.name] = topic
	}
	found.users++
	return found.Client, func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		found.users--
		found.used = time.Now()
		all.closeIfUnused(found)
	}, nil
}

var errIdle = errors.New("the client is idle")

// watch removes a client when it is idle, or when its caller's password has ended. A client connects by itself to refresh its metadata.
// If it stayed, the brokers would report connections and logins of a user who has left, or who was deleted. The caller holds the lock.
func (c *clientCache) watch(id callerIdentity, cl *callerClient) {
	ctx, stop := context.WithCancel(context.Background())
	cl.stopWatch = stop
	check := func() error {
		c.mu.Lock()
		isIdle, password := cl.users == 0 && time.Since(cl.used) > idleClient, cl.password
		c.mu.Unlock()
		if isIdle {
			return errIdle
		}
		return password.Err()
	}
	auth.Validity(check).Watch(ctx, func(error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if !cl.isRemoved {
			c.remove(id)
		}
	})
}

// makeRoom closes unused clients of an owner for as long as it has no room for another one. The caller holds the lock.
func (c *clientCache) makeRoom(owner limit.Client) {
	for id, cl := range c.of {
		if cl.users == 0 && cl.owner == owner && !c.places.HasRoom(owner, 1) {
			c.remove(id)
		}
	}
}

func (c *clientCache) remove(id callerIdentity) {
	c.of[id].stopWatch()
	c.of[id].isRemoved = true
	c.closeIfUnused(c.of[id])
	delete(c.of, id)
}

// closeIfUnused closes a removed client that has no users. The caller holds the lock.
func (c *clientCache) closeIfUnused(cl *callerClient) {
	if cl.isRemoved && cl.users == 0 {
		go cl.Close() // in a goroutine, because Close waits for the client's connections
		c.places.Add(cl.owner, -1)
	}
}

func (c *clientCache) closeAll() {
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
