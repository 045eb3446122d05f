package mirror

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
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

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// requestTimeout limits a connection attempt, and the time for which a request to the source may bring no byte.
	requestTimeout = 8 * time.Second
	// requestLimit ends a request other than a fetch even though bytes arrive.
	requestLimit = 2 * time.Minute
	// maxIdle is the number of connections to one broker that stay open for such requests. The loops of a link ask at
	// the same time.
	maxIdle = 4
	// requestsAtOnce is the number of brokers that one question goes to at the same time.
	requestsAtOnce = 16
	// resourcesInRequest is the number of topics or groups in one DescribeConfigs.
	resourcesInRequest = 500
	// maxSourceBrokers bounds the connections that a source can make this broker open.
	maxSourceBrokers = 1000

	fetchVersion    = 13 // the first with topic ids
	metadataVersion = 12

	readUncommitted, readCommitted int8 = 0, 1
)

// source sends requests to the source of a mirror. It is safe for concurrent use.
//
// It only reads. Fetchers get connections of their own from connect; all other requests share the idle ones.
type source struct {
	bootstrap []string
	clusterID string // empty while a mirror is being created
	dialer    func() (*interbroker.Dialer, error)
	view      atomic.Pointer[view] // the last one; nil before the first

	mu   sync.Mutex
	idle map[string][]*interbroker.Conn // by address; nil after close
}

// view is the source's metadata at one time. It is immutable.
//
// It comes from one broker, and may be out of date. So nothing is deleted because a view lacks it, and each request
// names the leader epoch that the view has.
type view struct {
	from      string // the address that has responded
	clusterID string
	brokers   map[int32]string
	topics    map[string]*kmsg.MetadataResponseTopic // with the partitions in order
}

// newSource opens no connection. An error in the login shows with the first request.
func (s *Service) newSource(m *metadata.Mirror) *source {
	// Files are read again each minute, so that a renewed certificate is used.
	var mu sync.Mutex
	var dialer *interbroker.Dialer
	var made time.Time
	return &source{bootstrap: config.BootstrapAddresses(m.From), clusterID: m.SourceCluster,
		idle: map[string][]*interbroker.Conn{},
		dialer: func() (_ *interbroker.Dialer, err error) {
			mu.Lock()
			defer mu.Unlock()
			if dialer == nil || time.Since(made) > time.Minute {
				old := dialer
				if dialer, err = newDialer(s.Network, m, s.Config().IsStrict()); err == nil {
					dialer.KeepToken(old)
				}
				made = time.Now()
			}
			return dialer, err
		}}
}

// newDialer makes the login from a mirror's properties. The brokers use it with their own permissions on files and their own
// environment, so it rejects the properties that would hand a secret of the broker to the source.
func newDialer(network env.Network, m *metadata.Mirror, isStrict bool) (*interbroker.Dialer, error) {
	var props []config.Property
	for name, value := range m.Client {
		if !clientconf.Known(name) || strings.HasPrefix(name, bearer.AssertionPrefix) {
			return nil, fmt.Errorf("a mirror cannot use the client property %s", name)
		}
		props = append(props, config.Property{Name: name, Value: value})
	}
	endpoint := strings.TrimSpace(m.Client["sasl.oauthbearer.token.endpoint.url"])
	if endpoint != "" && !strings.HasPrefix(endpoint, "http") {
		return nil, errors.New("the token endpoint of a mirror must be an http or https URL: " +
			"a file of the broker is not sent to another cluster")
	}
	c, err := clientconf.Parse(props, clientconf.Options{NoTicketCache: true, IsStrict: isStrict, Getenv: func(name string) string {
		if name == "KRB5_CONFIG" {
			return os.Getenv(name)
		}
		return "" // the broker's own logins are not for the source
	}})
	if err != nil {
		return nil, err
	}
	if isStrict {
		if err := checkStrictLogin(m, c.TLS, endpoint); err != nil {
			return nil, err
		}
	}
	return interbroker.NewForeignDialer(network, cmp.Or(c.ClientID, "barnabas-mirror-"+m.Name), c.TLS, c.HostRule, c.Mechanism), nil
}

