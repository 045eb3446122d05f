package rest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node/web"
)

const (
	// idleInstance is how long a consumer instance may stay unused before it is closed.
	idleInstance = 5 * time.Minute
	// maxInstances limits the instances that one principal can have at a time. A small pool allows fewer.
	maxInstances = 64
	// maxFetchBytes is the upper bound of memoryBudget.fetchBytes.
	maxFetchBytes = 1 << 20
	// metadataPause is how often the Kafka client of an instance asks again for topics that are missing or denied.
	metadataPause = time.Second
	// autoCommitDelay is the time from a request for records to the automatic commit that follows it.
	autoCommitDelay = 5 * time.Second
	// Creating an instance requires no permission, so the request data that it stores must be limited.
	maxNameBytes = 1000
	maxTopics    = 1000

	defaultMetadataAge = 5 * time.Minute

	defaultPollTime = time.Second
	maxPollRecords  = 10_000
	maxPollBytes    = 4 << 20
)

// consumerTable are the instances of all callers on this broker.
type consumerTable struct {
	mu     sync.Mutex
	of     map[instanceKey]*consumerInstance
	places limit.FairShare[limit.Client] // counts the instances by request.Caller.Client

	closing      context.Context // ends when closeAll begins
	beginClosing context.CancelFunc
	closeOnce    sync.Once

	memory memoryBudget
}

// instanceKey identifies an instance. It includes the principal, so that a user can neither occupy nor discover another
// user's instance names.
type instanceKey struct {
	principal   auth.Principal
	group, name string
}

// consumerSettings are what the request that creates a consumer decides. They are constant.
type consumerSettings struct {
	format      embeddedFormat
	autoCommit  bool
	reset       int64         // auto.offset.reset: ops.EarliestOffset or ops.LatestOffset
	pollTime    time.Duration // how long a request for records waits, unless it says so itself
	minBytes    int           // the bytes of keys and values for which such a request waits
	metadataAge time.Duration // how often the Kafka client looks for new topics and partitions
}

// consumerInstance is a consumer in a group that an HTTP client reads through. It belongs to the principal that created it.
type consumerInstance struct {
	instanceKey
	consumerSettings
	owner  limit.Client
	expiry *time.Timer

	// The instance is removed when one of these fails. Otherwise a client that is locked out would keep its partitions from the
	// other members of its group, until the instance expires.
	certificate auth.Validity                 // of the request that created the instance
	password    atomic.Pointer[auth.Validity] // of the last request, because a client may move to a second password
	stopWatch   context.CancelFunc

	mu         sync.Mutex  // held during a request, and during an automatic commit
	reader     *reader     // nil without a subscription or an assignment
	nextCommit *time.Timer // nil unless an automatic commit is due
	ended      bool
}

func (c *consumerTable) init(memory *mempool.Account) {
	c.of = map[instanceKey]*consumerInstance{}
	c.closing, c.beginClosing = context.WithCancel(context.Background())
	c.places.Max = c.memory.init(memory)
}

type consumerRequest struct {
	Name          string `json:"name"`
	Format        string `json:"format"`
	Reset         string `json:"auto.offset.reset"`
	AutoCommit    *bool  `json:"auto.commit.enable"`
	PollTimeMs    *int32 `json:"consumer.request.timeout.ms"`
	MinBytes      int32  `json:"fetch.min.bytes"`
	MetadataAgeMs *int32 `json:"topic.metadata.refresh.interval.ms"` // as in Karapace
}

func (req *consumerRequest) settings() (consumerSettings, error) {
	s := consumerSettings{
		format:      embeddedFormat(strings.ToLower(cmp.Or(req.Format, string(formatBinary)))),
		autoCommit:  req.AutoCommit == nil || *req.AutoCommit,
		reset:       ops.LatestOffset,
		pollTime:    defaultPollTime,
		minBytes:    int(req.MinBytes),
		metadataAge: defaultMetadataAge,
	}
	if req.Reset == "earliest" {
		s.reset = ops.EarliestOffset
	}
	if req.PollTimeMs != nil {
		s.pollTime = time.Duration(*req.PollTimeMs) * time.Millisecond
	}
	if req.MinBytes == -1 { // in Confluent's API: only the timeout or a full response ends the wait
		s.minBytes = maxPollBytes
	}
	if req.MetadataAgeMs != nil {
		s.metadataAge = time.Duration(*req.MetadataAgeMs) * time.Millisecond
	}
	switch {
	case !s.format.isKnown():
		return s, errorf(codeUnprocessable, "The format must be "+formatNames)
	case req.Reset != "" && req.Reset != "earliest" && req.Reset != "latest":
		return s, errorf(codeUnprocessable, "auto.offset.reset must be earliest or latest")
	case s.pollTime < 0:
		return s, errorf(codeUnprocessable, "consumer.request.timeout.ms must not be negative")
	case s.minBytes < 0:
		return s, errorf(codeUnprocessable, "fetch.min.bytes must be -1 or more")
	case s.metadataAge <= 0 || s.metadataAge > time.Hour:
		return s, errorf(codeUnprocessable, "topic.metadata.refresh.interval.ms must be from 1 to 3600000")
	}
	s.metadataAge = max(s.metadataAge, metadataPause)
	return s, nil
}

