package rest_test

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// guarded starts a broker with the topic orders, which alice may read from 127.0.0.1 only. bob has no permissions.
func guarded(t *testing.T, opts ...kgo.Opt) (b *brokertest.Broker, admin *kgo.Client, alice, bob caller) {
	b = brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule `+
			`required user_admin="a" user_alice="b" user_bob="c";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin", "barnabas.http.listeners=HTTP://127.0.0.1:0",
		"barnabas.http.trusted.proxies=127.0.0.1", "barnabas.http.login.listener=SASL_PLAINTEXT", "group.initial.rebalance.delay.ms=0")
	admin, err := kgo.NewClient(append(opts, kgo.SeedBrokers(b.Address()),
		kgo.SASL(plain.Auth{User: "admin", Pass: "a"}.AsMechanism()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(admin.Close)
	if _, err := kadm.NewClient(admin).CreateTopic(t.Context(), 2, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	for _, acls := range []*kadm.ACLBuilder{kadm.NewACLs().Topics("orders").Groups("billing").AllowHosts("127.0.0.1"),
		kadm.NewACLs().Groups("open").AllowHosts("*")} {
		if _, err := kadm.NewClient(admin).CreateACLs(t.Context(),
			acls.Allow("User:alice").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)); err != nil {
			t.Fatal(err)
		}
	}
	url := "http://" + b.Address("HTTP")
	return b, admin, caller{t: t, url: url, user: "alice", pass: "b"}, caller{t: t, url: url, user: "bob", pass: "c"}
}

func (c caller) assigned(group string) string {
	instance := c.newInstance(group, `{"auto.offset.reset":"earliest"}`)
	c.do("POST", instance+"/assignments", jsonV2, `{"partitions":[{"topic":"orders","partition":0},{"topic":"orders","partition":1}]}`, 204, "")
	return instance
}

func write(t *testing.T, producer *kgo.Client, r *kgo.Record) {
	t.Helper()
	r.Topic = "orders"
	if err := producer.ProduceSync(t.Context(), r).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

func TestUsersHaveTheirOwnNamesOfInstances(t *testing.T) {
	_, _, alice, bob := guarded(t)
	bob.newInstance("billing", `{"name":"one"}`)
	instance := alice.newInstance("billing", `{"name":"one"}`)
	bob.do("DELETE", instance, jsonV2, "", 204, "")
	alice.do("GET", instance+"/subscription", jsonV2, "", 200, "topics")
}

func TestInstanceLendsNoPermissionsToAnotherAddress(t *testing.T) {
	b, admin, alice, _ := guarded(t)
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	probe, err := dialer.Dial("tcp", b.Address("HTTP"))
	if err != nil {
		t.Skip("there is no second address of loopback: ", err)
	}
	probe.Close()
	elsewhere := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}}
	write(t, admin, &kgo.Record{Value: []byte("a")})
	for _, tt := range []struct {
		group, path string
		want        int
	}{{"billing", "/assignments", 403}, {"open", "/assignments", 200}, {"open", "/records?timeout=20000", 403}} {
		r, _ := http.NewRequest("GET", alice.assigned(tt.group)+tt.path, nil)
		r.SetBasicAuth(alice.user, alice.pass)
		response, err := elsewhere.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != tt.want {
			t.Errorf("%+v: status %d", tt, response.StatusCode)
		}
	}
}

func TestInstanceStateIsBounded(t *testing.T) {
	_, _, alice, _ := guarded(t)
	many := func(element string, n int) string { return strings.Repeat(element+",", n) + element }
	instance := alice.newInstance("billing", `{}`)
	for name, tt := range map[string]struct {
		path, body string
		status     int
	}{
		"name":       {"/consumers/billing", `{"name":"` + strings.Repeat("n", 2000) + `"}`, 422},
		"pattern":    {instance + "/subscription", `{"topic_pattern":"` + strings.Repeat("a{1000}", 11) + `"}`, 422},
		"topics":     {instance + "/subscription", `{"topics":[` + many(`"t"`, 1000) + `]}`, 422},
		"partitions": {instance + "/assignments", `{"partitions":[` + many(`{"topic":"t","partition":0}`, 10_000) + `]}`, 422},
		"body":       {instance + "/positions", strings.Repeat(" ", 1<<20) + `{}`, 413},
	} {
		t.Run(name, func(t *testing.T) {
			caller{t: t, url: alice.url, user: alice.user, pass: alice.pass}.do("POST", tt.path, jsonV2, tt.body, tt.status, "")
		})
	}
}

func TestHeadersOfARecordAreBounded(t *testing.T) {
	b, _, alice, _ := guarded(t)
	caller{t: t, url: alice.url, user: "admin",
		pass: "a"}.do("POST", "/v3/clusters/"+inspect.Store(b).Image().ClusterID()+"/topics/orders/records", "application/json",
		`{"headers":[`+strings.Repeat(`{"name":""},`, 1000)+`{"name":""}]}`, 200, "may have 1000 elements")
}

func TestCompressedRecordsOfAFetchAreBounded(t *testing.T) {
	_, admin, alice, _ := guarded(t, kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(50<<20))

	// Batches that are too much for one fetch all come, from both partitions.
	for i := range 8 {
		write(t, admin, &kgo.Record{Partition: int32(i % 2), Value: make([]byte, 1500_000)})
	}
	instance := alice.assigned("billing")
	if got := alice.read(instance, binaryV2, 8); len(got) != 8 {
		t.Errorf("%d records came", len(got))
	}

	// A batch that is too large alone is rejected each time, until the instance goes on behind it.
	write(t, admin, &kgo.Record{Headers: make([]kgo.RecordHeader, 900_000)})
	write(t, admin, &kgo.Record{Value: []byte("a")})
	for range 2 {
		alice.do("GET", instance+"/records?timeout=20000", binaryV2, "", 500, "orders-0")
	}
	alice.do("POST", instance+"/positions", jsonV2, `{"offsets":[{"topic":"orders","partition":0,"offset":5}]}`, 204, "")
	if got := alice.read(instance, binaryV2, 1); got[0] != `"YQ=="` {
		t.Errorf("behind the batch: %.100v", got)
	}
}

func TestClientKeepsNoNamesOfMissingTopics(t *testing.T) {
	b, _, _, bob := guarded(t)
	b.Control() // requests are recorded from now on
	for i := range 3 {
		bob.do("POST", fmt.Sprint("/topics/missing", i), jsonV2, `{"records":[{"value":1}]}`, 403, "40301")
	}
	for _, r := range b.Requests() {
		if strings.Count(r.Message, "missing") > 1 {
			t.Errorf("%+v", r)
		}
	}
}

func TestUsersOfOneAddressHaveTheirOwnLimits(t *testing.T) {
	_, _, alice, bob := guarded(t)
	for range 64 {
		bob.newInstance("billing", `{}`)
	}
	bob.do("POST", "/consumers/billing", jsonV2, `{}`, 503, "Too many")
	alice.newInstance("billing", `{}`)

	// A request is in progress from the status 100 on, since bob never sends its body.
	for range 32 {
		c, err := net.Dial("tcp", strings.TrimPrefix(bob.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprintf(c, "POST /consumers/billing HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic %s\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n",
			base64.StdEncoding.EncodeToString([]byte(bob.user+":"+bob.pass)))
		if response, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || response.StatusCode != http.StatusContinue {
			t.Fatal(response, err)
		}
	}
	bob.do("GET", "/topics", jsonV2, "", 503, "too many")
	alice.do("GET", "/topics", jsonV2, "", 200, "orders")
}

// forwarded returns the status of a GET request that a proxy on 127.0.0.1 forwards for a client.
func (c caller) forwarded(client, path string) int {
	c.t.Helper()
	r, _ := http.NewRequestWithContext(c.t.Context(), "GET", c.url+path, nil)
	r.SetBasicAuth(c.user, c.pass)
	r.Header.Set("X-Forwarded-For", client)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	io.Copy(io.Discard, response.Body) // the next request uses the same connection
	return response.StatusCode
}

func TestForwardedAddressCountsForACLsAndGuesses(t *testing.T) {
	_, _, alice, _ := guarded(t)
	const path = "/topics/orders/partitions"
	for client, want := range map[string]int{"127.0.0.1": 200, "192.0.2.1": 403, "127.0.0.1, 192.0.2.1": 403, "unknown": 400} {
		if got := alice.forwarded(client, path); got != want {
			t.Errorf("forwarded for %s: status %d, want %d", client, got, want)
		}
	}
	for n := 0; (caller{t: t, url: alice.url, user: "alice", pass: fmt.Sprint(n)}).forwarded("192.0.2.2", path) != 429; n++ {
		if n == 100 {
			t.Fatal("guesses are not limited")
		}
	}
	// More addresses than a user may have Kafka clients at a time.
	for n := range 70 {
		if got := alice.forwarded(fmt.Sprint("198.51.100.", n), "/brokers"); got != 200 {
			t.Fatalf("address %d: status %d", n, got)
		}
	}
}