// checkStrictLogin rejects what security.profile=strict does not allow on this cluster's own listeners either.
func checkStrictLogin(m *metadata.Mirror, settings *tls.Config, tokenEndpoint string) error {
	algorithm, isSet := m.Client["ssl.endpoint.identification.algorithm"]
	skipsHostNames := isSet && strings.TrimSpace(algorithm) == ""
	hasWeakCipher := slices.ContainsFunc(config.SplitCSV(m.Client["ssl.cipher.suites"]), config.IsWeakCipher)
	switch {
	case settings == nil || skipsHostNames:
		return errors.New("security.profile=strict needs TLS to the source, with the check of host names")
	case settings.MinVersion < tls.VersionTLS12 || hasWeakCipher:
		return errors.New("security.profile=strict needs TLS 1.2 or later to the source, without weak cipher suites")
	case tokenEndpoint != "" && !config.IsProtectedURL(tokenEndpoint):
		return errors.New("security.profile=strict needs https for the token endpoint, which gets the client secret")
	}
	return nil
}

// connect returns a connection to a broker that has shown the source's cluster id. After a switch, an address may lead
// elsewhere.
//
// Without that check, a mirror whose old address has been given to this cluster would copy from itself.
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
	resp, err := brokersRequest().RequestWith(ctx, conn)
	switch {
	case err != nil:
	case conn.LowerVersion(&fetch) != nil || fetch.Version < fetchVersion:
		err = fmt.Errorf("%s cannot fetch by topic id, as Apache Kafka can since 3.1", address)
	case s.clusterID != "" && text(resp.ClusterID) != s.clusterID:
		err = fmt.Errorf("%s belongs to the cluster %.50q, and the source is %s", address, text(resp.ClusterID), s.clusterID)
	default:
		return conn, nil
	}
	_ = conn.Close()
	return nil, err
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// brokersRequest asks for the metadata without topics.
func brokersRequest() *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{Version: metadataVersion, Topics: []kmsg.MetadataRequestTopic{}}
}

// silenceWatch ends a request when no bytes come. A deadline for the whole response would end every large one on a slow
// link.
type silenceWatch struct {
	ctx    context.Context // for the request
	cancel context.CancelCauseFunc
	timer  *time.Timer
	limit  time.Duration
}

var errSilent = errors.New("the source does not respond")

// watchSilence starts a watch. Its caller must call end.
func watchSilence(ctx context.Context, limit time.Duration) *silenceWatch {
	w := &silenceWatch{limit: limit}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.timer = time.AfterFunc(limit, func() { w.cancel(errSilent) })
	return w
}

// onReceive serves as interbroker.Conn.OnReceive.
func (w *silenceWatch) onReceive(int) { w.timer.Reset(w.limit) }

// end takes the error of the request, and returns it in plain words if the watch has caused it.
func (w *silenceWatch) end(err error) error {
	w.timer.Stop()
	w.cancel(nil)
	if err != nil && errors.Is(context.Cause(w.ctx), errSilent) {
		return fmt.Errorf("%w for %v", errSilent, w.limit)
	}
	return err
}

// ask sends a request that only reads.
//
// It fails after requestTimeout without a byte, and after requestLimit in any case.
func ask[T kmsg.Response](ctx context.Context, s *source, address string, req kmsg.Request) (none T, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	watch := watchSilence(ctx, requestTimeout)
	resp, err := s.request(watch, address, req)
	if err := watch.end(err); err != nil {
		return none, err
	}
	return resp.(T), nil
}

