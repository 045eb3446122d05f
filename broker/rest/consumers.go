package rest

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/pattern"
	"github.com/barnabas-broker/barnabas/broker/places"
)

const (
	// An instance that no request has used for so long ends.
	idleInstance = 5 * time.Minute
	// Callers of one network may have so many instances at a time; see package places.
	maxInstances = 64
	// Each instance holds at most so many bytes that nobody has asked for yet, or one larger batch.
	fetchBytes = 1 << 20
	// An instance needs no right, so what it keeps of requests is bounded.
	maxNameBytes  = 1000
	maxTopics     = 1000
	maxPartitions = 10_000

	defaultPollTime = time.Second
	maxPollBytes    = 4 << 20
)

// consumers are the instances of all callers on this broker.
type consumers struct {
	mu     sync.Mutex
	of     map[instanceKey]*instance
	places places.Places[netip.Addr] // by auth.NetworkOf
	closed bool
}

// instanceKey has the principal, so that a user can neither take nor find the names of another one.
type instanceKey struct {
	principal   auth.Principal
	group, name string
}

// instance is a consumer of a group that reads by HTTP. It belongs to the principal that has made it.
type instance struct {
	instanceKey
	owner      identity
	format     format
	autoCommit bool
	reset      kgo.Offset
	pollTime   time.Duration
	expiry     *time.Timer

	mu       sync.Mutex  // held during a request
	client   *kgo.Client // nil without a subscription or an assignment
	host     netip.Addr  // whose rights client has
	topics   []string    // subscribed
	pattern  string      // likewise
	assigned []topicPartition
	pending  []*kgo.Record // fetched, and not returned yet
	consumed kadm.Offsets  // after what was returned
	ended    bool
}

func (c *consumers) init() {
	c.of, c.places.Most = map[instanceKey]*instance{}, maxInstances
}

// loose is a setting that clients write as a string, a number or a truth value.
type loose string

// UnmarshalJSON implements [json.Unmarshaler].
func (l *loose) UnmarshalJSON(b []byte) error {
	*l = loose(strings.Trim(string(b), `"`))
	return nil
}

func (c *call) createConsumer() (any, error) {
	var req struct {
		Name       string `json:"name"`
		Format     string `json:"format"`
		Reset      string `json:"auto.offset.reset"`
		AutoCommit loose  `json:"auto.commit.enable"`
		PollTime   loose  `json:"consumer.request.timeout.ms"`
		MinBytes   loose  `json:"fetch.min.bytes"` // accepted, and 1
	}
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	if len(req.Name) > maxNameBytes {
		return nil, errorf(codeUnprocessable, "The name has more than %d bytes", maxNameBytes)
	}
	i := &instance{instanceKey: instanceKey{c.who.Principal, c.PathValue("group"), req.Name}, owner: identityOf(c.who), format: formatBinary, autoCommit: true, reset: kgo.NewOffset().AtEnd(), pollTime: defaultPollTime}
	if i.name == "" {
		i.name = "rest-consumer-" + strings.ToLower(rand.Text())
	}
	if req.Format != "" {
		if i.format = format(strings.ToLower(req.Format)); !i.format.isKnown() {
			return nil, errorf(codeUnprocessable, "The format is "+formatNames)
		}
	}
	switch req.Reset {
	case "", "latest":
	case "earliest":
		i.reset = kgo.NewOffset().AtStart()
	default:
		return nil, errorf(codeUnprocessable, "auto.offset.reset is earliest or latest")
	}
	if req.AutoCommit != "" {
		on, err := strconv.ParseBool(string(req.AutoCommit))
		if err != nil {
			return nil, errorf(codeUnprocessable, "auto.commit.enable is true or false")
		}
		i.autoCommit = on
	}
	if req.PollTime != "" {
		ms, err := strconv.ParseInt(string(req.PollTime), 10, 64)
		if err != nil || ms < 0 {
			return nil, errorf(codeUnprocessable, "consumer.request.timeout.ms is a number of milliseconds")
		}
		i.pollTime = time.Duration(min(ms, patience.Milliseconds())) * time.Millisecond
	}
	if err := c.h.consumers.add(i); err != nil {
		return nil, err
	}
	return map[string]string{"instance_id": i.name, "base_uri": c.ownURL("/consumers/" + i.group + "/instances/" + i.name)}, nil
}

