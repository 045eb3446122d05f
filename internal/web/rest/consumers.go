package rest

import (
	"context"
	"crypto/rand"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/limit"
)

const (
	// idleInstance is how long a consumer instance may stay unused before it is closed.
	idleInstance = 5 * time.Minute
	// maxInstances limits the instances that one principal can have at a time; see package places.
	maxInstances = 64
	// fetchBytes is the size limit of one fetch. A single larger batch is still fetched.
	fetchBytes = 1 << 20
	// metadataPause is how often the Kafka client of an instance asks again for topics that are missing or refused.
	metadataPause = time.Second
	// Creating an instance requires no permission, so the request data that it stores must be limited.
	maxNameBytes  = 1000
	maxTopics     = 1000
	maxPartitions = 10_000

	defaultPollTime = time.Second
	maxPollRecords  = 10_000
	maxPollBytes    = 4 << 20
)

// consumerTable are the instances of all callers on this broker.
type consumerTable struct {
	mu     sync.Mutex
	of     map[instanceKey]*consumerInstance
	places limit.FairShare[limit.Client] // counts the instances by request.Caller.Client
	closed bool

	memory memoryBudget
}

// instanceKey identifies an instance. It includes the principal, so that a user can neither occupy nor discover another
// user's instance names.
type instanceKey struct {
	principal   auth.Principal
	group, name string
}

// consumerInstance is a consumer in a group that an HTTP client reads through. It belongs to the principal that created it.
type consumerInstance struct {
	instanceKey
	owner      limit.Client
	format     embeddedFormat
	autoCommit bool
	reset      kgo.Offset
	pollTime   time.Duration
	expiry     *time.Timer

	mu       sync.Mutex          // held during a request
	client   *kgo.Client         // nil without a subscription or an assignment
	account  *memoryAccount      // tracks the Kafka client's memory
	errors   *queuedErrorCounter // counts the errors that wait for a poll
	host     netip.Addr          // the address whose ACLs apply to the Kafka client
	topics   []string            // the subscribed topics
	pattern  string              // the subscribed topic pattern
	assigned []topicPartition
	pending  []*kgo.Record // fetched, and not returned yet
	consumed kadm.Offsets  // for each partition, the offset after the last record returned
	ended    bool
}

func (c *consumerTable) init() {
	c.of, c.places.Max = map[instanceKey]*consumerInstance{}, maxInstances
	c.memory.shared.Max = sharedMemory
}

// lenientString is a setting that clients write as a string, a number or a boolean.
type lenientString string

// UnmarshalJSON implements [json.Unmarshaler].
func (l *lenientString) UnmarshalJSON(b []byte) error {
	*l = lenientString(strings.Trim(string(b), `"`))
	return nil
}

func (c *apiRequest) createConsumer() (any, error) {
	var req struct {
		Name       string        `json:"name"`
		Format     string        `json:"format"`
		Reset      string        `json:"auto.offset.reset"`
		AutoCommit lenientString `json:"auto.commit.enable"`
		PollTime   lenientString `json:"consumer.request.timeout.ms"`
		MinBytes   lenientString `json:"fetch.min.bytes"` // accepted but ignored; the value is always 1
	}
	if err := c.decodeJSONBody(&req); err != nil {
		return nil, err
	}
	if len(req.Name) > maxNameBytes {
		return nil, errorf(codeUnprocessable, "The name has more than %d bytes", maxNameBytes)
	}
	i := &consumerInstance{instanceKey: instanceKey{c.who.Principal, c.PathValue("group"), req.Name}, owner: c.who.Client(), format: formatBinary, autoCommit: true, reset: kgo.NewOffset().AtEnd(), pollTime: defaultPollTime}
	if i.name == "" {
		i.name = "rest-consumer-" + strings.ToLower(rand.Text())
	}
	if req.Format != "" {
		if i.format = embeddedFormat(strings.ToLower(req.Format)); !i.format.isKnown() {
			return nil, errorf(codeUnprocessable, "The format must be "+formatNames)
		}
	}
	switch req.Reset {
	case "", "latest":
	case "earliest":
		i.reset = kgo.NewOffset().AtStart()
	default:
		return nil, errorf(codeUnprocessable, "auto.offset.reset must be earliest or latest")
	}
	if req.AutoCommit != "" {
		on, err := strconv.ParseBool(string(req.AutoCommit))
		if err != nil {
			return nil, errorf(codeUnprocessable, "auto.commit.enable must be true or false")
		}
		i.autoCommit = on
	}
	if req.PollTime != "" {
		ms, err := strconv.ParseInt(string(req.PollTime), 10, 64)
		if err != nil || ms < 0 {
			return nil, errorf(codeUnprocessable, "consumer.request.timeout.ms must be a number of milliseconds")
		}
		i.pollTime = time.Duration(min(ms, patience.Milliseconds())) * time.Millisecond
	}
	if err := c.h.consumers.add(i); err != nil {
		return nil, err
	}
	return map[string]string{"instance_id": i.name, "base_uri": c.thisBrokerURL("/consumers/" + i.group + "/instances/" + i.name)}, nil
}