// request tries an idle connection, and then a new one. The request may so arrive twice.
func (s *source) request(watch *silenceWatch, address string, req kmsg.Request) (kmsg.Response, error) {
	try := func(conn *interbroker.Conn) (kmsg.Response, error) {
		conn.OnReceive = watch.onReceive
		resp, err := conn.Request(watch.ctx, req)
		if err != nil {
			_ = conn.Close()
			return nil, err
		}
		s.putIdle(address, conn)
		return resp, nil
	}
	if conn := s.takeIdle(address); conn != nil {
		if resp, err := try(conn); err == nil { // if not, the source may have closed it while it was idle
			return resp, nil
		}
	}
	conn, err := s.connect(watch.ctx, address)
	if err != nil {
		return nil, err
	}
	return try(conn)
}

func (s *source) takeIdle(address string) *interbroker.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.idle[address]
	if len(all) == 0 {
		return nil
	}
	s.idle[address] = all[:len(all)-1]
	if len(all) == 1 {
		delete(s.idle, address)
	}
	return all[len(all)-1]
}

// putIdle keeps a connection for the next request, or closes it if there are enough.
func (s *source) putIdle(address string, conn *interbroker.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	hasRoom := len(s.idle[address]) < maxIdle && len(s.idle) < maxSourceBrokers
	if s.idle == nil || !hasRoom {
		_ = conn.Close()
		return
	}
	s.idle[address] = append(s.idle[address], conn)
}

func (s *source) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, all := range s.idle {
		for _, conn := range all {
			_ = conn.Close()
		}
	}
	s.idle = nil
}

// addresses returns some known brokers and then the bootstrap addresses. Their order is random, so that a broker that
// is cut off cannot keep the view old.
func (s *source) addresses() []string {
	shuffled := func(all []string) []string {
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		return all
	}
	var known []string
	if last := s.view.Load(); last != nil {
		known = shuffled(slices.Collect(maps.Values(last.brokers)))
	}
	return append(known[:min(len(known), 3)], shuffled(slices.Clone(s.bootstrap))...)
}

// isReachable reports whether a broker of the source responds before ctx ends.
//
// It asks several at once. After a disaster most addresses do not respond at all, and asking them in turn would delay
// the failover.
func (s *source) isReachable(ctx context.Context) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var hasResponded atomic.Bool
	addresses := s.addresses()
	inParallel(len(addresses), requestsAtOnce, func(i int) {
		if _, err := ask[*kmsg.MetadataResponse](ctx, s, addresses[i], brokersRequest()); err == nil {
			hasResponded.Store(true)
			cancel()
		}
	})
	return hasResponded.Load()
}

// refresh reads the source's metadata.
//
// It asks one address after another, and publishes the first useful response. withPermissions asks for the operations that the
// mirror's user may do on each topic (KIP-430).
func (s *source) refresh(ctx context.Context, withPermissions bool) (v *view, err error) {
	for _, address := range s.addresses() {
		var resp *kmsg.MetadataResponse
		req := &kmsg.MetadataRequest{Version: metadataVersion, IncludeTopicAuthorizedOperations: withPermissions}
		if resp, err = ask[*kmsg.MetadataResponse](ctx, s, address, req); err != nil {
			continue
		}
		if len(resp.Brokers) == 0 || len(resp.Brokers) > maxSourceBrokers {
			err = fmt.Errorf("%s names %d brokers", address, len(resp.Brokers))
			continue
		}
		v = newView(address, resp)
		s.view.Store(v)
		return v, nil
	}
	if errors.Is(err, io.EOF) { // a broker closes the connection of a client that lacks either
		err = fmt.Errorf("%w; the source may expect TLS or a login, see --from-config of `barnabas mirror create`", err)
	}
	return nil, err
}

