package broker_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// apisWithoutPair has the APIs that are in no pair, each with the reason. A new API needs a pair or an entry.
var apisWithoutPair = map[int16]string{
	protocol.KeyAPIVersions:               "it never waits",
	protocol.KeyGetTelemetrySubscriptions: "it never waits",
	protocol.KeyPushTelemetry:             "it responds before its handler returns",
	protocol.KeySASLHandshake:             "package network tests a login behind a waiting request",
	protocol.KeySASLAuthenticate:          "package network tests a login behind a waiting request",
	protocol.KeyDescribeQuorum:            "it only reads, and its response differs from run to run",
	protocol.KeyDescribeLogDirs:           "it only reads, and its response differs from run to run",
}

// Two clusters get the same pairs of requests. One gets each pair in one write, and the other one request after the other.
func TestPairsOfRequestsGetTheSameResponsesWithoutWaiting(t *testing.T) {
	apart, together := startPairClient(t, false), startPairClient(t, true)
	for _, subject := range []struct {
		name string
		send func(*pairClient)
	}{
		{name: "records", send: sendRecordPairs},
		{name: "transactions", send: sendTransactionPairs},
		{name: "classic-groups", send: sendClassicGroupPairs},
		{name: "new-groups", send: sendNewGroupPairs},
		{name: "share-groups", send: sendShareGroupPairs},
		{name: "share-state", send: sendShareStatePairs},
		{name: "topics", send: sendTopicPairs},
		{name: "security", send: sendSecurityPairs},
		{name: "cluster", send: sendClusterPairs},
	} {
		for _, c := range []*pairClient{apart, together} {
			c.beginSubject(subject.name)
			subject.send(c)
		}
		for i, want := range apart.responses {
			if got := together.responses[i]; got != want {
				t.Errorf("without waiting: %s\none after the other: %s", got, want)
			}
		}
	}
	for _, key := range broker.APIKeys() {
		if _, isExcused := apisWithoutPair[key]; together.covered[key] == isExcused {
			t.Errorf("%s must be either in a pair or in apisWithoutPair", protocol.APIName(key))
		}
	}
}

type fieldValues = sweep.Values

// variableFields clears the fields of responses that differ between two clusters.
var variableFields = fieldValues{"TopicID": nil, "ClusterID": nil, "ControllerID": nil, "Host": nil, "Port": nil, "ClientHost": nil,
	"MemberID": nil, "LeaderID": nil, "ProducerID": nil, "StartTimestamp": nil, "LastTimestamp": nil, "HeartbeatIntervalMillis": nil,
	"TokenID": nil, "HMAC": nil, "IssueTimestamp": nil, "ExpiryTimestamp": nil, "MaxTimestamp": nil}

// pairClient has one connection to broker 1 of three, which leads all partitions and so is every coordinator.
type pairClient struct {
	*fixture.Wire
	brokers    []*brokertest.Broker
	isTogether bool // the requests of a pair are sent in one write
	covered    map[int16]bool

	// The state of the current subject.
	name      string      // of its topic, group, transactional id and user
	known     fieldValues // set in each request
	responses []string
}

func startPairClient(t *testing.T, isTogether bool) *pairClient {
	brokers := brokertest.StartCluster(t, 3, fixture.TokenKey, fixture.AuthorizerOption, "super.users=User:alice",
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config="+strings.TrimSuffix(fixture.PlainLogin, ";")+` username="alice" password="secret";`,
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
		"group.streams.initial.rebalance.delay.ms=0", "broker.session.timeout.ms=60000",
		// The followers are slow: they get records only when their fetches time out.
		"barnabas.replica.stream.enable=false", "replica.fetch.min.bytes=1000000", "replica.fetch.wait.max.ms=15")
	c := &pairClient{Wire: &fixture.Wire{T: t}, brokers: brokers, isTogether: isTogether, covered: map[int16]bool{}}
	for _, name := range []string{"__consumer_offsets", "__transaction_state", "__share_group_state"} {
		c.createTopic(name)
	}
	c.beginSubject("start")
	for _, req := range []kmsg.Request{c.request(kmsg.OffsetFetch, 7, nil), c.request(kmsg.InitProducerID, 4, nil),
		c.request(kmsg.ListTransactions, 0, nil), c.request(kmsg.InitializeShareGroupState, 0, nil)} {
		testkit.Eventually(t, "the coordinators to load", func() bool { return hasNoErrors(c.Call(req)) }) // the coordinators load
	}
	return c
}