// thisBrokerURL returns a URL that points to this broker. It avoids the Host header, which may name a load balancer that would send
// the next request to another broker.
func (c *apiRequest) thisBrokerURL(path string) string {
	scheme := "http://"
	if c.TLS != nil {
		scheme = "https://"
	}
	host := c.Host
	if local, ok := c.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok {
		own := c.h.opts.Address(c.who.Listener)
		if own != "" {
			host = net.JoinHostPort(own, strconv.Itoa(local.Port))
		}
	}
	return scheme + host + path
}

func (c *consumerTable) add(i *consumerInstance) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of[i.instanceKey] != nil {
		return errorf(codeInstanceExists, "Consumer instance with the specified ID already exists.")
	}
	if c.closed || !c.places.Take(i.owner) {
		return errorf(http.StatusServiceUnavailable, "Too many concurrent consumers")
	}
	c.of[i.instanceKey] = i
	i.expiry = time.AfterFunc(idleInstance, func() { c.remove(i) })
	return nil
}

// remove closes an instance. If a request is using the instance, remove waits for it to finish.
func (c *consumerTable) remove(i *consumerInstance) {
	c.mu.Lock()
	there := c.of[i.instanceKey] == i
	if there {
		delete(c.of, i.instanceKey)
		c.places.Add(i.owner, -1)
	}
	c.mu.Unlock()
	if !there {
		return
	}
	i.expiry.Stop()
	i.mu.Lock()
	defer i.mu.Unlock()
	i.ended = true
	i.closeClient()
}

func (c *consumerTable) closeAll() {
	c.mu.Lock()
	c.closed = true
	all := make([]*consumerInstance, 0, len(c.of))
	for _, i := range c.of {
		all = append(all, i)
	}
	c.mu.Unlock()
	var closing sync.WaitGroup
	for _, i := range all {
		closing.Go(func() { c.remove(i) })
	}
	closing.Wait()
}

// closeClient closes the instance's client, which leaves the group. The caller holds i.mu.
func (i *consumerInstance) closeClient() {
	if i.client == nil {
		return
	}
	if i.autoCommit && (len(i.topics) > 0 || i.pattern != "") {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		i.client.CommitMarkedOffsets(ctx) // if this fails, the records are delivered again
		cancel()
	}
	i.client.Close()
	i.account.close()
	i.client = nil
	i.topics = nil
	i.pattern = ""
	i.assigned = nil
	i.pending = nil
	i.consumed = nil
}

// withInstance calls f with the consumer instance that the request path names, while holding the instance's lock.
func withInstance[T any](c *apiRequest, f func(i *consumerInstance) (T, error)) (answer T, err error) {
	all := &c.h.consumers
	all.mu.Lock()
	i := all.of[instanceKey{c.who.Principal, c.PathValue("group"), c.PathValue("instance")}]
	all.mu.Unlock()
	if i == nil {
		return answer, errorf(codeInstanceNotFound, "Consumer instance not found.")
	}
	i.expiry.Reset(idleInstance + patience)
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.ended {
		return answer, errorf(codeInstanceNotFound, "Consumer instance not found.")
	}
	defer i.expiry.Reset(idleInstance)
	// ACLs can name addresses, so a Kafka client that was created for another address may have rights that the caller lacks.
	if i.client != nil && i.host != c.who.Host && !c.who.May(acl.Read, acl.Group(i.group)) {
		return answer, errorf(codeForbidden, "The user may not use this instance from this address")
	}
	return f(i)
}

// authorizeTopicReads returns an error unless the caller may read all the topics now.
func (c *apiRequest) authorizeTopicReads(topics ...string) error {
	for _, topic := range topics {
		if !c.who.May(acl.Read, acl.Topic(topic)) {
			return errorf(codeForbidden, "Not authorized to read the topic %.300s", topic)
		}
	}
	return nil
}

func (c *apiRequest) deleteConsumer() (any, error) {
	i, err := withInstance(c, func(i *consumerInstance) (*consumerInstance, error) { return i, nil })
	if err == nil {
		c.h.consumers.remove(i)
	}
	return noContent{}, err
}

// startClient gives the instance a new client. The caller holds i.mu.
func (i *consumerInstance) startClient(c *apiRequest, opts ...kgo.Opt) error {
	i.closeClient()
	h, host := c.h, c.who.Host
	end := func(reason string) func() {
		return func() {
			h.opts.Logger.Warn("closing a REST consumer", "reason", reason, "principal", i.principal.String(), "host", acl.HostText(host), "group", i.group)
			h.consumers.remove(i)
		}
	}
	a := &memoryAccount{all: &h.consumers.memory, owner: i.owner, end: end("the consumers of its user buffer too many records")}
	queued := &queuedErrorCounter{end: end("the brokers refuse it, and it is not asked for records")}
	opts = append(opts, kgo.WithDecompressor(a), kgo.WithHooks(a), kgo.WithPools(a), kgo.WithLogger(queued))
	opts = append(opts, kgo.FetchMaxBytes(fetchBytes), kgo.FetchMaxPartitionBytes(fetchBytes), kgo.MaxConcurrentFetches(1), kgo.FetchMaxWait(500*time.Millisecond))
	opts = append(opts, kgo.ConsumeResetOffset(i.reset), kgo.MetadataMinAge(metadataPause))
	client, err := kgo.NewClient(h.clientOptions(c.who, opts...)...)
	if err != nil {
		return err
	}
	i.client = client
	i.account = a
	i.errors = queued
	i.host = host
	i.consumed = kadm.Offsets{}
	return nil
}
