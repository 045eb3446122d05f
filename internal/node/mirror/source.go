package mirror

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// requestTimeout limits a connection attempt or a request to the source.
	requestTimeout = 8 * time.Second
	// maxSourceBrokers bounds the connections that a source can make this broker open.
	maxSourceBrokers = 1000

	fetchVersion    = 13 // the first with topic ids
	metadataVersion = 12

	readUncommitted, readCommitted int8 = 0, 1
)

// source sends requests to the source of a mirror. It is safe for concurrent use.
type source struct {
	bootstrap []string
	clusterID string // empty while a mirror is being created
	dialer    func() (*interbroker.Dialer, error)
	view      atomic.Pointer[view] // the last one; nil before the first

	mu   sync.Mutex
	idle map[string]*interbroker.Conn // by address; nil after close
}

// view is the source's metadata at one time. It is immutable.
type view struct {
	from      string // the address that has answered
	clusterID string
	brokers   map[int32]string
	topics    map[string]*kmsg.MetadataResponseTopic // with the partitions in order
}

func (s *Service) newSource(m *metadata.Mirror) *source {
	// Files are read again each minute, so that a renewed certificate is used.
	var mu sync.Mutex
	var dialer *interbroker.Dialer
	var made time.Time
	return &source{bootstrap: strings.Split(m.From, ","), clusterID: m.SourceCluster, idle: map[string]*interbroker.Conn{},
		dialer: func() (_ *interbroker.Dialer, err error) {
			mu.Lock()
			defer mu.Unlock()
			if dialer == nil || time.Since(made) > time.Minute {
				dialer, err = newDialer(m, s.Config().IsStrict())
				made = time.Now()
			}
			return dialer, err
		}}
}

func newDialer(m *metadata.Mirror, isStrict bool) (*interbroker.Dialer, error) {
	var props []config.Property
	for name, value := range m.Client {
		if !clientconf.Known(name) {
			return nil, fmt.Errorf("a mirror cannot use the client property %s", name)
		}
		props = append(props, config.Property{Name: name, Value: value})
	}
	endpoint := strings.TrimSpace(m.Client["sasl.oauthbearer.token.endpoint.url"])
	if endpoint != "" && !strings.HasPrefix(endpoint, "http") {
		return nil, errors.New("the token endpoint of a mirror must be an http or https URL: a file of the broker is not sent to another cluster")
	}
	c, err := clientconf.Parse(props, clientconf.Options{NoTicketCache: true, Getenv: func(name string) string {
		if name == "KRB5_CONFIG" {
			return os.Getenv(name)
		}
		return "" // the broker's own logins are not for the source
	}})
	if err != nil {
		return nil, err
	}
	switch algorithm, isSet := m.Client["ssl.endpoint.identification.algorithm"]; {
	case !isStrict:
	case c.TLS == nil || isSet && strings.TrimSpace(algorithm) == "":
		return nil, errors.New("security.profile=strict needs TLS to the source, with the check of host names")
	case c.TLS.MinVersion < tls.VersionTLS12 || slices.ContainsFunc(config.SplitCSV(m.Client["ssl.cipher.suites"]), config.IsWeakCipher):
		return nil, errors.New("security.profile=strict needs TLS 1.2 or later to the source, without weak cipher suites")
	case endpoint != "" && !config.IsProtectedURL(endpoint):
		return nil, errors.New("security.profile=strict needs https for the token endpoint, which gets the client secret")
	}
	return interbroker.NewForeignDialer(cmp.Or(c.ClientID, "barnabas-mirror-"+m.Name), c.TLS, c.Mechanism), nil
}