// ownURL returns a URL of this very broker. The Host header may name a load balancer, which would send the next request to another broker.
func (c *call) ownURL(path string) string {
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

func (c *consumers) add(i *instance) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of[i.instanceKey] != nil {
		return errorf(codeInstanceExists, "Consumer instance with the specified ID already exists.")
	}
	if c.closed || !c.places.Take(auth.NetworkOf(i.owner.host)) {
		return errorf(http.StatusServiceUnavailable, "Too many consumers at a time")
	}
	c.of[i.instanceKey] = i
	i.expiry = time.AfterFunc(idleInstance, func() { c.remove(i) })
	return nil
}

// remove ends an instance. It waits for the request that uses it.
func (c *consumers) remove(i *instance) {
	c.mu.Lock()
	there := c.of[i.instanceKey] == i
	if there {
		delete(c.of, i.instanceKey)
		c.places.Add(auth.NetworkOf(i.owner.host), -1)
	}
	c.mu.Unlock()
	if !there {
		return
	}
	i.expiry.Stop()
	i.mu.Lock()
	defer i.mu.Unlock()
	i.ended = true
	i.stop()
}

func (c *consumers) closeAll() {
	c.mu.Lock()
	c.closed = true
	all := make([]*instance, 0, len(c.of))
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

// stop closes the instance's client, which leaves the group. The caller holds i.mu.
func (i *instance) stop() {
	if i.client == nil {
		return
	}
	if i.autoCommit && len(i.topics) > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		i.client.CommitMarkedOffsets(ctx) // what fails is read again
		cancel()
	}
	i.client.Close()
	i.client, i.topics, i.pattern, i.assigned, i.pending, i.consumed = nil, nil, "", nil, nil, nil
}

// with calls f with the instance that the path names, while nothing else uses it.
func with[T any](c *call, f func(i *instance) (T, error)) (answer T, err error) {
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
	if err := i.checkHost(c, acl.Group(i.group)); err != nil {
		return answer, err
	}
	return f(i)
}

// checkHost returns an error if the instance's client has the rights of another address than the caller's, and the caller
// may not read a resource. ACLs can name addresses. The caller holds i.mu.
func (i *instance) checkHost(c *call, resource acl.Resource) error {
	if i.client == nil || i.host == c.who.Host || c.who.May(acl.Read, resource) {
		return nil
	}
	return errorf(codeForbidden, "The user may not use this instance from this address")
}

func (c *call) deleteConsumer() (any, error) {
	i, err := with(c, func(i *instance) (*instance, error) { return i, nil })
	if err == nil {
		c.h.consumers.remove(i)
	}
	return noContent{}, err
}

// start gives the instance a new client. The caller holds i.mu.
func (i *instance) start(c *call, opts ...kgo.Opt) error {
	i.stop()
	bounded := new(decompressor)
	opts = append(opts, kgo.WithDecompressor(bounded), kgo.WithHooks(bounded))
	client, err := kgo.NewClient(c.h.options(c.who, append(opts, kgo.FetchMaxBytes(fetchBytes), kgo.FetchMaxPartitionBytes(fetchBytes), kgo.MaxConcurrentFetches(1), kgo.ConsumeResetOffset(i.reset),
		kgo.FetchMaxWait(500*time.Millisecond))...)...)
	if err != nil {
		return err
	}
	i.client, i.host, i.consumed = client, c.who.Host, kadm.Offsets{}
	return nil
}

type subscription struct {
	Topics  []string `json:"topics,omitempty"`
	Pattern string   `json:"topic_pattern,omitempty"`
}

func (c *call) subscribe() (any, error) {
	var req subscription
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	if (len(req.Topics) == 0) == (req.Pattern == "") {
		return nil, errorf(codeUnprocessable, "A subscription has either topics or a topic_pattern")
	}
	if len(req.Topics) > maxTopics {
		return nil, errorf(codeUnprocessable, "A subscription has at most %d topics", maxTopics)
	}
	if _, err := pattern.Compile(req.Pattern); err != nil {
		return nil, errorf(codeUnprocessable, "The topic_pattern cannot be used: %.1000v", err)
	}
	return with(c, func(i *instance) (any, error) {
		if len(i.assigned) > 0 {
			return nil, errorf(http.StatusConflict, "Subscription to topics, partitions and pattern are mutually exclusive.")
		}
		opts := []kgo.Opt{kgo.ConsumerGroup(i.group), kgo.ConsumeTopics(req.Topics...)}
		if req.Pattern != "" {
			opts = append(opts, kgo.ConsumeTopics("^(?:"+req.Pattern+")$"), kgo.ConsumeRegex())
		}
		commit := kgo.DisableAutoCommit()
		if i.autoCommit {
			commit = kgo.AutoCommitMarks()
		}
		opts = append(opts, commit)
		if err := i.start(c, opts...); err != nil {
			return nil, errorf(codeUnprocessable, "%v", err)
		}
		i.topics, i.pattern = req.Topics, req.Pattern
		return noContent{}, nil
	})
}

