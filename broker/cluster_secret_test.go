package broker_test

import (
	"crypto/tls"
	"encoding/base64"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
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
	_, follower := fixture.StartReplicated(t, "barnabas.cluster.secret="+text)
	if p := follower.Fetch(0); protocol.ErrorCode(p.ErrorCode) != protocol.ErrTopicAuthorizationFailed {
		t.Errorf("a client that says it is broker 2 got error %v", protocol.ErrorCode(p.ErrorCode))
	}
	secret, err := interbroker.NewSecret(auth.NewSecret(text))
	if err != nil {
		t.Fatal(err)
	}
	follower.Wire = fixture.Dial(t, follower.Broker)
	follower.Conn = tls.Client(follower.Conn, secret.Config())
	follower.Session, follower.SessionEpoch = 0, 0
	r := follower.Request(0, 0)
	r.MaxWaitMillis = 0
	response := follower.Call(r).(*kmsg.FetchResponse)
	if len(response.Topics) != 1 || response.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Errorf("broker 2 got %+v", response)
	}
}

// Nodes need no ACLs for requests to each other. For example, a follower asks for the log start offset of the leader if
// the next records are gone there, and brokers write records to dead letter queues.
func TestACLsDoNotKeepNodesFromEachOther(t *testing.T) {
	text := strings.Repeat("secret", 8)
	_, follower := fixture.StartReplicated(t, "barnabas.cluster.secret="+text, fixture.AuthorizerOption)
	secret, err := interbroker.NewSecret(auth.NewSecret(text))
	if err != nil {
		t.Fatal(err)
	}
	client, node := fixture.Dial(t, follower.Broker), fixture.Dial(t, follower.Broker)
	node.Conn = tls.Client(node.Conn, secret.Config())
	for who, want := range map[*fixture.Wire]protocol.ErrorCode{client: protocol.ErrTopicAuthorizationFailed, node: protocol.None} {
		list := kmsg.NewPtrListOffsetsRequest()
		list.SetVersion(7)
		list.ReplicaID = 2
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Timestamp = -2
		list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "replicated", Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
		if code := protocol.ErrorCode(who.Call(list).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode); code != want {
			t.Errorf("ListOffsets returned %v, want %v", code, want)
		}
		produce := fixture.ProduceRequestOf("replicated", fixture.OneRecord(t, "k", "v"))
		produce.Acks = 1
		if code := protocol.ErrorCode(who.Call(produce).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode); code != want {
			t.Errorf("Produce returned %v, want %v", code, want)
		}
	}
}

// Without an authorizer, a client can get a delegation token for any owner, even for the principal of the nodes. Such a
// token does not give it the permissions of a broker.
func TestDelegationTokenGivesNoBrokerPermissions(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
		"security.inter.broker.protocol=PLAINTEXT", "barnabas.cluster.secret="+strings.Repeat("secret", 8), "authorizer.class.name=")...)
	address := kgo.SeedBrokers(b.Address("SASL_PLAINTEXT"))
	create := kmsg.NewPtrCreateDelegationTokenRequest()
	create.OwnerPrincipalType, create.OwnerPrincipalName = kmsg.StringPtr("Node"), kmsg.StringPtr("cluster")
	token := fixture.Call[*kmsg.CreateDelegationTokenResponse](t, fixture.SASLClient(t, b, plain.Auth{User: "bob", Pass: "other"}.AsMechanism(), address), create)
	if token.ErrorCode != 0 {
		t.Fatalf("%+v", token)
	}
	login := scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
	byToken := fixture.SASLClient(t, b, login.AsSha256Mechanism(), address)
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