// connect returns a connection to a broker that has shown the source's cluster id. After a switch, an address may lead elsewhere.
func (s *source) connect(ctx context.Context, address string) (*interbroker.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	dialer, err := s.dialer()
	if err != nil {
		return nil, err
	}
	conn, err := dialer.Connect(ctx, address)
	if err != nil {
		return nil, err
	}
	fetch := kmsg.FetchRequest{Version: fetchVersion}
	resp, err := (&kmsg.MetadataRequest{Version: metadataVersion, Topics: []kmsg.MetadataRequestTopic{}}).RequestWith(ctx, conn)
	switch {
	case err != nil:
	case conn.LowerVersion(&fetch) != nil || fetch.Version < fetchVersion:
		err = fmt.Errorf("%s cannot fetch by topic id, as Apache Kafka can since 3.1", address)
	case s.clusterID != "" && text(resp.ClusterID) != s.clusterID:
		err = fmt.Errorf("%s belongs to the cluster %.50q, and the source is %s", address, text(resp.ClusterID), s.clusterID)
	default:
		return conn, nil
	}
	conn.Close()
	return nil, err
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// ask sends a request that only reads.
func ask[T kmsg.Response](ctx context.Context, s *source, address string, req kmsg.Request) (none T, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s.mu.Lock()
	conn := s.idle[address]
	delete(s.idle, address)
	s.mu.Unlock()
	var resp kmsg.Response
	if conn != nil {
		if resp, err = conn.Request(ctx, req); err != nil {
			conn.Close()
		}
	}
	if conn == nil || err != nil { // the source may have closed the idle connection
		if conn, err = s.connect(ctx, address); err != nil {
			return none, err
		}
		if resp, err = conn.Request(ctx, req); err != nil {
			conn.Close()
			return none, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle != nil && s.idle[address] == nil && len(s.idle) < maxSourceBrokers {
		s.idle[address] = conn
	} else {
		conn.Close()
	}
	return resp.(T), nil
}

func (s *source) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range s.idle {
		conn.Close()
	}
	s.idle = nil
}

// refresh reads the source's metadata. It asks the brokers in random order, so that one that is cut off cannot keep the view old.
func (s *source) refresh(ctx context.Context, withRights bool) (v *view, err error) {
	shuffled := func(all []string) []string {
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		return all
	}
	addresses := shuffled(slices.Clone(s.bootstrap))
	if last := s.view.Load(); last != nil {
		known := shuffled(slices.Collect(maps.Values(last.brokers)))
		addresses = append(known[:min(len(known), 3)], addresses...)
	}
	for _, address := range addresses {
		var resp *kmsg.MetadataResponse
		req := &kmsg.MetadataRequest{Version: metadataVersion, IncludeTopicAuthorizedOperations: withRights}
		if resp, err = ask[*kmsg.MetadataResponse](ctx, s, address, req); err != nil {
			continue
		}
		if len(resp.Brokers) == 0 || len(resp.Brokers) > maxSourceBrokers {
			err = fmt.Errorf("%s names %d brokers", address, len(resp.Brokers))
			continue
		}
		v = &view{from: address, clusterID: text(resp.ClusterID), brokers: map[int32]string{}, topics: map[string]*kmsg.MetadataResponseTopic{}}
		for _, b := range resp.Brokers {
			v.brokers[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
		}
		for i, t := range resp.Topics {
			if t.ErrorCode == 0 && !t.IsInternal && len(t.Partitions) > 0 && metadata.InvalidTopicName(text(t.Topic)) == "" {
				slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
				v.topics[*t.Topic] = &resp.Topics[i]
			}
		}
		s.view.Store(v)
		return v, nil
	}
	return nil, err
}

// leader is the leader of a partition at the source.
type leader struct {
	address string
	epoch   int32
}

// leaderOf returns the leader of the source's partition that belongs to partition n of t.
func (v *view) leaderOf(t *metadata.Topic, n int32) (leader, error) {
	if v == nil {
		return leader{}, errors.New("the source has not answered yet")
	}
	switch theirs := v.topics[t.Name]; {
	case theirs == nil:
		return leader{}, errors.New("the source has deleted the topic, or hides it from the mirror's user")
	case theirs.TopicID != t.ID && theirs.TopicID != [16]byte{}:
		return leader{}, diverged(true, "the source has deleted the topic and created it again")
	case int(n) >= len(theirs.Partitions) || v.brokers[theirs.Partitions[n].Leader] == "" || theirs.Partitions[n].LeaderEpoch < 0:
		return leader{}, errors.New("the partition has no leader at the source")
	default:
		return leader{v.brokers[theirs.Partitions[n].Leader], theirs.Partitions[n].LeaderEpoch}, nil
	}
}

type listedOffset = kmsg.ListOffsetsResponseTopicPartition

func listOffsetsRequest(epochs map[protocol.TopicPartition]int32, timestamp int64, isolation int8) *kmsg.ListOffsetsRequest {
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for tp, epoch := range epochs {
		byTopic[tp.Topic] = append(byTopic[tp.Topic], kmsg.ListOffsetsRequestTopicPartition{Partition: tp.Partition, CurrentLeaderEpoch: epoch, Timestamp: timestamp})
	}
	req := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, IsolationLevel: isolation}
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: partitions})
	}
	return req
}