func (c *call) subscription() (any, error) {
	return with(c, func(i *instance) (any, error) {
		return map[string][]string{"topics": append([]string{}, i.topics...)}, nil
	})
}

func (c *call) unsubscribe() (any, error) {
	return with(c, func(i *instance) (any, error) {
		i.stop()
		return noContent{}, nil
	})
}

// assign has the instance read some partitions, without the group's distribution. It goes on where the group has committed.
func (c *call) assign() (any, error) {
	var req struct {
		Partitions []topicPartition `json:"partitions"`
	}
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	topics := map[string]bool{}
	for _, p := range req.Partitions {
		topics[p.Topic] = true
	}
	if len(req.Partitions) > maxPartitions || len(topics) > maxTopics {
		return nil, errorf(codeUnprocessable, "An assignment has at most %d partitions of %d topics", maxPartitions, maxTopics)
	}
	return with(c, func(i *instance) (any, error) {
		if len(i.topics) > 0 || i.pattern != "" {
			return nil, errorf(http.StatusConflict, "Subscription to topics, partitions and pattern are mutually exclusive.")
		}
		committed, err := asking(c, func(ctx context.Context, a *kadm.Client) (kadm.OffsetResponses, error) {
			return a.FetchOffsets(ctx, i.group)
		})
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			return nil, err
		}
		starts := map[string]map[int32]kgo.Offset{}
		for _, p := range req.Partitions {
			if starts[p.Topic] == nil {
				starts[p.Topic] = map[int32]kgo.Offset{}
			}
			starts[p.Topic][p.Partition] = i.reset
			if o, ok := committed.Lookup(p.Topic, p.Partition); ok && o.Err == nil && o.At >= 0 {
				starts[p.Topic][p.Partition] = kgo.NewOffset().At(o.At)
			}
		}
		if err := i.start(c, kgo.ConsumePartitions(starts)); err != nil {
			return nil, err
		}
		i.assigned = req.Partitions
		return noContent{}, nil
	})
}

func (c *call) assignments() (any, error) {
	return with(c, func(i *instance) (any, error) {
		return map[string][]topicPartition{"partitions": append([]topicPartition{}, i.assigned...)}, nil
	})
}

type offsetV2 struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata"`
}

func (c *call) seek() (any, error) {
	var req struct {
		Offsets []offsetV2 `json:"offsets"`
	}
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	return c.move(func(*instance) (kadm.Offsets, error) {
		to := kadm.Offsets{}
		for _, o := range req.Offsets {
			to.AddOffset(o.Topic, o.Partition, o.Offset, -1)
		}
		return to, nil
	})
}

func (c *call) seekToBeginning() (any, error) {
	return c.seekTo((*kadm.Client).ListStartOffsets)
}

func (c *call) seekToEnd() (any, error) { return c.seekTo((*kadm.Client).ListEndOffsets) }

func (c *call) seekTo(list func(*kadm.Client, context.Context, ...string) (kadm.ListedOffsets, error)) (any, error) {
	var req struct {
		Partitions []topicPartition `json:"partitions"`
	}
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	return c.move(func(i *instance) (kadm.Offsets, error) {
		to := kadm.Offsets{}
		for _, p := range req.Partitions {
			listed, err := list(kadm.NewClient(i.client), c.Context(), p.Topic)
			if err != nil {
				return nil, err
			}
			o, ok := listed.Lookup(p.Topic, p.Partition)
			if !ok {
				return nil, errorf(codePartitionNotFound, "Partition not found.")
			}
			if o.Err != nil {
				return nil, o.Err
			}
			to.AddOffset(p.Topic, p.Partition, o.Offset, -1)
		}
		return to, nil
	})
}

// move has the instance go on at other offsets.
func (c *call) move(offsets func(*instance) (kadm.Offsets, error)) (any, error) {
	return with(c, func(i *instance) (any, error) {
		if i.client == nil {
			return nil, errorf(http.StatusConflict, "The instance has no partitions yet")
		}
		to, err := offsets(i)
		if err != nil {
			return nil, err
		}
		if err := i.setOffsets(to); err != nil {
			return nil, err
		}
		i.pending = slices.DeleteFunc(i.pending, func(r *kgo.Record) bool {
			_, moved := to.Lookup(r.Topic, r.Partition)
			return moved
		})
		return noContent{}, nil
	})
}

