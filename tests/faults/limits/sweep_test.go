//go:build peers

// Package limits has the sweep at the limits of the protocol. Its tests send every API that a broker lists, at its oldest
// and newest version, with one string or list at a time at its limit. Then they ask for all that was stored, also after a
// restart.
//
// The cases come from the message structs, so a new API or field is swept without a change here. If plain values do not
// make its request valid, TestPlainRequestsSucceed fails, and the API needs a line in requests_test.go.
package limits

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
)

var seed = flag.Uint64("seed", 0, "the seed of the sample; 0 takes a new one")

const (
	superUser   = "admin"
	prefixUser  = "shop"
	waitTimeout = 2 * time.Minute
	sampleSize  = 60
)

// counts are printed at the end of the full sweep.
var counts struct{ cases, succeeded, rejected, closed, describes atomic.Int64 }

// logWatcher fails the test if the broker logs a recovered panic, a response that it cannot encode, or any other error.
type logWatcher struct{ testing.TB }

func (w logWatcher) Logf(format string, args ...any) {
	if line := fmt.Sprintf(format, args...); strings.Contains(line, "level=ERROR") {
		w.Errorf("%.600s", line)
	}
}

// target is a broker with a super user, a user with all permissions on one prefix, and a topic with a record.
type target struct {
	t        *testing.T
	broker   *brokertest.Broker
	topicID  [16]byte
	versions map[kmsg.Key][]int16 // the oldest and the newest
	keys     []kmsg.Key
	begun    int // conversations
}

