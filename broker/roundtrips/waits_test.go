package roundtrips

import (
	"bytes"
	"encoding/binary"
	"maps"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// hangTime outlasts every deadline.
const hangTime = network.MaxCoordinatorWait + 15*time.Second

func isOfController(address string) bool { return len(address) == len("127.0.0.1:1") }

// hang stops all that the nodes send each other on connections to some of their listeners. resume returns when the cluster has recovered.
func (c *cluster) hang(isAffected func(address string) bool) (resume func()) {
	until := time.Now().Add(hangTime)
	c.links.outage.Store(&outage{until, isAffected})
	return func() { time.Sleep(time.Until(until) + 10*time.Second) }
}

const (
	clientTimeout = 7 * time.Second // in each request that has a timeout
	storeTimeout  = 30 * time.Second
	commitTimeout = 5 * time.Second // offsets.commit.timeout.ms
	// shareChangeTimeout is for a change of a share group: the group is written, then the share states, and then the group again.
	shareChangeTimeout = commitTimeout + 10*time.Second + commitTimeout
)

// waitCase is a request that can wait, with the deadline that docs/internals/handlers.md states for it.
type waitCase struct {
	deadline time.Duration
	values   sweep.Values
	// isForwarded means that the request waits only at a node other than the active controller.
	isForwarded bool
	// prepare runs before the fault, and may return another request.
	prepare func(c *cluster, broker *client, req kmsg.Request, name string) kmsg.Request
}

const shareMember = "AAAAAAAAAAAAAAAAAAAAAQ"

// waitCases has every API that the sweep can make wait. All others must respond at once.
var waitCases = map[int16]waitCase{
	protocol.KeyProduce: {deadline: clientTimeout, prepare: func(c *cluster, _ *client, _ kmsg.Request, name string) kmsg.Request {
		req := fixture.ProduceOf(name, 1, fixture.RecordsOf(c.t, 1))
		req.TimeoutMillis = int32(clientTimeout.Milliseconds())
		return req
	}},
	protocol.KeyFetch:                {deadline: clientTimeout, values: sweep.Values{"MinBytes": 1, "MaxBytes": 1000, "PartitionMaxBytes": 1000}},
	protocol.KeyListOffsets:          {deadline: replication.MaxProofWait, values: sweep.Values{"Timestamp": -1, "ReplicaID": -1}},
	protocol.KeyOffsetForLeaderEpoch: {deadline: replication.MaxProofWait, values: sweep.Values{"ReplicaID": -1}},
	protocol.KeyOffsetFetch:          {deadline: replication.MaxProofWait},
	protocol.KeyMetadata: {deadline: 2 * time.Second, prepare: func(_ *cluster, _ *client, _ kmsg.Request, name string) kmsg.Request {
		return metadataOf("missing-" + name)
	}},
	protocol.KeyOffsetCommit: {deadline: commitTimeout, values: sweep.Values{"Generation": -1}},
	protocol.KeyJoinGroup: {deadline: clientTimeout, prepare: func(c *cluster, _ *client, _ kmsg.Request, name string) kmsg.Request {
		c.dial(1).call(joinOf(name)) // this member does not join again
		return joinOf(name)
	}},
	protocol.KeySyncGroup: {deadline: commitTimeout, prepare: func(_ *cluster, broker *client, _ kmsg.Request, name string) kmsg.Request {
		joined := broker.call(joinOf(name)).(*kmsg.JoinGroupResponse)
		return &kmsg.SyncGroupRequest{Group: name, Generation: joined.Generation, MemberID: joined.MemberID}
	}},
	protocol.KeyDeleteGroups: {deadline: commitTimeout, prepare: commitFirst},
	protocol.KeyOffsetDelete: {deadline: commitTimeout, prepare: commitFirst},
	protocol.KeyConsumerGroupHeartbeat: {deadline: commitTimeout, values: sweep.Values{"MemberID": "m", "RebalanceTimeoutMillis": 60_000,
		"SubscribedTopicRegex": nil, "ServerAssignor": nil, "Topics": []kmsg.ConsumerGroupHeartbeatRequestTopic{}}},
	protocol.KeyShareGroupHeartbeat: {deadline: shareChangeTimeout, values: sweep.Values{"MemberID": shareMember}},
	protocol.KeyStreamsGroupHeartbeat: {deadline: commitTimeout + 2*time.Second, prepare: func(_ *cluster, _ *client, _ kmsg.Request, name string) kmsg.Request {
		return fixture.JoinStreams(name, name, name+"-changelog")
	}},
	protocol.KeyShareFetch: {deadline: clientTimeout, values: sweep.Values{"MemberID": new(shareMember), "MinBytes": 1, "MaxBytes": 1000,
		"MaxRecords": 10, "BatchSize": 10, "AcknowledgementBatches": nil, "ForgottenTopicsData": nil}, prepare: initializeFirst},
	protocol.KeyAlterShareGroupOffsets:    {deadline: shareChangeTimeout},
	protocol.KeyDescribeShareGroupOffsets: {deadline: network.MaxCoordinatorWait, prepare: initializeFirst},
	protocol.KeyInitializeShareGroupState: {deadline: network.MaxCoordinatorWait, values: sweep.Values{"StateEpoch": 1}, prepare: initializeFirst},
	protocol.KeyReadShareGroupState:       {deadline: network.MaxCoordinatorWait, values: sweep.Values{"LeaderEpoch": 1}, prepare: initializeFirst},
	protocol.KeyWriteShareGroupState: {deadline: network.MaxCoordinatorWait, values: sweep.Values{"StartOffset": 1, "StateBatches": nil},
		prepare: initializeFirst},
	protocol.KeyDeleteShareGroupState:      {deadline: network.MaxCoordinatorWait, prepare: initializeFirst},
	protocol.KeyReadShareGroupStateSummary: {deadline: network.MaxCoordinatorWait, prepare: initializeFirst},

	protocol.KeyInitProducerID: {deadline: network.MaxCoordinatorWait, prepare: func(_ *cluster, _ *client, _ kmsg.Request, name string) kmsg.Request {
		return initOf(name)
	}},
	protocol.KeyAddPartitionsToTxn: {deadline: network.MaxCoordinatorWait, prepare: initFirst},
	protocol.KeyAddOffsetsToTxn:    {deadline: network.MaxCoordinatorWait, prepare: initFirst},
	protocol.KeyTxnOffsetCommit:    {deadline: 2*time.Second + commitTimeout, prepare: initFirst},
	protocol.KeyEndTxn: {deadline: network.MaxCoordinatorWait, prepare: func(c *cluster, broker *client, req kmsg.Request, name string) kmsg.Request {
		id := initFirst(c, broker, req, name).(*kmsg.EndTxnRequest).ProducerID
		broker.call(&kmsg.AddOffsetsToTxnRequest{TransactionalID: name, ProducerID: id, Group: name})
		return req
	}},
	protocol.KeyWriteTxnMarkers: {deadline: network.MaxCoordinatorWait},

	protocol.KeyCreateTopics: {deadline: clientTimeout, prepare: func(_ *cluster, _ *client, _ kmsg.Request, name string) kmsg.Request {
		req := creationOf("new-"+name, spread(1))
		req.TimeoutMillis = int32(clientTimeout.Milliseconds())
		return req
	}},
	protocol.KeyDeleteRecords: {deadline: clientTimeout, values: sweep.Values{"Offset": 1},
		prepare: func(c *cluster, _ *client, req kmsg.Request, name string) kmsg.Request {
			c.writeOne(1, name)
			return req
		}},
	protocol.KeyDeleteTopics:                {deadline: clientTimeout, values: sweep.Values{"TopicID": nil}},
	protocol.KeyCreatePartitions:            {deadline: clientTimeout, values: sweep.Values{"Count": 2, "Assignment": nil}},
	protocol.KeyElectLeaders:                {deadline: clientTimeout},
	protocol.KeyAlterPartitionReassignments: {deadline: clientTimeout, values: sweep.Values{"Replicas": []int32{1, 2, 3}}},
	protocol.KeyCreateACLs:                  {deadline: storeTimeout, values: sweep.Values{"Principal": "User:bob", "Host": "*"}},
	protocol.KeyDeleteACLs:                  {deadline: storeTimeout},
	protocol.KeyAlterConfigs:                {deadline: storeTimeout, values: sweep.Values{"Name": "retention.ms", "Value": new("7000000")}},
	protocol.KeyIncrementalAlterConfigs:     {deadline: storeTimeout, values: sweep.Values{"Name": "retention.ms", "Value": new("7000000")}},
	protocol.KeyAlterClientQuotas:           {deadline: storeTimeout, values: sweep.Values{"Type": "user", "Key": "producer_byte_rate", "Value": 1000}},
	protocol.KeyAlterUserSCRAMCredentials:   {deadline: storeTimeout, values: sweep.Values{"Upsertions": nil, "Mechanism": 1}},
	protocol.KeyUpdateFeatures:              {deadline: storeTimeout, values: sweep.Values{"MaxVersionLevel": 1, "UpgradeType": 1}},
	protocol.KeyUnregisterBroker:            {deadline: storeTimeout, values: sweep.Values{"BrokerID": 9}},
	protocol.KeyDescribeQuorum:              {deadline: storeTimeout, isForwarded: true, values: sweep.Values{"Topic": "__cluster_metadata"}},
	protocol.KeyRemoveRaftVoter: {deadline: storeTimeout, isForwarded: true,
		values: sweep.Values{"ClusterID": nil, "VoterID": 9, "VoterDirectoryID": [16]byte{1}}},
	protocol.KeyCreateDelegationToken: {deadline: storeTimeout, values: sweep.Values{"OwnerPrincipalName": nil, "Renewers": nil}},
	protocol.KeyRenewDelegationToken:  {deadline: storeTimeout, prepare: createTokenFirst},
	protocol.KeyExpireDelegationToken: {deadline: storeTimeout, values: sweep.Values{"ExpiryPeriodMillis": 600_000}, prepare: createTokenFirst},
	protocol.KeyAdmin:                 {deadline: storeTimeout}, // each method is sent
}

// logInForTokens makes the requests for delegation tokens look authenticated, because the cluster's listeners have no logins.
func logInForTokens(r *network.Request) {
	if r.Key >= protocol.KeyCreateDelegationToken && r.Key <= protocol.KeyExpireDelegationToken {
		session := *r.Session
		session.Authenticated = true
		r.Session = &session
	}
}

func createTokenFirst(_ *cluster, broker *client, req kmsg.Request, _ string) kmsg.Request {
	token := broker.call(&kmsg.CreateDelegationTokenRequest{}).(*kmsg.CreateDelegationTokenResponse)
	sweep.Values{"HMAC": token.HMAC}.SetIn(reflect.ValueOf(req))
	return req
}

func metadataOf(topic string) kmsg.Request {
	return &kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
}

func joinOf(group string) kmsg.Request {
	return &kmsg.JoinGroupRequest{Version: 1, Group: group, SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: int32(clientTimeout.Milliseconds()),
		ProtocolType: "other", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "any"}}}
}