// addListed adds the offsets of a response, and returns one of its errors.
func addListed(to map[protocol.TopicPartition]listedOffset, resp *kmsg.ListOffsetsResponse) (err error) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 && p.Offset >= 0 && p.Offset <= maxOffset {
				to[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p
			}
			err = cmp.Or(err, errorOf(p.ErrorCode))
		}
	}
	return err
}

func errorOf(code int16) error {
	if code == 0 {
		return nil
	}
	return protocol.ErrorCode(code)
}

// listOffsets returns the offsets that it has got, and an error if any is missing.
func (s *source) listOffsets(ctx context.Context, leaders map[protocol.TopicPartition]leader, timestamp int64, isolation int8) (listed map[protocol.TopicPartition]listedOffset, failure error) {
	byAddress := map[string]map[protocol.TopicPartition]int32{}
	for tp, l := range leaders {
		putNested(byAddress, l.address, tp, l.epoch)
	}
	listed = map[protocol.TopicPartition]listedOffset{}
	for address, epochs := range byAddress {
		resp, err := ask[*kmsg.ListOffsetsResponse](ctx, s, address, listOffsetsRequest(epochs, timestamp, isolation))
		if err == nil {
			err = addListed(listed, resp)
		}
		failure = cmp.Or(failure, err)
	}
	for tp := range leaders {
		if _, ok := listed[tp]; !ok && failure == nil {
			failure = protocol.ErrOffsetNotAvailable
		}
	}
	return listed, failure
}

// remoteLog implements sourceLog for one step.
type remoteLog struct {
	ctx    context.Context
	source *source
	tp     protocol.TopicPartition
	leader leader
	lifeMs *int64 // nil until it has been asked for
}

func (r *remoteLog) bounds() (start, highWatermark int64, err error) {
	one := map[protocol.TopicPartition]leader{r.tp: r.leader}
	starts, err := r.source.listOffsets(r.ctx, one, log.TimestampEarliest, readUncommitted)
	if err != nil {
		return 0, 0, err
	}
	ends, err := r.source.listOffsets(r.ctx, one, log.TimestampLatest, readUncommitted)
	return starts[r.tp].Offset, ends[r.tp].Offset, err
}

func (r *remoteLog) endOfEpoch(epoch int32) (int32, int64, error) {
	req := &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: r.tp.Topic,
		Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: r.tp.Partition, CurrentLeaderEpoch: r.leader.epoch, LeaderEpoch: epoch}}}}}
	resp, err := ask[*kmsg.OffsetForLeaderEpochResponse](r.ctx, r.source, r.leader.address, req)
	if err != nil {
		return 0, 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, 0, errIncomplete
	}
	p := resp.Topics[0].Partitions[0]
	return p.LeaderEpoch, p.EndOffset, errorOf(p.ErrorCode)
}

var errIncomplete = errors.New("the source's answer is incomplete")

func (r *remoteLog) tombstoneLifeMs() (int64, error) {
	if r.lifeMs != nil {
		return *r.lifeMs, nil
	}
	all, err := r.source.describeTopics(r.ctx, r.leader.address, []string{r.tp.Topic})
	if err = cmp.Or(err, all[r.tp.Topic].err); err != nil {
		return 0, err
	}
	r.lifeMs = new(tombstoneLifeMs(all[r.tp.Topic].settings))
	return *r.lifeMs, nil
}

func tombstoneLifeMs(settings map[string]string) int64 {
	life, _ := strconv.ParseInt(strings.TrimSpace(settings["delete.retention.ms"]), 10, 64) // an unknown life counts as none
	if !strings.Contains(settings["cleanup.policy"], "compact") || life < 0 {
		return math.MaxInt64
	}
	return life
}
