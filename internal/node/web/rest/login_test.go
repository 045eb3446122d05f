package rest_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

// All requests of the test use one connection, which remembers its login.
func TestOpenConnectionRejectsDeletedUser(t *testing.T) {
	b := brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512", "barnabas.scram.users=SCRAM-SHA-512=[name=dora,password=d]",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"connection.failed.authentication.delay.ms=0", "barnabas.http.listeners=HTTP://127.0.0.1:0")
	dora := caller{t: t, url: "http://" + b.Address("HTTP"), user: "dora", pass: "d"}
	dora.do("GET", "/topics", jsonV2, "", 200, "[]")
	results, err := inspect.Store(b).AlterUserScramCredentials(t.Context(), []metadata.ScramDeletion{{User: "dora", Mechanism: metadata.ScramSHA512}}, nil)
	if err != nil || results[0].Err != nil {
		t.Fatal(err, results)
	}
	dora.do("GET", "/topics", jsonV2, "", 401, "wrong")
}

// A consumer that stayed would keep its partitions from the other members of its group.
func TestConsumerEndsWithItsPassword(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"barnabas.scram.users=SCRAM-SHA-512=[name=dora,password=d]", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.http.login.listener=SASL_PLAINTEXT")
	dora := caller{t: t, url: "http://" + b.Address("HTTP"), user: "dora", pass: "d"}
	dora.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":1}]}`, 200, `"offset":0`)
	instance := dora.newInstance("billing", `{"format":"json","auto.offset.reset":"earliest"}`)
	dora.do("POST", instance+"/subscription", jsonV2, `{"topics":["orders"]}`, 204, "")
	dora.read(instance, jsonV2, 1)

	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address("PLAINTEXT")))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	changed, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "dora", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "new"}})
	if err != nil || !changed.Ok() {
		t.Fatal(err, changed)
	}
	testkit.Eventually(t, "the consumer leaves its group", func() bool {
		groups, err := admin.DescribeGroups(t.Context(), "billing")
		return err == nil && groups["billing"].State == "Empty"
	})
	dora.pass = "new"
	dora.do("GET", instance+"/records", jsonV2, "", 404, "not found")
}

func TestUsersOfRestrictedListenerNeedTheSetting(t *testing.T) {
	const module = "plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
	options := []string{"listeners=CLIENTS://127.0.0.1:0,BROKERS://127.0.0.1:0", "listener.security.protocol.map=CLIENTS:PLAINTEXT,BROKERS:SASL_PLAINTEXT",
		"inter.broker.listener.name=BROKERS", "sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.brokers." + module + `username="broker" password="b" user_broker="b";`,
		"barnabas.http.listeners=HTTP://127.0.0.1:0", "listener.name.http.barnabas.sasl.anonymous.enable=true"}
	b := brokertest.Start(t, options...)
	caller{t: t, url: "http://" + b.Address("HTTP"), user: "broker", pass: "b"}.do("GET", "/topics", jsonV2, "", 401, "does not accept")
	b = brokertest.Start(t, append(options, "barnabas.http.login.listener=brokers")...)
	caller{t: t, url: "http://" + b.Address("HTTP"), user: "broker", pass: "b"}.do("GET", "/topics", jsonV2, "", 200, "[]")
	caller{t: t, url: "http://" + b.Address("HTTP"), user: "broker", pass: "wrong"}.do("GET", "/topics", jsonV2, "", 401, "wrong")
}