func (c *pairClient) createTopic(name string) protocol.UUID {
	topic := metadata.NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1, Assignments: []metadata.ReplicaAssignment{{Brokers: []int32{1, 2, 3}}}}
	created, err := inspect.Store(c.brokers[0]).CreateTopics(c.T.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{topic}})
	if err != nil || created[0].Err != nil {
		c.T.Fatal(err, created)
	}
	brokertest.AwaitMetadata(c.T, c.brokers...)
	return created[0].ID
}

// beginSubject opens a new connection, and creates a topic with one record.
func (c *pairClient) beginSubject(name string) {
	c.Wire = fixture.Dial(c.T, c.brokers[0])
	c.Authenticate("alice", "secret")
	c.name, c.responses = name, nil
	c.known = fieldValues{"TopicID": c.createTopic(name), "TimeoutMillis": 60_000}
	testkit.Eventually(c.T, "a successful produce", func() bool { return hasNoErrors(c.Call(c.produce(protocol.BatchOptions{}))) })
}

// request returns a request that has the subject's name in every string and one item in every list, apart from the values.
func (c *pairClient) request(key kmsg.Key, version int16, values fieldValues) kmsg.Request {
	req := sweep.Request(key.Int16(), version, c.name)
	c.known.SetIn(reflect.ValueOf(req))
	values.SetIn(reflect.ValueOf(req))
	return req
}

func (c *pairClient) produce(options protocol.BatchOptions) *kmsg.ProduceRequest {
	batch, err := protocol.AppendBatch(nil, options, protocol.Record{Value: []byte("v"), Timestamp: -1})
	if err != nil {
		c.T.Fatal(err)
	}
	req := fixture.ProduceOf(c.name, -1, batch)
	if options.Transactional {
		req.TransactionID = &c.name
	}
	return req
}

func hasNoErrors(resp kmsg.Response) bool {
	seen := map[protocol.ErrorCode]int{}
	errorCodes(reflect.ValueOf(resp), seen)
	delete(seen, protocol.None)
	return len(seen) == 0
}

// pair sends two requests and records their responses. The first must succeed, and pair returns its response.
func (c *pairClient) pair(first, second kmsg.Request) kmsg.Response {
	c.T.Helper()
	resp := c.pairThatMayFail(first, second)
	if !hasNoErrors(resp) {
		c.T.Errorf("the first request has failed: %s", c.responses[len(c.responses)-1])
	}
	return resp
}

func (c *pairClient) pairThatMayFail(first, second kmsg.Request) kmsg.Response {
	c.T.Helper()
	var responses []kmsg.Response
	if c.isTogether {
		if _, err := c.Conn.Write(slices.Concat(c.Frame(first), c.Frame(second))); err != nil {
			c.T.Fatal(err)
		}
		responses = append(responses, c.ResponseTo(first, c.CorrelationID-1), c.ResponseTo(second, c.CorrelationID))
	} else {
		responses = append(responses, c.Call(first), c.Call(second))
	}
	text := fmt.Sprintf("%s, then %s", protocol.APIName(first.Key()), protocol.APIName(second.Key()))
	for _, resp := range responses {
		c.covered[resp.Key()] = true
		copied := resp.RequestKind().ResponseKind()
		if err := copied.ReadFrom(resp.AppendTo(nil)); err != nil {
			c.T.Fatal(err)
		}
		variableFields.SetIn(reflect.ValueOf(copied))
		encoded, _ := json.Marshal(copied) // no field can fail
		text += "\n\t" + string(encoded)
	}
	c.responses = append(c.responses, text)
	return responses[0]
}