func (c *apiRequest) createConsumer(req consumerRequest) (any, error) {
	if len(req.Name) > maxNameBytes {
		return nil, errorf(codeUnprocessable, "The name has more than %d bytes", maxNameBytes)
	}
	if req.Name == "." || req.Name == ".." || req.Name == "/" {
		return nil, errorf(codeUnprocessable, "The name %q cannot be a part of a URL", req.Name)
	}
	settings, err := req.settings()
	if err != nil {
		return nil, err
	}
	key := instanceKey{principal: c.who.Principal.WithoutGroups(), group: c.PathValue("group"),
		name: cmp.Or(req.Name, "rest-consumer-"+strings.ToLower(rand.Text()))}
	i := &consumerInstance{instanceKey: key, consumerSettings: settings, owner: c.who.Client(), certificate: web.CertificateValidity(c.Request)}
	i.password.Store(new(web.PasswordValidity(c.Request)))
	if err := c.h.consumers.add(i); err != nil {
		return nil, err
	}
	return map[string]string{"instance_id": key.name, "base_uri": c.thisBrokerURL() + pathOf("consumers", key.group, "instances", key.name)}, nil
}

func (c *consumerTable) add(i *consumerInstance) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of[i.instanceKey] != nil {
		return errorf(codeInstanceExists, "Consumer instance with the specified ID already exists.")
	}
	if c.closing.Err() != nil || !c.places.Take(i.owner) {
		return errorf(http.StatusServiceUnavailable, "Too many concurrent consumers")
	}
	c.of[i.instanceKey] = i
	i.expiry = time.AfterFunc(idleInstance, func() { c.remove(i) })
	ctx, stop := context.WithCancel(c.closing)
	i.stopWatch = stop
	auth.Validity(i.checkCredentials).Watch(ctx, func(error) { c.remove(i) })
	return nil
}

func (i *consumerInstance) checkCredentials() error {
	return errors.Join(i.certificate.Err(), i.password.Load().Err())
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
	i.stopWatch()
	i.mu.Lock()
	defer i.mu.Unlock()
	i.ended = true
	i.closeReader()
}

// closeAll closes all instances, and rejects new ones. Each call returns when all are closed.
func (c *consumerTable) closeAll() { c.closeOnce.Do(c.removeAll) }

func (c *consumerTable) removeAll() {
	c.beginClosing()
	c.mu.Lock()
	all := slices.Collect(maps.Values(c.of))
	c.mu.Unlock()
	var closing sync.WaitGroup
	for _, i := range all {
		closing.Go(func() { c.remove(i) })
	}
	closing.Wait()
}

// closeReader ends the subscription or the assignment. The caller holds i.mu.
func (i *consumerInstance) closeReader() {
	if i.nextCommit != nil {
		i.nextCommit.Stop()
		i.nextCommit = nil
	}
	if i.reader != nil {
		i.reader.close()
		i.reader = nil
	}
}

// scheduleCommit starts the timer for an automatic commit, unless it is running. The caller holds i.mu.
func (i *consumerInstance) scheduleCommit() {
	if !i.autoCommit || i.nextCommit != nil {
		return
	}
	r := i.reader
	i.nextCommit = time.AfterFunc(autoCommitDelay, func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		if i.reader == r {
			i.nextCommit = nil
			r.autoCommitNow(context.Background())
		}
	})
}

// withInstance calls f with the consumer instance that the request path names, while holding the instance's lock.
func withInstance[T any](c *apiRequest, f func(i *consumerInstance) (T, error)) (response T, err error) {
	all := &c.h.consumers
	all.mu.Lock()
	i := all.of[instanceKey{principal: c.who.Principal.WithoutGroups(), group: c.PathValue("group"), name: c.PathValue("instance")}]
	all.mu.Unlock()
	if i == nil {
		return response, errorf(codeInstanceNotFound, "Consumer instance not found.")
	}
	i.password.Store(new(web.PasswordValidity(c.Request)))
	i.expiry.Reset(idleInstance + requestTimeout)
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.ended {
		return response, errorf(codeInstanceNotFound, "Consumer instance not found.")
	}
	defer i.expiry.Reset(idleInstance)
	// ACLs can name addresses and groups, so a Kafka client that was created for another login may have permissions that the caller lacks.
	if i.reader != nil && i.reader.caller != identityOf(c.who) && !c.who.May(acl.Read, acl.Group(i.group)) {
		return response, errorf(codeForbidden, "The user may not use this instance from this address, or with these groups")
	}
	return f(i)
}

// authorizeTopicReads returns an error unless the caller may read all the topics now.
func (c *apiRequest) authorizeTopicReads(topics ...string) error {
	for _, topic := range topics {
		if !c.who.May(acl.Read, acl.Topic(topic)) {
			return deniedf(c.who.Action(acl.Read, acl.Topic(topic)), "Not authorized to read the topic %.300s", topic)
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

// startReader gives the instance a new reader, for a subscription or for assigned partitions. The caller holds i.mu.
func (i *consumerInstance) startReader(c *apiRequest, to subscription, assigned positions) (err error) {
	i.closeReader()
	h, host := c.h, c.who.Host
	end := func(reason string) func() {
		return func() {
			h.opts.Logger.Warn("closing a REST consumer", "reason", reason, "principal", i.principal.String(), "host", acl.HostText(host), "group", i.group)
			h.consumers.remove(i)
		}
	}
	r := &reader{consumerSettings: i.consumerSettings, group: i.group, subscription: to, caller: identityOf(c.who), started: make(chan struct{})}
	defer close(r.started)
	r.account = &memoryAccount{all: &h.consumers.memory, owner: i.owner, end: end("the consumers of its user buffer too many records")}
	r.errors = &queuedErrorCounter{end: end("the brokers reject it, and it is not asked for records")}
	r.positions.set(assigned, true)
	ctx, stop := context.WithCancel(context.Background())
	r.stopClient = stop
	if r.client, err = kgo.NewClient(h.clientOptions(c.who, append(r.clientOptions(), kgo.WithContext(ctx))...)...); err != nil {
		stop()
		return errorf(codeUnprocessable, "%.1000v", err)
	}
	i.reader = r
	return nil
}