func initOf(id string) kmsg.Request {
	return &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &id, TransactionTimeoutMillis: 600_000, ProducerID: -1, ProducerEpoch: -1}
}

func initFirst(_ *cluster, broker *client, req kmsg.Request, name string) kmsg.Request {
	sweep.Values{"ProducerID": broker.call(initOf(name)).(*kmsg.InitProducerIDResponse).ProducerID}.SetIn(reflect.ValueOf(req))
	return req
}

// initializeFirst chooses a group whose share state in the topic is coordinated by broker 1, and stores that state.
func initializeFirst(c *cluster, broker *client, req kmsg.Request, name string) kmsg.Request {
	key := sharestate.Key{Group: name, Topic: c.nodes[1].Store().Image().Topic(name).ID}
	for coordinator.PartitionOf(key.String(), 3) != 0 {
		key.Group = c.nameAt(1)
	}
	values := sweep.Values{"GroupID": key.Group, "TopicID": key.Topic}
	initialize := sweep.Request(protocol.KeyInitializeShareGroupState, 0, name)
	values.SetIn(reflect.ValueOf(initialize))
	broker.call(initialize)
	if req.Key() == protocol.KeyShareFetch {
		values["GroupID"] = &key.Group
	}
	values.SetIn(reflect.ValueOf(req))
	return req
}