func sendRecordPairs(c *pairClient) {
	produce := c.produce(protocol.BatchOptions{})
	c.pair(produce, produce)
	c.pair(produce, c.request(kmsg.ListOffsets, 7, fieldValues{"Timestamp": -1}))
	c.pair(produce, fixture.FetchOf(c.name, 0, 1<<20))
	c.pair(produce, c.request(kmsg.OffsetForLeaderEpoch, 4, nil))
	c.pair(produce, c.request(kmsg.DeleteRecords, 2, fieldValues{"Offset": 7}))
	atEnd := fixture.FetchOf(c.name, 7, 1<<20)
	atEnd.MaxWaitMillis = 100
	c.pair(atEnd, produce)
	c.pair(c.request(kmsg.DeleteRecords, 2, fieldValues{"Offset": 8}), c.request(kmsg.ListOffsets, 7, fieldValues{"Timestamp": -2}))
	idempotent := c.produce(protocol.BatchOptions{Producer: &protocol.Producer{ID: 7}})
	c.pair(idempotent, idempotent)
}

func sendTransactionPairs(c *pairClient) {
	begin := c.request(kmsg.InitProducerID, 4, fieldValues{"TransactionalID": &c.name, "TransactionTimeoutMillis": 600_000})
	id := c.pair(begin, begin).(*kmsg.InitProducerIDResponse).ProducerID
	maps.Copy(c.known, fieldValues{"ProducerID": id, "ProducerEpoch": 1})
	produce := func(sequence int32) kmsg.Request {
		return c.produce(protocol.BatchOptions{Transactional: true, Producer: &protocol.Producer{ID: id, Epoch: 1, BaseSequence: sequence}})
	}
	addPartition, addOffsets := c.request(kmsg.AddPartitionsToTxn, 3, nil), c.request(kmsg.AddOffsetsToTxn, 3, nil)
	describe := c.request(kmsg.DescribeTransactions, 0, nil)
	commit := func() {
		// The markers are written after the response, so the later request must not depend on them.
		c.pair(c.request(kmsg.EndTxn, 3, fieldValues{"Commit": true}),
			c.request(kmsg.ListTransactions, 0, fieldValues{"StateFilters": []string{"Ongoing"}, "ProducerIDFilters": nil}))
		testkit.Eventually(c.T, "the commit to complete", func() bool {
			return c.Call(describe).(*kmsg.DescribeTransactionsResponse).TransactionStates[0].State == "CompleteCommit"
		})
	}
	c.pair(addPartition, addOffsets)
	c.pair(produce(0), produce(1))
	c.pair(c.request(kmsg.TxnOffsetCommit, 3, nil), c.request(kmsg.OffsetFetch, 7, fieldValues{"RequireStable": true}))
	commit()
	c.pair(addOffsets, describe)
	c.pair(addPartition, produce(2))
	c.pair(produce(3), c.request(kmsg.DescribeProducers, 0, nil))
	c.pair(c.request(kmsg.WriteTxnMarkers, 1, fieldValues{"Committed": true}),
		c.request(kmsg.ListOffsets, 7, fieldValues{"Timestamp": -1, "IsolationLevel": 1}))
	commit()
}

func sendClassicGroupPairs(c *pairClient) {
	commit, fetch := c.request(kmsg.OffsetCommit, 8, fieldValues{"Offset": 1}), c.request(kmsg.OffsetFetch, 7, nil)
	c.pair(c.request(kmsg.FindCoordinator, 3, nil), fetch)
	c.pair(commit, fetch)
	c.pair(c.request(kmsg.OffsetDelete, 0, nil), fetch)
	describe := c.request(kmsg.DescribeGroups, 5, nil)
	join := c.request(kmsg.JoinGroup, 3, fieldValues{"SessionTimeoutMillis": 600_000, "RebalanceTimeoutMillis": 600_000})
	joined := c.pair(join, describe).(*kmsg.JoinGroupResponse)
	maps.Copy(c.known, fieldValues{"MemberID": joined.MemberID, "Generation": joined.Generation})
	c.pair(c.request(kmsg.SyncGroup, 3, nil), c.request(kmsg.OffsetCommit, 8, nil))
	c.pair(c.request(kmsg.Heartbeat, 3, nil), describe)
	c.pair(c.request(kmsg.LeaveGroup, 2, nil), describe)
	c.pair(c.request(kmsg.DeleteGroups, 2, nil), c.request(kmsg.ListGroups, 3, nil))
}