func startTarget(t *testing.T) *target {
	b := &target{t: t, versions: map[kmsg.Key][]int16{}}
	b.broker = brokertest.Start(logWatcher{t}, "node.id=1", "listeners=SASL_PLAINTEXT://127.0.0.1:0",
		"security.inter.broker.protocol=SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required `+
			`username="admin" password="secret" user_admin="secret" user_shop="secret";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:"+superUser,
		"delegation.token.secret.key=a-key-for-the-tokens-of-this-test", "barnabas.audit.log.file="+filepath.Join(t.TempDir(), "audit.log"),
		"auto.create.topics.enable=false", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1", "group.streams.initial.rebalance.delay.ms=0", "connection.failed.authentication.delay.ms=0",
		"group.streams.topology.description.plugin.class=org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin")
	store := inspect.Store(b.broker)
	permissions := []metadata.ACL{{ResourceType: 2}, {ResourceType: 3}, {ResourceType: 5}} // topics, groups, transactional ids
	for i := range permissions {
		a := &permissions[i]
		a.ResourceName, a.PatternType, a.Principal, a.Host, a.Operation, a.Permission = prefix, 4, "User:"+prefixUser, "*", 2, 3
	}
	if errs, err := store.CreateACLs(t.Context(), permissions); errors.Join(append(errs, err)...) != nil {
		t.Fatal(errs, err)
	}
	conn := b.connect(superUser)
	defer conn.Close()
	for _, api := range b.must(conn, kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		b.keys = append(b.keys, kmsg.Key(api.ApiKey))
		b.versions[kmsg.Key(api.ApiKey)] = slices.Compact([]int16{api.MinVersion, api.MaxVersion})
	}
	b.must(conn, &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 60000,
		Topics: []kmsg.CreateTopicsRequestTopic{{Topic: sharedTopic, NumPartitions: 1, ReplicationFactor: 1}}})
	b.topicID = store.Image().Topic(sharedTopic).ID
	c := newConversation(0, "", b.topicID)
	for _, key := range []kmsg.Key{kmsg.Produce, kmsg.FindCoordinator} {
		b.must(conn, c.request(key, b.newest(key)))
	}
	b.must(conn, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorType: 1, CoordinatorKey: "id"})
	b.must(conn, &kmsg.FindCoordinatorRequest{Version: 6, CoordinatorType: 2, CoordinatorKeys: []string{"g:" + protocol.UUID(b.topicID).String() + ":0"}})
	return b
}

func (b *target) newest(key kmsg.Key) int16 { return slices.Max(b.versions[key]) }

// connect opens a connection, and logs in unless user is empty.
func (b *target) connect(user string) net.Conn {
	conn, err := net.Dial("tcp", b.broker.Address())
	if err != nil {
		b.t.Fatalf("the broker no longer serves: %v", err)
	}
	if user != "" {
		b.must(conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
		b.must(conn, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: plainLogin(user)})
	}
	return conn
}

// must sends a request, and ends the test if there is no response.
func (b *target) must(conn net.Conn, req kmsg.Request) kmsg.Response {
	frame, err := protocol.AppendRequest(nil, req, "sweep", 1)
	if err != nil {
		b.t.Fatal(err)
	}
	what := fmt.Sprintf("%s v%d", kmsg.NameForKey(req.Key()), req.GetVersion())
	resp := b.send(conn, what, kmsg.Key(req.Key()), req.GetVersion(), frame)
	if resp == nil {
		b.t.Fatalf("%s: the broker has closed the connection", what)
	}
	return resp
}

// send sends a frame, again while a coordinator is loading. It returns nil if the broker closes the connection.
func (b *target) send(conn net.Conn, what string, key kmsg.Key, version int16, frame []byte) kmsg.Response {
	deadline := time.Now().Add(waitTimeout)
	conn.SetDeadline(deadline)
	for {
		body, err := exchange(conn, frame)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			b.t.Fatalf("%s: no response, or no coordinator", what)
		}
		if err != nil {
			return nil
		}
		body = body[4+schema.Lookup(int16(key)).ResponseHeaderVersion(version):]
		resp := protocol.RequestForKey(int16(key)).ResponseKind()
		resp.SetVersion(version)
		if _, err := schema.CheckResponse(int16(key), version, body); err != nil || resp.ReadFrom(body) != nil {
			b.t.Fatalf("%s: the response is malformed: %v", what, err)
		}
		if bytes.Contains(body, []byte(protocol.CutMark)) {
			b.t.Errorf("%s: the broker has stored a string that it cannot send back", what)
		}
		switch firstError(reflect.ValueOf(resp)) {
		case protocol.ErrCoordinatorLoadInProgress, protocol.ErrNotCoordinator, protocol.ErrConcurrentTransactions:
			time.Sleep(10 * time.Millisecond)
		default:
			return resp
		}
	}
}

func exchange(conn net.Conn, frame []byte) ([]byte, error) {
	if _, err := conn.Write(frame); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err := io.ReadFull(conn, body)
	return body, err
}

// firstError returns the first error code in a response.
func firstError(v reflect.Value) (code protocol.ErrorCode) {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.Struct:
		for i := 0; i < v.NumField() && code == protocol.None; i++ {
			if strings.HasSuffix(v.Type().Field(i).Name, "ErrorCode") {
				code = protocol.ErrorCode(v.Field(i).Int())
			} else {
				code = firstError(v.Field(i))
			}
		}
	case reflect.Slice:
		for i := 0; i < v.Len() && code == protocol.None && v.Type().Elem().Kind() == reflect.Struct; i++ {
			code = firstError(v.Index(i))
		}
	}
	return code
}

var errClosed = errors.New("the broker has closed the connection")

// run plays the conversation of a case, and returns the outcome of the case's own request.
func (b *target) run(s sweepCase, user string) error {
	b.begun++
	c := newConversation(b.begun, s.script.variant, b.topicID)
	if s.limit == fullString { // the requests before create the group, member or transaction under its long name
		if kind := kindOf(s.path[len(s.path)-1]); kind != "topic" && kind != "other" {
			c.names[kind] = lengthen(c.names[kind])
		}
	}
	if s.key == kmsg.SASLHandshake || s.key == kmsg.SASLAuthenticate {
		user = ""
	}
	conn := b.connect(user)
	defer conn.Close()
	play := func(step sweepCase) error {
		frame, err := step.frame(c)
		if err != nil {
			b.t.Fatalf("%v: %v", s, err)
		}
		resp := b.send(conn, fmt.Sprintf("%v, as %s, at %s", s, user, step.key.Name()), step.key, step.version, frame)
		if resp == nil {
			return errClosed
		}
		if code := firstError(reflect.ValueOf(resp)); code != protocol.None {
			return code
		}
		c.learn(resp)
		return nil
	}
	for _, key := range s.script.before {
		play(sweepCase{key: key, version: b.newest(key), limit: plain})
	}
	outcome := play(s)
	for _, key := range s.script.after {
		play(sweepCase{key: key, version: b.newest(key), limit: plain})
	}
	if s.limit == longerThan && schema.Lookup(int16(s.key)).IsFlexible(s.version) && outcome == nil {
		b.t.Errorf("%v: the broker has accepted it", s)
	}
	counts.cases.Add(1)
	switch outcome {
	case nil:
		counts.succeeded.Add(1)
	case errClosed:
		counts.closed.Add(1)
	default:
		counts.rejected.Add(1)
	}
	return outcome
}

func (b *target) cases(keys ...kmsg.Key) (cases []sweepCase) {
	for _, key := range keys {
		for _, version := range b.versions[key] {
			cases = append(cases, casesOf(key, version)...)
		}
	}
	return cases
}

// sweep runs cases as both users, and describes what they have stored before and after a restart.
func (b *target) sweep(cases []sweepCase) {
	for _, s := range cases {
		for _, user := range []string{superUser, prefixUser} {
			outcome := b.run(s, user)
			if testing.Verbose() {
				b.t.Logf("%v, as %s: %v", s, user, outcome)
			}
		}
	}
	before := b.describeAll()
	b.broker.Restart()
	testkit.Eventually(b.t, "the stored state after the restart", func() error {
		after := b.listStored()
		// Sessions end in the meantime, so a group may have another state.
		lost := slices.DeleteFunc(slices.Clone(before), func(s stored) bool { return !s.isWritten || slices.ContainsFunc(after, s.isSame) })
		if len(lost) == 0 {
			return nil
		}
		return fmt.Errorf("%d items are lost, the first is the %s %.60s", len(lost), lost[0].kind, lost[0].name)
	}, testkit.Within(waitTimeout), testkit.Every(50*time.Millisecond))
	b.describeAll()
}

// stored is a group, a transaction or a resource with settings.
type stored struct {
	kind, name   string
	resourceType int8
	isWritten    bool // false for a classic group that may be only in memory
}

func (s stored) isSame(other stored) bool {
	return s.kind == other.kind && s.name == other.name && s.resourceType == other.resourceType
}

func (b *target) listStored() (list []stored) {
	conn := b.connect(superUser)
	defer conn.Close()
	for _, g := range b.must(conn, &kmsg.ListGroupsRequest{Version: 5}).(*kmsg.ListGroupsResponse).Groups {
		list = append(list, stored{kind: "group", name: g.Group, isWritten: g.GroupType != "classic" || g.ProtocolType == "" || g.GroupState == "Stable"})
	}
	for _, x := range b.must(conn, &kmsg.ListTransactionsRequest{}).(*kmsg.ListTransactionsResponse).TransactionStates {
		list = append(list, stored{kind: "transaction", name: x.TransactionalID, isWritten: true})
	}
	for _, r := range b.must(conn, &kmsg.ListConfigResourcesRequest{Version: 1}).(*kmsg.ListConfigResourcesResponse).ConfigResources {
		list = append(list, stored{kind: "resource", name: r.Name, resourceType: r.Type, isWritten: true})
	}
	return list
}

func isDescribing(key kmsg.Key) bool {
	name := key.Name()
	return strings.Contains(name, "Describe") || strings.HasPrefix(name, "List") || strings.HasPrefix(name, "Read") ||
		key == kmsg.Metadata || key == kmsg.OffsetFetch
}

// describeAll sends each describing request as both users: once without filters, and once for each stored thing that it can name.
func (b *target) describeAll() []stored {
	list := b.listStored()
	for _, user := range []string{superUser, prefixUser} {
		conn := b.connect(user)
		for _, key := range b.keys {
			for _, version := range b.versions[key] {
				if !isDescribing(key) {
					continue
				}
				for _, req := range b.describingRequests(key, version, list) {
					counts.describes.Add(1)
					if firstError(reflect.ValueOf(b.must(conn, req))) == protocol.ErrUnknownServerError {
						b.t.Errorf("%s v%d as %s: UNKNOWN_SERVER_ERROR", key.Name(), version, user)
					}
				}
			}
		}
		conn.Close()
	}
	return list
}

func (b *target) describingRequests(key kmsg.Key, version int16, list []stored) []kmsg.Request {
	unfiltered := key.Request()
	unfiltered.SetVersion(version)
	if r, ok := unfiltered.(*kmsg.DescribeACLsRequest); ok {
		r.ResourceType, r.ResourcePatternType, r.Operation, r.PermissionType = 1, 1, 1, 1 // any
	}
	c := newConversation(0, "", b.topicID)
	requests := []kmsg.Request{unfiltered, c.request(key, version)}
	kinds := map[string]bool{"resource": key == kmsg.DescribeConfigs}
	walkFields(reflect.TypeOf(unfiltered), nil, func(path []string, _ bool) { kinds[kindOf(path[len(path)-1])] = true })
	for _, s := range list {
		if !kinds[s.kind] {
			continue
		}
		c.names[s.kind] = s.name
		req := c.request(key, version)
		switch r := req.(type) {
		case *kmsg.DescribeConfigsRequest:
			r.Resources[0].ResourceType, r.Resources[0].ResourceName = kmsg.ConfigResourceType(s.resourceType), s.name
		case *kmsg.StreamsGroupDescribeRequest:
			r.IncludeTopologyDescription = true
		}
		requests = append(requests, req)
	}
	return requests
}

// neverSucceeds has the APIs whose plain request a single broker rejects, but only after its handler has read it.
var neverSucceeds = map[kmsg.Key]bool{
	kmsg.AlterReplicaLogDirs: true, kmsg.ElectLeaders: true, kmsg.UpdateFeatures: true, kmsg.UnregisterBroker: true,
	kmsg.RemoveRaftVoter: true, kmsg.UnregisterController: true,
}

// The sweep would prove little if its requests were rejected for their other fields.
func TestPlainRequestsSucceed(t *testing.T) {
	b := startTarget(t)
	for _, s := range b.cases(b.keys...) {
		if s.limit != plain || s.version != b.newest(s.key) {
			continue
		}
		if err := b.run(s, superUser); err == errClosed || (err != nil && !neverSucceeds[s.key]) {
			t.Errorf("%v: %v", s, err)
		}
	}
}

// These two cases have ended the broker: a message that quotes a long name, and a setting that grows by appends.
func TestLongGroupNameAndAppendedSetting(t *testing.T) {
	b := startTarget(t)
	describe := sweepCase{key: kmsg.DescribeGroups, version: 6, script: script{}, path: []string{"Groups"}, limit: fullString}
	appendTo := sweepCase{key: kmsg.IncrementalAlterConfigs, version: 1, script: script{variant: "append", before: []kmsg.Key{kmsg.CreateTopics}, after: nil},
		path: []string{"Resources", "Configs", "Value"}, limit: fullString}
	if err := b.run(describe, prefixUser); err != protocol.ErrGroupIDNotFound {
		t.Errorf("%v: %v", describe, err)
	}
	if err := b.run(appendTo, prefixUser); err != protocol.ErrInvalidConfig {
		t.Errorf("%v: %v", appendTo, err)
	}
	b.describeAll()
}

func TestMethodsWithLongStrings(t *testing.T) {
	b := startTarget(t)
	for _, user := range []string{superUser, prefixUser} {
		conn := b.connect(user)
		for _, m := range adminapi.Methods() {
			for _, name := range []string{lengthen(prefix), lengthen(prefix) + "a"} {
				if firstError(reflect.ValueOf(b.must(conn, sweep.MethodRequest(m, name)))) == protocol.ErrUnknownServerError {
					t.Errorf("%s as %s: UNKNOWN_SERVER_ERROR", m.Name, user)
				}
			}
		}
		conn.Close()
	}
	b.describeAll()
}

func TestSampleAtTheLimits(t *testing.T) {
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("-seed %d", *seed)
	b := startTarget(t)
	cases := b.cases(b.keys...)
	rand.New(rand.NewPCG(*seed, 0)).Shuffle(len(cases), reflect.Swapper(cases))
	b.sweep(cases[:sampleSize])
}