func commitFirst(_ *cluster, broker *client, req kmsg.Request, name string) kmsg.Request {
	commit := sweep.Request(protocol.KeyOffsetCommit, 8, name)
	sweep.Values{"Generation": -1}.SetIn(reflect.ValueOf(commit))
	broker.call(commit)
	return req
}

// waiter is one request of the sweep. Its name is that of its topic, group, transactional id and client id.
type waiter struct {
	*client
	node   int32
	name   string
	req    kmsg.Request
	leaves bool // it disconnects during the wait
}

func (w *waiter) frame(req kmsg.Request) []byte {
	h := protocol.RequestHeader{Key: req.Key(), Version: req.GetVersion(), ClientID: []byte(w.name)}
	b := req.AppendTo(protocol.AppendRequestHeader(make([]byte, 4), &h))
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return b
}

// newWaiters returns two waiters for each API that broker 1 serves, and for each method of BarnabasAdmin. That broker leads and
// coordinates all that they name.
func (c *cluster) newWaiters() (all []*waiter) {
	apis := c.dial(1).call(&kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys
	for _, leaves := range []bool{false, true} {
		for _, api := range apis {
			if api.ApiKey != protocol.KeyAdmin {
				all = append(all, c.newWaiter(api, leaves))
			}
		}
		for _, m := range adminapi.Methods() {
			w := &waiter{client: c.dial(1), node: 1, name: c.nameAt(1), leaves: leaves}
			w.req = sweep.MethodRequest(m, w.name)
			all = append(all, w)
		}
	}
	return all
}

func (c *cluster) newWaiter(api kmsg.ApiVersionsResponseApiKey, leaves bool) *waiter {
	if api.ApiKey == protocol.KeyAddPartitionsToTxn {
		api.MaxVersion = 3 // the last one for clients
	}
	wait, canWait := waitCases[api.ApiKey]
	w := &waiter{node: 1, name: c.nameAt(1), leaves: leaves}
	if wait.isForwarded {
		w.node = c.otherThanController()
	}
	w.client, w.req = c.dial(w.node), sweep.Request(api.ApiKey, api.MaxVersion, w.name)
	if !canWait {
		return w
	}
	topic := w.call(creationOf(w.name, spread(1))).(*kmsg.CreateTopicsResponse).Topics[0]
	ms := clientTimeout.Milliseconds()
	sweep.Values{"TopicID": topic.TopicID, "TimeoutMillis": ms, "MaxWaitMillis": ms}.SetIn(reflect.ValueOf(w.req))
	wait.values.SetIn(reflect.ValueOf(w.req))
	if wait.prepare != nil {
		w.req = wait.prepare(c, w.client, w.req, w.name)
	}
	return w
}

// run sends the request behind one that never waits, and returns how long it has waited. Work takes no time in the bubble, so any
// time that the quota counts is a wait.
func (w *waiter) run(c *cluster) time.Duration {
	api, start := protocol.APIName(w.req.Key()), time.Now()
	if call, isMethod := w.req.(*protocol.AdminRequest); isMethod {
		api = call.Method
	}
	w.Conn.SetDeadline(start.Add(hangTime))
	w.Conn.Write(slices.Concat(w.frame(&kmsg.ApiVersionsRequest{}), w.frame(w.req)))
	if _, _, err := w.Receive(); err != nil || time.Since(start) > 0 {
		c.t.Errorf("%s: the response to an earlier request comes after %v: %v", api, time.Since(start), err)
	}
	if w.leaves {
		w.Conn.Close()
		return 0
	}
	w.Receive() // a wait can also end with the connection
	took := time.Since(start)
	if deadline := waitCases[w.req.Key()].deadline; took > deadline {
		c.t.Errorf("%s: the response comes after %v, want at most %v", api, took, deadline)
	}
	time.Sleep(time.Millisecond) // the time is charged after the response
	other, probe := c.dial(w.node), &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{}}
	other.Conn.Write(w.frame(probe))
	if ms := other.ResponseTo(probe, 0).(*kmsg.MetadataResponse).ThrottleMillis; ms > 0 {
		c.t.Errorf("%s: after a wait of %v, the client is throttled for %d ms", api, took, ms)
	}
	return took
}

