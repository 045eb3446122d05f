//go:build peers

package kraft_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/twmb/franz-go/pkg/kadm"
)

// addLogins gives our broker, from its next start, a listener at which alice logs in. She is a super user at this broker
// only. It returns the address of the listener.
func (c *mixedCluster) addLogins() string {
	c.Helper()
	ports, err := peers.FreePorts(1)
	if err != nil {
		c.Fatal(err)
	}
	address, path := fmt.Sprint("127.0.0.1:", ports[0]), filepath.Join(c.Brokers[2].Options.Dir, "server.properties")
	text, err := os.ReadFile(path)
	if err == nil {
		text = fmt.Appendf(text, `
listeners=PLAINTEXT://%[1]s,LOGINS://%[2]s
advertised.listeners=PLAINTEXT://%[1]s,LOGINS://%[2]s
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL,LOGINS:SASL_PLAINTEXT
listener.name.logins.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
listener.name.logins.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="alice-secret";
listener.name.logins.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
super.users=User:node;User:ANONYMOUS;User:alice
`, c.Brokers[2].Addr, address)
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		c.Fatal(err)
	}
	return address
}

// requester returns a function that sends requests to one address.
func (c *mixedCluster) requester(address string, login ...sasl.Mechanism) func(kmsg.Request) kmsg.Response {
	c.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.SASL(login...), kgo.RequestTimeoutOverhead(2*time.Minute)) // a retry could create a second token
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(client.Close)
	return func(r kmsg.Request) kmsg.Response {
		c.Helper()
		response, err := client.SeedBrokers()[0].RetriableRequest(c.Context(), r)
		if err != nil {
			c.Fatalf("%T: %v", r, err)
		}
		return response
	}
}

var errorCodes = regexp.MustCompile(`"ErrorCode":(-?[1-9]\d*)`)

// expect checks the first error code anywhere in a response.
func (c *mixedCluster) expect(response kmsg.Response, want protocol.ErrorCode) {
	c.Helper()
	text, err := json.Marshal(response)
	got := "0"
	if found := errorCodes.FindSubmatch(text); found != nil {
		got = string(found[1])
	}
	if err != nil || got != fmt.Sprint(int16(want)) {
		c.Errorf("%T is %s, want error %d: %v", response, text, int16(want), err)
	}
}

// checkForwarding sends commands that our broker allows, and the controller does not. In a cluster of Apache Kafka the
// controller alone decides on them, so none may pass with the permissions of the broker.
func (c *mixedCluster) checkForwarding(address string) {
	c.Helper()
	ask := c.requester(address, plain.Auth{User: "alice", Pass: "alice-secret"}.AsMechanism())
	const timeout = 30_000
	orders, mine, user, value := "orders", "mine", "bob", "1"
	create := &kmsg.CreateTopicsRequest{TimeoutMillis: timeout, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: mine, NumPartitions: 2, ReplicationFactor: 1}}}
	grant := &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: mine,
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:alice", Host: "127.0.0.1",
		Operation: kmsg.ACLOperationCreate, PermissionType: kmsg.ACLPermissionTypeAllow}}}
	for _, r := range []kmsg.Request{
		create,
		&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &mine}}, AllowAutoTopicCreation: true},
		&kmsg.DeleteTopicsRequest{TimeoutMillis: timeout, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &orders}}},
		&kmsg.CreatePartitionsRequest{TimeoutMillis: timeout, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: orders, Count: 3}}},
		&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: orders}}},
		&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic,
			ResourceName: orders,
			Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "flush.messages", Value: &value}}}}},
	} {
		c.expect(ask(r), protocol.ErrTopicAuthorizationFailed)
	}
	onCluster := []kmsg.Request{
		grant,
		&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}}},
		&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &user}},
			Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1024}}}}},
		&kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user, Mechanism: 1}}},
		&kmsg.ElectLeadersRequest{TimeoutMillis: timeout, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: orders, Partitions: []int32{0}}}},
		&kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: timeout, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: orders,
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{}}}}},
		&kmsg.UpdateFeaturesRequest{TimeoutMillis: timeout, ValidateOnly: true,
			FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "kraft.version", MaxVersionLevel: 1, UpgradeType: 1}}},
		&kmsg.UnregisterBrokerRequest{BrokerID: 9},
		&kmsg.RemoveRaftVoterRequest{VoterID: 9, VoterDirectoryID: protocol.NewUUID()},
	}
	if peers.Kind(*apache) == peers.Apache44 {
		onCluster = append(onCluster, &kmsg.UnregisterControllerRequest{ControllerID: 9})
	}
	for _, r := range onCluster {
		c.expect(ask(r), protocol.ErrClusterAuthorizationFailed)
	}
	c.expect(ask(&kmsg.CreateDelegationTokenRequest{OwnerPrincipalType: kmsg.StringPtr("User"), OwnerPrincipalName: &user}),
		protocol.ErrDelegationTokenAuthorizationFailed)

	// An ACL for her name and her address lets the command pass. The controller's authorizer learns it a moment later.
	c.expect(c.requester(c.Brokers[2].Addr)(grant), protocol.None)
	var made kmsg.CreateTopicsResponseTopic
	testkit.Eventually(c.T, "alice to create her topic", func() bool {
		made = ask(create).(*kmsg.CreateTopicsResponse).Topics[0]
		return made.ErrorCode != int16(protocol.ErrTopicAuthorizationFailed)
	}, testkit.Within(cluster.WaitTimeout))
	if made.ErrorCode != 0 || made.NumPartitions != 2 {
		c.Errorf("%+v", made)
	}
	c.expect(c.requester(c.Brokers[2].Addr)(&kmsg.DeleteTopicsRequest{TimeoutMillis: timeout,
		Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &mine}}}), protocol.None)
	c.checkTokens(address, ask)
}

