package broker_test

import (
	"crypto/tls"
	"encoding/base64"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// With a cluster secret, a client on a PLAINTEXT listener cannot act as a broker, even if it sends a broker id. On the
// same port, a node that knows the secret can.
func TestBrokerPermissionsRequireClusterSecret(t *testing.T) {
	text := strings.Repeat("secret", 8)
	_, follower := startReplicated(t, "barnabas.cluster.secret="+text)
	if p := follower.fetch(0); protocol.ErrorCode(p.ErrorCode) != protocol.ErrTopicAuthorizationFailed {
		t.Errorf("a client that says it is broker 2 got error %v", protocol.ErrorCode(p.ErrorCode))
	}
	secret, err := interbroker.NewSecret(auth.NewSecret(text))
	if err != nil {
		t.Fatal(err)
	}
	follower.wire = dial(t, follower.broker)
	follower.conn = tls.Client(follower.conn, secret.Config())
	follower.session, follower.next = 0, 0
	r := follower.request(0, 0)
	r.MaxWaitMillis = 0
	response := follower.call(r).(*kmsg.FetchResponse)
	if len(response.Topics) != 1 || response.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Errorf("broker 2 got %+v", response)
	}
}

// Nodes need no ACLs for requests to each other. For example, a follower asks for the log start offset of the leader if
// the next records are gone there, and brokers write records to dead letter queues.
func TestACLsDoNotKeepNodesFromEachOther(t *testing.T) {
	text := strings.Repeat("secret", 8)
	_, follower := startReplicated(t, "barnabas.cluster.secret="+text, authorizerOption)
	secret, err := interbroker.NewSecret(auth.NewSecret(text))
	if err != nil {
		t.Fatal(err)
	}
	client, node := dial(t, follower.broker), dial(t, follower.broker)
	node.conn = tls.Client(node.conn, secret.Config())
	for who, want := range map[*wire]protocol.ErrorCode{client: protocol.ErrTopicAuthorizationFailed, node: protocol.None} {
		list := kmsg.NewPtrListOffsetsRequest()
		list.SetVersion(7)
		list.ReplicaID = 2
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Timestamp = -2
		list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "replicated", Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
		if code := protocol.ErrorCode(who.call(list).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode); code != want {
			t.Errorf("ListOffsets returned %v, want %v", code, want)
		}
		produce := produceRequestOf("replicated", oneRecord(t, "k", "v"))
		produce.Acks = 1
		if code := protocol.ErrorCode(who.call(produce).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode); code != want {
			t.Errorf("Produce returned %v, want %v", code, want)
		}
	}
}

// Without an authorizer, a client can get a delegation token for any owner, even for the principal of the nodes. Such a
// token does not give it the permissions of a broker.
func TestDelegationTokenGivesNoBrokerPermissions(t *testing.T) {
	b := brokertest.Start(t, saslOptions("SASL_PLAINTEXT", tokenKey, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
		"security.inter.broker.protocol=PLAINTEXT", "barnabas.cluster.secret="+strings.Repeat("secret", 8), "authorizer.class.name=")...)
	address := kgo.SeedBrokers(b.Address("SASL_PLAINTEXT"))
	create := kmsg.NewPtrCreateDelegationTokenRequest()
	create.OwnerPrincipalType, create.OwnerPrincipalName = kmsg.StringPtr("Node"), kmsg.StringPtr("cluster")
	token := ask[*kmsg.CreateDelegationTokenResponse](t, saslClient(t, b, plain.Auth{User: "bob", Pass: "other"}.AsMechanism(), address), create)
	if token.ErrorCode != 0 {
		t.Fatalf("%+v", token)
	}
	login := scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
	byToken := saslClient(t, b, login.AsSha256Mechanism(), address)
	read := kmsg.NewPtrReadShareGroupStateRequest()
	read.GroupID, read.Topics = "g", []kmsg.ReadShareGroupStateRequestTopic{{Partitions: make([]kmsg.ReadShareGroupStateRequestTopicPartition, 1)}}
	resp, err := read.RequestWith(t.Context(), byToken.SeedBrokers()[0])
	if err != nil {
		t.Fatal(err)
	}
	if code := protocol.ErrorCode(resp.Topics[0].Partitions[0].ErrorCode); code != protocol.ErrClusterAuthorizationFailed {
		t.Errorf("a request that only brokers may make returned %v", code)
	}
}

// Some clients (@platformatic/kafka) send the version of AddPartitionsToTxn that brokers send to each other.
func TestClientsAddPartitionsAsBrokersDo(t *testing.T) {
	const secret = "barnabas.cluster.secret=the secret of the cluster of a test"
	for name, tt := range map[string]struct {
		options       []string
		orders, other protocol.ErrorCode
	}{
		"a secret":               {[]string{secret}, protocol.None, protocol.None},
		"ACLs":                   {[]string{authorizerOption}, protocol.None, protocol.ErrClusterAuthorizationFailed},
		"a secret and ACLs":      {[]string{secret, authorizerOption}, protocol.None, protocol.ErrClusterAuthorizationFailed},
		"a secret and a dry run": {[]string{secret, authorizerOption, "barnabas.acl.dry.run=true"}, protocol.None, protocol.None},
	} {
		t.Run(name, func(t *testing.T) {
			b := brokertest.Start(t, tt.options...)
			store := inspect.Broker(b).Store()
			topics := []metadata.NewTopic{{Name: "orders", Partitions: 1, ReplicationFactor: 1}, {Name: "other", Partitions: 1, ReplicationFactor: 1}}
			if out, err := store.CreateTopics(t.Context(), metadata.CreateTopics{Topics: topics}); err != nil || out[0].Err != nil || out[1].Err != nil {
				t.Fatal(err, out)
			}
			allowAnonymous(t, store, acl.TransactionalIDResource, "tx", acl.Write)
			allowAnonymous(t, store, acl.TopicResource, "orders", acl.Write)
			p := newTransactor(t, b, "tx")
			if got := p.init(4); got != "0 e0" {
				t.Fatal(got)
			}
			add := func(topic string, verify bool) protocol.ErrorCode {
				req := kmsg.NewPtrAddPartitionsToTxnRequest()
				req.SetVersion(5)
				tx := kmsg.NewAddPartitionsToTxnRequestTransaction()
				tx.TransactionalID, tx.ProducerID, tx.ProducerEpoch, tx.VerifyOnly = "tx", p.producer, p.epoch, verify
				tx.Topics = []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: []int32{0}}}
				req.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{tx}
				resp := p.call(req).(*kmsg.AddPartitionsToTxnResponse)
				if resp.ErrorCode != 0 {
					return protocol.ErrorCode(resp.ErrorCode)
				}
				return protocol.ErrorCode(resp.Transactions[0].Topics[0].Partitions[0].ErrorCode)
			}
			if code := add("orders", true); code != protocol.ErrClusterAuthorizationFailed {
				t.Errorf("a client that only verifies got %v", code)
			}
			if code := add("orders", false); code != tt.orders {
				t.Errorf("got %v, want %v", code, tt.orders)
			}
			if code := add("other", false); code != tt.other {
				t.Errorf("a topic without an ACL: got %v, want %v", code, tt.other)
			}
		})
	}
}