// newView leaves out Kafka's internal topics, and those with an error.
func newView(from string, resp *kmsg.MetadataResponse) *view {
	v := &view{from: from, clusterID: text(resp.ClusterID), brokers: map[int32]string{},
		topics: map[string]*kmsg.MetadataResponseTopic{}}
	for _, b := range resp.Brokers {
		v.brokers[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	for i, t := range resp.Topics {
		isWhole := t.ErrorCode == 0 && len(t.Partitions) > 0
		if !isWhole || t.IsInternal || metadata.InvalidTopicName(text(t.Topic)) != "" {
			continue
		}
		slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
		v.topics[*t.Topic] = &resp.Topics[i]
	}
	return v
}

// leader is the leader of a partition at the source.
type leader struct {
	address string
	epoch   int32
}

var errNoView = errors.New("the source has not responded yet")

// leaderOf returns the leader of the source's partition that belongs to partition n of t.
//
// A topic that the source does not list is only an error: it may be a revoked permission, or an old view. A topic with another
// id is a divergence.
func (v *view) leaderOf(t *metadata.Topic, n int32) (leader, error) {
	if v == nil {
		return leader{}, errNoView
	}
	switch theirs := v.topics[t.Name]; {
	case theirs == nil:
		return leader{}, errors.New("the source has deleted the topic, or hides it from the mirror's user")
	case theirs.TopicID != t.ID && theirs.TopicID != [16]byte{}:
		return leader{}, diverged(true, "the source has deleted the topic and created it again")
	}
	return v.leaderByName(t.Name, n)
}

// leaderByName returns the leader of a partition of a topic that the view has.
func (v *view) leaderByName(topic string, n int32) (leader, error) {
	if partitions := v.topics[topic].Partitions; int(n) < len(partitions) {
		at := leader{v.brokers[partitions[n].Leader], partitions[n].LeaderEpoch}
		if at.address != "" && at.epoch >= 0 {
			return at, nil
		}
	}
	return leader{}, errors.New("the partition has no leader at the source")
}

type listedOffset = kmsg.ListOffsetsResponseTopicPartition

// listOffsetsRequest names the leader epoch of each partition, so that a deposed leader responds with an error and not
// with an old offset.
func listOffsetsRequest(epochs map[protocol.TopicPartition]int32, timestamp int64,
	isolation int8) *kmsg.ListOffsetsRequest {
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for tp, epoch := range epochs {
		byTopic[tp.Topic] = append(byTopic[tp.Topic],
			kmsg.ListOffsetsRequestTopicPartition{Partition: tp.Partition, CurrentLeaderEpoch: epoch, Timestamp: timestamp})
	}
	req := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, IsolationLevel: isolation}
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: partitions})
	}
	return req
}

// addListed adds the offsets of a response, and returns one of its errors.
//
// An offset out of range is left out like an error. A log that started there would leave no room for records.
func addListed(to map[protocol.TopicPartition]listedOffset, resp *kmsg.ListOffsetsResponse) (err error) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				err = errorOf(p.ErrorCode)
			} else if p.Offset >= 0 && p.Offset <= maxOffset {
				to[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p
			}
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

// listOffsets asks all leaders at once. It returns the offsets that it has got, and an error if any is missing.
func (s *source) listOffsets(ctx context.Context, leaders map[protocol.TopicPartition]leader, timestamp int64,
	isolation int8) (map[protocol.TopicPartition]listedOffset, error) {
	byAddress := map[string]map[protocol.TopicPartition]int32{}
	for tp, l := range leaders {
		putNested(byAddress, l.address, tp, l.epoch)
	}
	addresses := sortedKeys(byAddress)
	responses, errs := make([]*kmsg.ListOffsetsResponse, len(addresses)), make([]error, len(addresses))
	inParallel(len(addresses), requestsAtOnce, func(i int) {
		req := listOffsetsRequest(byAddress[addresses[i]], timestamp, isolation)
		responses[i], errs[i] = ask[*kmsg.ListOffsetsResponse](ctx, s, addresses[i], req)
	})
	listed := map[protocol.TopicPartition]listedOffset{}
	for i, resp := range responses {
		if errs[i] == nil {
			errs[i] = addListed(listed, resp)
		}
	}
	for tp := range leaders {
		if _, ok := listed[tp]; !ok {
			return listed, cmp.Or(cmp.Or(errs...), error(protocol.ErrOffsetNotAvailable))
		}
	}
	return listed, nil
}