func sendNewGroupPairs(c *pairClient) {
	join := c.request(kmsg.ConsumerGroupHeartbeat, 1, fieldValues{"MemberID": "m", "RebalanceTimeoutMillis": 600_000,
		"SubscribedTopicRegex": nil, "ServerAssignor": nil, "Topics": []kmsg.ConsumerGroupHeartbeatRequestTopic{}})
	c.pair(join, c.request(kmsg.ConsumerGroupDescribe, 0, nil))
	streams := fixture.JoinStreams("streams", c.name, "")
	streams.Topology.Subtopologies[0].StateChangelogTopics = nil
	c.name = streams.Group
	describe := c.request(kmsg.StreamsGroupDescribe, 0, nil)
	c.pair(streams, describe)
	c.pairThatMayFail(&kmsg.StreamsGroupTopologyDescriptionUpdateRequest{Group: c.name, MemberID: streams.MemberID}, describe)
}

func sendShareGroupPairs(c *pairClient) {
	describe := c.request(kmsg.DescribeShareGroupOffsets, 0, nil)
	c.pair(c.request(kmsg.AlterShareGroupOffsets, 0, nil), describe)
	c.Call(c.produce(protocol.BatchOptions{}))
	member := "AAAAAAAAAAAAAAAAAAAAAQ"
	fetch := c.request(kmsg.ShareFetch, 1, fieldValues{"MemberID": &member, "MaxWaitMillis": 60_000, "MinBytes": 1, "MaxRecords": 10, "BatchSize": 10,
		"AcknowledgementBatches": nil, "ForgottenTopicsData": nil})
	accept := func(offset int) kmsg.Request {
		return c.request(kmsg.ShareAcknowledge, 1, fieldValues{"MemberID": &member, "ShareSessionEpoch": offset + 1,
			"FirstOffset": offset, "LastOffset": offset, "AcknowledgeTypes": []int8{fixture.AcceptJob}})
	}
	c.pair(fetch, accept(0))
	c.pair(accept(1), describe)
	c.pair(c.request(kmsg.DeleteShareGroupOffsets, 0, nil), describe)
	c.pair(c.request(kmsg.ShareGroupHeartbeat, 1, fieldValues{"MemberID": member}), c.request(kmsg.ShareGroupDescribe, 1, nil))
}

func sendShareStatePairs(c *pairClient) {
	read, summary := c.request(kmsg.ReadShareGroupState, 0, nil), c.request(kmsg.ReadShareGroupStateSummary, 0, nil)
	c.pair(c.request(kmsg.InitializeShareGroupState, 0, nil), read)
	c.pair(c.request(kmsg.WriteShareGroupState, 0, fieldValues{"StartOffset": 1, "StateBatches": nil}), summary)
	c.pair(c.request(kmsg.ReadShareGroupState, 0, fieldValues{"LeaderEpoch": 1}), read)
	c.pair(c.request(kmsg.DeleteShareGroupState, 0, nil), summary)
}