// setOffsets has the client go on at other offsets. The library's SetOffsets skips, without an error, partitions in which the
// client has no position yet.
func (i *instance) setOffsets(to kadm.Offsets) error {
	inGroup := i.client.CommittedOffsets() // has all partitions with a position
	for _, o := range to.Sorted() {
		if _, ok := inGroup[o.Topic][o.Partition]; !ok && !slices.Contains(i.assigned, topicPartition{o.Topic, o.Partition}) {
			return errorf(http.StatusConflict, "The instance has no position in %.300s-%d: read from it first, or use an assignment", o.Topic, o.Partition)
		}
	}
	if len(i.assigned) == 0 {
		i.client.SetOffsets(epochOffsets(to))
		return nil
	}
	partitions := map[string][]int32{}
	to.Each(func(o kadm.Offset) { partitions[o.Topic] = append(partitions[o.Topic], o.Partition) })
	i.client.RemoveConsumePartitions(partitions)
	i.client.AddConsumePartitions(to.KOffsets())
	return nil
}

type recordV2 struct {
	Topic     string          `json:"topic"`
	Key       json.RawMessage `json:"key"`
	Value     json.RawMessage `json:"value"`
	Partition int32           `json:"partition"`
	Offset    int64           `json:"offset"`
}

// records returns what has come, or an empty list when the time for it is over. With auto.commit.enable the offsets of what the client has got are
// committed later; records of an answer that was not sent whole come again.
func (c *call) records() (any, error) {
	wanted, err := formatOf(c.acceptedFormat())
	if err != nil {
		return nil, errorf(http.StatusNotAcceptable, "HTTP 406 Not Acceptable: want application/vnd.kafka.FORMAT.v2+json with the format "+formatNames)
	}
	most := maxPollBytes
	if text := c.URL.Query().Get("max_bytes"); text != "" {
		if n, err := strconv.Atoi(text); err != nil || n < 0 {
			return nil, errorf(http.StatusBadRequest, "max_bytes is a number")
		} else if n > 0 {
			most = min(n, most)
		}
	}
	return with(c, func(i *instance) (any, error) {
		if i.client == nil {
			return nil, errorf(http.StatusConflict, "The instance has neither a subscription nor partitions")
		}
		if wanted != i.format {
			return nil, errorf(codeWrongFormat, "The requested embedded data format does not match the deserializer for this consumer instance")
		}
		wait := i.pollTime
		if text := c.URL.Query().Get("timeout"); text != "" {
			ms, err := strconv.ParseInt(text, 10, 64)
			if err != nil || ms < 0 {
				return nil, errorf(http.StatusBadRequest, "timeout is a number of milliseconds")
			}
			wait = time.Duration(min(ms, (patience-time.Second).Milliseconds())) * time.Millisecond
		}
		if len(i.pending) == 0 {
			if err := i.poll(c.Context(), wait); err != nil {
				return nil, err
			}
		}
		return i.answer(c, most)
	})
}

// acceptedFormat returns the content type that the client wants.
func (c *call) acceptedFormat() string {
	for accepted := range strings.SplitSeq(strings.Join(c.Header.Values("Accept"), ","), ",") {
		if accepted = strings.TrimSpace(accepted); strings.HasPrefix(accepted, "application/vnd.kafka.") {
			return accepted
		}
	}
	return "application/vnd.kafka.binary.v2+json"
}

func (i *instance) poll(ctx context.Context, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	fetches := i.client.PollRecords(ctx, 10_000)
	i.pending = fetches.Records()
	for _, f := range fetches.Errors() {
		switch {
		case len(i.pending) > 0, errors.Is(f.Err, context.DeadlineExceeded), errors.Is(f.Err, context.Canceled), errors.Is(f.Err, errNextFetch):
		case errors.Is(f.Err, errLargeBatch):
			return errorf(codeKafka, "The next records of %s-%d cannot be read (%v): read them with a Kafka client, or go on behind them", f.Topic, f.Partition, errLargeBatch)
		default:
			return f.Err
		}
	}
	return nil
}