func TestEachAPIWaitsByTheRules(t *testing.T) {
	var mu sync.Mutex
	hasWaited := map[int16]bool{}
	for _, fault := range []struct {
		name       string
		isAffected func(address string) bool
		after      time.Duration
	}{
		{name: "store", isAffected: isOfController},
		// A coordinator waits for its followers.
		{name: "coordinators", isAffected: func(address string) bool { return !isOfController(address) }},
		// The store is a witness too. The requests come when the lease has ended.
		{name: "witnesses", isAffected: func(string) bool { return true }, after: 8 * time.Second},
	} {
		t.Run(fault.name, func(t *testing.T) {
			inClusterWith(t, []string{fixture.AuthorizerOption, "super.users=User:ANONYMOUS", "delegation.token.secret.key=for the sweep"}, func(c *cluster) {
				c.onRequest.Store(new(logInForTokens))
				waiters := c.newWaiters()
				quota := metadata.QuotaAlteration{Entity: []metadata.QuotaComponent{{Type: "client-id"}},
					Changes: []metadata.QuotaChange{{Key: "request_percentage", Value: 0.01}}}
				if _, err := c.nodes[1].Store().AlterClientQuotas(c.t.Context(), []metadata.QuotaAlteration{quota}, false); err != nil {
					c.t.Fatal(err)
				}
				time.Sleep(time.Second)
				defer c.hang(fault.isAffected)()
				time.Sleep(fault.after)
				var running sync.WaitGroup
				for _, w := range waiters {
					running.Go(func() {
						took := w.run(c)
						mu.Lock()
						defer mu.Unlock()
						hasWaited[w.req.Key()] = hasWaited[w.req.Key()] || took > 0
					})
				}
				time.Sleep(network.MaxCoordinatorWait + time.Second)
				running.Wait()
				c.expectNoWaits()
			})
		})
	}
	for _, key := range slices.Sorted(maps.Keys(waitCases)) {
		if !hasWaited[key] {
			t.Errorf("no fault has made %s wait, so the sweep proves nothing about it", protocol.APIName(key))
		}
	}
}