func sendTopicPairs(c *pairClient) {
	describe, configs := c.request(kmsg.Metadata, 9, nil), c.request(kmsg.DescribeConfigs, 4, fieldValues{"ConfigNames": []string{"retention.ms"}})
	c.pair(c.request(kmsg.AlterConfigs, 2, fieldValues{"Name": "retention.ms", "Value": new("7000000")}), configs)
	c.pair(c.request(kmsg.IncrementalAlterConfigs, 1, fieldValues{"Name": "retention.ms", "Value": new("8000000")}), configs)
	c.pair(c.request(kmsg.AlterReplicaLogDirs, 2, fieldValues{"Dir": inspect.Broker(c.brokers[0]).Config().Broker().LogDirs[0]}), describe)
	c.pair(c.request(kmsg.AlterPartitionAssignments, 0, fieldValues{"Replicas": []int32{2, 1, 3}}), c.request(kmsg.ListPartitionReassignments, 0, nil))
	c.pair(c.request(kmsg.ElectLeaders, 2, nil), describe)
	c.known["Replicas"] = []int32{1, 2, 3}
	c.pair(c.request(kmsg.CreatePartitions, 3, fieldValues{"Count": 2}), c.request(kmsg.DescribeTopicPartitions, 0, nil))
	c.pair(c.request(kmsg.DeleteTopics, 5, nil), describe)
	c.pair(c.request(kmsg.CreateTopics, 4, fieldValues{"NumPartitions": -1, "ReplicationFactor": -1, "Configs": nil}), describe)
	c.pair(fixture.AlterationOf(kmsg.ConfigResourceTypeClientMetrics, c.name, kmsg.IncrementalAlterConfigOpSet, "interval.ms", "60000"),
		c.request(kmsg.ListConfigResources, 0, nil))
}

func sendSecurityPairs(c *pairClient) {
	filter := fieldValues{"Principal": nil, "Host": nil}
	acls := c.request(kmsg.DescribeACLs, 3, filter)
	c.pair(c.request(kmsg.CreateACLs, 3, fieldValues{"Principal": "User:bob", "Host": "*"}), acls)
	c.pair(c.request(kmsg.DeleteACLs, 3, filter), acls)
	c.pair(c.request(kmsg.AlterClientQuotas, 1, fieldValues{"Type": "user", "Key": "producer_byte_rate", "Value": 1000}),
		c.request(kmsg.DescribeClientQuotas, 1, nil))
	c.pair(c.request(kmsg.AlterUserSCRAMCredentials, 0, fieldValues{"Deletions": nil, "Mechanism": 1, "Iterations": 4096,
		"Salt": make([]byte, 16), "SaltedPassword": make([]byte, 32)}), c.request(kmsg.DescribeUserSCRAMCredentials, 0, nil))

	create, tokens := kmsg.NewPtrCreateDelegationTokenRequest(), kmsg.NewPtrDescribeDelegationTokenRequest()
	c.known["HMAC"] = c.pair(create, tokens).(*kmsg.CreateDelegationTokenResponse).HMAC
	renew := c.request(kmsg.RenewDelegationToken, 2, nil)
	c.pair(renew, tokens)
	c.pair(c.request(kmsg.ExpireDelegationToken, 2, fieldValues{"ExpiryPeriodMillis": -1}), renew)
	id := c.Call(create).(*kmsg.CreateDelegationTokenResponse).TokenID
	c.pair(sweep.MethodRequest(adminapi.ExpireToken.Info, id), tokens)
}

func sendClusterPairs(c *pairClient) {
	registration := metadata.BrokerRegistration{ID: 4, Incarnation: protocol.UUID{4}, PreviousEpoch: -1,
		Endpoints: []metadata.Endpoint{{Name: "PLAINTEXT", Host: "localhost", Port: 1}}}
	if _, err := inspect.Store(c.brokers[0]).RegisterBroker(c.T.Context(), registration); err != nil {
		c.T.Fatal(err)
	}
	describe := c.request(kmsg.DescribeCluster, 2, fieldValues{"IncludeFencedBrokers": true})
	c.pair(c.request(kmsg.UnregisterBroker, 0, fieldValues{"BrokerID": 4}), describe)
	// These name a feature and a node that do not exist.
	c.pairThatMayFail(c.request(kmsg.UpdateFeatures, 1, fieldValues{"MaxVersionLevel": 1}), describe)
	c.pairThatMayFail(c.request(kmsg.RemoveRaftVoter, 0, fieldValues{"ClusterID": nil}), describe)
	c.pairThatMayFail(c.request(kmsg.Key(protocol.KeyUnregisterController), 0, nil), describe)
}