func (i *instance) answer(c *call, most int) (any, error) {
	schemas, err := c.schemas()
	if err != nil {
		return nil, err
	}
	out, size := []recordV2{}, 0
	for _, r := range i.pending {
		if size+len(r.Key)+len(r.Value) > most && len(out) > 0 {
			break
		}
		if err := i.checkHost(c, acl.Topic(r.Topic)); err != nil {
			return nil, err
		}
		key, keyErr := i.format.encode(r.Key, schemas)
		value, err := i.format.encode(r.Value, schemas)
		if err = cmp.Or(keyErr, err); err != nil {
			if len(out) > 0 {
				break // the next request is told
			}
			return nil, unreadable(r, public(err))
		}
		if size += len(r.Key) + len(r.Value); i.format.hasSchemas() {
			size += max(0, len(key)+len(value)-len(r.Key)-len(r.Value)) // the JSON can be much longer
		}
		out = append(out, recordV2{r.Topic, key, value, r.Partition, r.Offset})
	}
	if err := c.Context().Err(); err != nil {
		return nil, err // the client may be gone, and a write would not tell; the records stay
	}
	c.w.Header().Set("Content-Type", fmt.Sprintf("application/vnd.kafka.%s.v2+json", i.format))
	e := json.NewEncoder(c.w)
	e.SetEscapeHTML(false)
	if err := errors.Join(e.Encode(out), http.NewResponseController(c.w).Flush()); err != nil {
		return answered, nil // the client is gone; the records stay
	}
	sent := i.pending[:len(out)]
	i.pending = i.pending[len(out):]
	for _, r := range sent {
		i.consumed.AddOffset(r.Topic, r.Partition, r.Offset+1, r.LeaderEpoch)
	}
	switch {
	case !i.autoCommit || len(sent) == 0:
	case len(i.assigned) == 0:
		i.client.MarkCommitRecords(sent...)
	default:
		kadm.NewClient(i.client).CommitOffsets(c.Context(), i.group, i.consumed) // what fails is committed with the next records
	}
	return answered, nil
}

// unreadable returns the answer for a record that cannot be converted. The instance stays before it.
func unreadable(r *kgo.Record, e *Error) error {
	if e.Code/100 != http.StatusUnprocessableEntity {
		return e // rights are missing, or the registry does not answer
	}
	return errorf(codeKafka, "The record at offset %d of %s-%d cannot be read (%s): read it with an instance of the format binary, or go on behind it", r.Offset, r.Topic, r.Partition, e.Message)
}

// commit commits the offsets that the request names as processed, or without any all that the instance has returned.
func (c *call) commit() (any, error) {
	var req struct {
		Offsets []offsetV2 `json:"offsets"`
	}
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	return with(c, func(i *instance) (any, error) {
		if i.client == nil {
			return nil, errorf(http.StatusConflict, "The instance has neither a subscription nor partitions")
		}
		offsets := i.consumed
		if len(req.Offsets) > 0 {
			offsets = kadm.Offsets{}
			for _, o := range req.Offsets {
				offsets.Add(kadm.Offset{Topic: o.Topic, Partition: o.Partition, At: o.Offset + 1, LeaderEpoch: -1, Metadata: o.Metadata})
			}
		}
		if len(offsets) == 0 {
			return noContent{}, nil
		}
		if len(i.assigned) == 0 {
			var failed error
			i.client.CommitOffsetsSync(c.Context(), epochOffsets(offsets), func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
				failed = err
				if err != nil {
					return
				}
				for _, t := range resp.Topics {
					for _, p := range t.Partitions {
						failed = errors.Join(failed, kerr.ErrorForCode(p.ErrorCode))
					}
				}
			})
			return noContent{}, failed
		}
		resp, err := kadm.NewClient(i.client).CommitOffsets(c.Context(), i.group, offsets)
		for _, r := range resp.Sorted() {
			err = errors.Join(err, r.Err)
		}
		return noContent{}, err
	})
}

func epochOffsets(offsets kadm.Offsets) map[string]map[int32]kgo.EpochOffset {
	out := map[string]map[int32]kgo.EpochOffset{}
	offsets.Each(func(o kadm.Offset) {
		if out[o.Topic] == nil {
			out[o.Topic] = map[int32]kgo.EpochOffset{}
		}
		out[o.Topic][o.Partition] = kgo.EpochOffset{Epoch: o.LeaderEpoch, Offset: o.At}
	})
	return out
}

func (c *call) committed() (any, error) {
	var req struct {
		Partitions []topicPartition `json:"partitions"`
	}
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	return with(c, func(i *instance) (any, error) {
		committed, err := asking(c, func(ctx context.Context, a *kadm.Client) (kadm.OffsetResponses, error) {
			return a.FetchOffsets(ctx, i.group)
		})
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			return nil, err
		}
		out := []offsetV2{}
		for _, p := range req.Partitions {
			if o, ok := committed.Lookup(p.Topic, p.Partition); ok && o.Err == nil && o.At >= 0 {
				out = append(out, offsetV2{p.Topic, p.Partition, o.At, o.Metadata})
			}
		}
		return map[string][]offsetV2{"offsets": out}, nil
	})
}