// expectNoWaits checks that the requests of the sweep have left nothing behind, although the fault lasts.
func (c *cluster) expectNoWaits() {
	synctest.Wait() // the nodes send each other Metadata requests too, and one may be running at this instant
	sockets := c.nodes[1].Broker().Sockets
	for key := range waitCases {
		isBetweenNodes := key == protocol.KeyFetch || key == protocol.KeyAdmin
		if n := sockets.Metrics.APIs[network.Slot(key)].InFlight(); n > 0 && !isBetweenNodes {
			c.t.Errorf("%d requests of %s are left", n, protocol.APIName(key))
		}
	}
	if held := sockets.WorkBytes(); held > 0 {
		c.t.Errorf("requests hold %d bytes", held)
	}
	stacks := make([]byte, 4<<20)
	for stack := range bytes.SplitSeq(stacks[:runtime.Stack(stacks, true)], []byte("\n\n")) {
		if text := string(stack); strings.Contains(text, "(*Request).Wait") || strings.Contains(text, ".(*Handlers).Handle") ||
			strings.Contains(text, "shareStateRequests") {
			c.t.Errorf("a goroutine is left:\n%s", stack)
		}
	}
}

// A client's Metadata request shares its connection with the writes to other topics.
func TestMissingTopicDelaysAConnectionOnlyBriefly(t *testing.T) {
	inCluster(t, func(c *cluster) {
		id := c.otherThanController()
		broker := c.dial(id)
		resume := c.hang(isOfController)
		ask := func(when, topic string, want time.Duration) {
			if _, code, took := broker.try(metadataOf(topic)); code != protocol.ErrLeaderNotAvailable || took != want {
				t.Errorf("%s: %v after %v, want a wait of %v", when, code, took, want)
			}
		}
		ask("at the beginning of an outage", "first", 2*time.Second)
		ask("when the creation is overdue", "first", 0)
		time.Sleep(hangTime - 15*time.Second)
		ask("when the controller is known to be away", "second", 0)
		resume()
		if c.nodes[id].Store().Image().Topic("second") == nil {
			t.Error("the creation has not gone on")
		}
		broker.call(metadataOf("third"))
	})
}