// checkTokens creates, uses, renews and removes a delegation token at our broker.
func (c *mixedCluster) checkTokens(address string, ask func(kmsg.Request) kmsg.Response) {
	c.Helper()
	token := ask(&kmsg.CreateDelegationTokenRequest{}).(*kmsg.CreateDelegationTokenResponse)
	if token.ErrorCode != 0 || token.PrincipalName != "alice" || token.ExpiryTimestamp <= token.IssueTimestamp {
		c.Fatalf("%+v", token)
	}
	byToken := c.requester(address, scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}.AsSha256Mechanism())
	c.expect(byToken(&kmsg.CreateDelegationTokenRequest{}), protocol.ErrDelegationTokenRequestNotAllowed)
	c.expect(c.requester(c.Brokers[2].Addr)(&kmsg.RenewDelegationTokenRequest{HMAC: token.HMAC}), protocol.ErrDelegationTokenRequestNotAllowed)

	described := func() []kmsg.DescribeDelegationTokenResponseTokenDetail {
		return ask(&kmsg.DescribeDelegationTokenRequest{}).(*kmsg.DescribeDelegationTokenResponse).TokenDetails
	}
	var renewed *kmsg.RenewDelegationTokenResponse
	testkit.Eventually(c.T, "the controller to find the token by its HMAC", func() bool {
		renewed = ask(&kmsg.RenewDelegationTokenRequest{HMAC: token.HMAC, RenewTimeMillis: 3_600_000}).(*kmsg.RenewDelegationTokenResponse)
		return renewed.ErrorCode != int16(protocol.ErrDelegationTokenNotFound)
	}, testkit.Within(cluster.WaitTimeout))
	if all := described(); renewed.ErrorCode != 0 || renewed.ExpiryTimestamp >= token.ExpiryTimestamp || len(all) != 1 ||
		all[0].ExpiryTimestamp != renewed.ExpiryTimestamp || all[0].TokenRequesterPrincipalName != "alice" {
		c.Errorf("renewed: %+v, described: %+v", renewed, all)
	}
	c.expect(ask(&kmsg.ExpireDelegationTokenRequest{HMAC: token.HMAC, ExpiryPeriodMillis: -1}), protocol.None)

	// The anonymous super user removes a token of alice, which the controller allows only to her.
	second := ask(&kmsg.CreateDelegationTokenRequest{}).(*kmsg.CreateDelegationTokenResponse)
	admin, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers[2].Addr), adminapi.ClientOption())
	if err != nil {
		c.Fatal(err)
	}
	defer admin.Close()
	testkit.Eventually(c.T, "the super user to remove the token", func() bool {
		_, err := adminapi.ExpireToken.Call(c.Context(), admin.SeedBrokers()[0], adminapi.TokenID{ID: second.TokenID})
		return err == nil
	}, testkit.Within(cluster.WaitTimeout))
	if all := described(); len(all) != 0 {
		c.Errorf("after its removal: %+v", all)
	}

	// The controller deletes a SCRAM credential and leaves the user's tokens, so our broker removes them.
	alter := func(deletions []kadm.DeleteSCRAM, upsertions []kadm.UpsertSCRAM) {
		done, err := kadm.NewClient(admin).AlterUserSCRAMs(c.Context(), deletions, upsertions)
		if err != nil || done.Error() != nil {
			c.Fatal(err, done)
		}
	}
	alter(nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "alice-secret"}})
	c.expect(ask(&kmsg.CreateDelegationTokenRequest{}), protocol.None)
	alter([]kadm.DeleteSCRAM{{User: "alice", Mechanism: kadm.ScramSha256}}, nil)
	testkit.Eventually(c.T, "the token of the deleted user to go", func() bool { return len(described()) == 0 }, testkit.Within(cluster.WaitTimeout))
}
