package rest_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

const (
	jsonV2   = "application/vnd.kafka.json.v2+json"
	binaryV2 = "application/vnd.kafka.binary.v2+json"
)

// caller sends requests as a user, "" without a login.
type caller struct {
	t          *testing.T
	url        string
	user, pass string
}

// do returns the response to a request. It fails the test if the status is another one, or if the response lacks want.
func (c caller) do(method, path, contentType, body string, status int, want string) string {
	c.t.Helper()
	got, text := c.send(method, path, contentType, body)
	if got != status || !strings.Contains(text, want) {
		c.t.Fatalf("%s %s: status %d, want %d with %s: %.2000s", method, path, got, status, want, text)
	}
	return text
}

// send returns the status and the body of the response to a request, or 0 and an error. Any goroutine may call it.
func (c caller) send(method, path, contentType, body string) (status int, _ string) {
	if !strings.HasPrefix(path, "http") {
		path = c.url + path
	}
	r, err := http.NewRequestWithContext(c.t.Context(), method, path, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	r.Header.Set("Content-Type", contentType)
	r.Header.Set("Accept", contentType)
	if c.user != "" {
		r.SetBasicAuth(c.user, c.pass)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(bytes.TrimSpace(text))
}

// read polls an instance until so many records have come.
func (c caller) read(instance, contentType string, count int) (values []string) {
	c.t.Helper()
	for len(values) < count {
		var records []struct {
			Value json.RawMessage `json:"value"`
		}
		if err := json.Unmarshal([]byte(c.do("GET", instance+"/records?timeout=3000", contentType, "", 200, "[")), &records); err != nil {
			c.t.Fatal(err)
		}
		for _, r := range records {
			values = append(values, string(r.Value))
		}
	}
	return values
}

func (c caller) newInstance(group, settings string) string {
	c.t.Helper()
	var made struct {
		URI string `json:"base_uri"`
	}
	if err := json.Unmarshal([]byte(c.do("POST", "/consumers/"+group, jsonV2, settings, 200, "instance_id")), &made); err != nil {
		c.t.Fatal(err)
	}
	return made.URI
}

func TestRecordsAreWrittenAndReadByHTTP(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "num.partitions=2",
		"auto.create.topics.enable=false", "group.initial.rebalance.delay.ms=0")
	c := caller{t: t, url: "http://" + b.Address("HTTP")}
	cluster := inspect.Store(b).Image().ClusterID()
	c.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":1}]}`, 404, `"error_code":40401`)
	c.do("POST", "/v3/clusters/"+cluster+"/topics",
		"application/json", `{"topic_name":"orders","partitions_count":2,"configs":[{"name":"retention.ms","value":"1000000"}]}`, 201, `"partitions_count":2`)
	c.do("POST", "/v3/clusters/"+cluster+"/topics", "application/json", `{"topic_name":"orders"}`, 400, "already exists")
	c.do("POST", "/topics/orders", jsonV2, `{"records":[{"key":"k","value":{"n": 1},"partition":0},{"value":{"n":2},"partition":0}]}`, 200,
		`"offsets":[{"partition":0,"offset":0,"error_code":null,"error":null},{"partition":0,"offset":1,"error_code":null,"error":null}]`)
	c.do("POST", "/topics/orders/partitions/1", binaryV2, `{"records":[{"value":"aGVsbG8="}]}`, 200, `"partition":1,"offset":0`)
	c.do("POST", "/topics/orders/partitions/2", jsonV2, `{"records":[{"value":1}]}`, 404, "40402")
	c.do("POST", "/topics/orders", binaryV2, `{"records":[{"value":"?"}]}`, 422, "not valid base64")
	c.do("POST", "/topics/orders", jsonV2, `{"records":[]}`, 422, "no records")
	c.do("POST", "/topics/orders", jsonV2, `{"records":`, 400, "not valid JSON")
	c.do("POST", "/topics/orders", "application/vnd.kafka.xml.v2+json", `{"records":[{"value":1}]}`, 415, "format")
	c.do("GET", "/topics", jsonV2, "", 200, `["orders"]`)
	c.do("GET", "/topics/orders", jsonV2, "", 200, `"retention.ms":"1000000"`)
	c.do("GET", "/topics/orders/partitions/0", jsonV2, "", 200, `{"partition":0,"leader":1,"replicas":[{"broker":1,"leader":true,"in_sync":true}]}`)
	c.do("GET", "/topics/orders/partitions/0/offsets", jsonV2, "", 200, `{"beginning_offset":0,"end_offset":2}`)
	c.do("GET", "/brokers", jsonV2, "", 200, `{"brokers":[1]}`)
	c.do("GET", "/topics/nothing", jsonV2, "", 404, "40401")

	// A stream of v3: what fails does not keep the others.
	v3 := c.do("POST", "/v3/clusters/"+cluster+"/topics/orders/records", "application/json",
		`{"partition_id":0,"value":{"type":"STRING","data":"three"}}{"partition_id":9,"value":{"type":"JSON","data":1}} `+
			`{"partition_id":0,"headers":[{"name":"h","value":"aA=="}],"value":{"type":"JSON","data":{"n":4}}}`, 200, `"offset":3`)
	if lines := strings.Split(v3, "\n"); len(lines) != 3 || !strings.Contains(lines[0], `"error_code":200`) ||
		!strings.Contains(lines[1], "40402") || !strings.Contains(lines[2], `"size":7`) {
		t.Errorf("the results of a stream: %s", v3)
	}
	c.do("GET", "/v3/clusters", "application/json", "", 200, cluster)
	c.do("GET", "/v3/clusters/other/topics", "application/json", "", 404, "cannot be found")
	c.do("GET", "/v3/clusters/"+cluster+"/topics/orders", "application/json", "", 200, `"partitions_count":2,"replication_factor":1`)

	// A consumer of a group reads everything once, and its successor goes on behind it.
	instance := c.newInstance("billing", `{"name":"one","format":"binary","auto.offset.reset":"earliest","auto.commit.enable":"false"}`)
	c.do("POST", "/consumers/billing", jsonV2, `{"name":"one"}`, 409, "40902")
	c.do("GET", instance+"/records", binaryV2, "", 409, "neither")
	c.do("POST", instance+"/subscription", jsonV2, `{"topics":["orders"]}`, 204, "")
	c.do("GET", instance+"/subscription", jsonV2, "", 200, `{"topics":["orders"]}`)
	c.do("GET", instance+"/records", jsonV2, "", 406, "40601")
	if got := c.read(instance, binaryV2, 5); len(got) != 5 {
		t.Errorf("%d records came: %v", len(got), got)
	}
	c.do("POST", instance+"/offsets", jsonV2, "", 204, "")
	c.do("GET", instance+"/offsets", jsonV2, `{"partitions":[{"topic":"orders","partition":0}]}`, 200, `"offset":4`)
	c.do("POST", instance+"/positions/beginning", jsonV2, `{"partitions":[{"topic":"orders","partition":1}]}`, 204, "")
	if got := c.read(instance, binaryV2, 1); got[0] != `"aGVsbG8="` {
		t.Errorf("after the move to the beginning: %v", got)
	}
	c.do("DELETE", instance, jsonV2, "", 204, "")
	c.do("DELETE", instance, jsonV2, "", 404, "40403")
	c.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":{"n":5},"partition":0}]}`, 200, `"offset":4`)
	instance = c.newInstance("billing", `{"format":"json","auto.offset.reset":"earliest"}`)
	c.do("POST", instance+"/subscription", jsonV2, `{"topic_pattern":"ord.*"}`, 204, "")
	if got := c.read(instance, jsonV2, 1); len(got) != 1 || got[0] != `{"n":5}` {
		t.Errorf("the next member of the group got %v", got)
	}
	c.do("DELETE", instance, jsonV2, "", 204, "")

	// One that chooses its partitions itself.
	instance = c.newInstance("other", `{"format":"json","auto.offset.reset":"earliest"}`)
	c.do("POST", instance+"/assignments", jsonV2, `{"partitions":[{"topic":"orders","partition":1}]}`, 204, "")
	c.do("POST", instance+"/subscription", jsonV2, `{"topics":["orders"]}`, 409, "exclusive")
	c.do("GET", instance+"/records?timeout=3000", jsonV2, "", 500, "not JSON")
	c.do("POST", instance+"/positions", jsonV2, `{"offsets":[{"topic":"orders","partition":1,"offset":1}]}`, 204, "")
	c.do("POST", "/topics/orders/partitions/1", jsonV2, `{"records":[{"value":6}]}`, 200, `"offset":1`)
	if got := c.read(instance, jsonV2, 1); got[0] != "6" {
		t.Errorf("behind the record that is no JSON: %v", got)
	}
	c.do("DELETE", "/v3/clusters/"+cluster+"/topics/orders", "application/json", "", 204, "")
}

func TestCallersOfHTTPHaveTheirOwnPermissions(t *testing.T) {
	b := brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule `+
			`required user_admin="a" user_alice="b" user_bob="c";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
		"connection.failed.authentication.delay.ms=0", "barnabas.http.listeners=HTTP://127.0.0.1:0")
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.SASL(plain.Auth{User: "admin", Pass: "a"}.AsMechanism()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	for _, topic := range []string{"orders", "secret"} {
		if _, err := admin.CreateTopic(t.Context(), 1, 1, nil, topic); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := admin.CreateACLs(t.Context(), kadm.NewACLs().Topics("orders").Allow("User:alice").AllowHosts(
		"*").Operations(kadm.OpWrite).ResourcePatternType(kadm.ACLPatternLiteral)); err != nil {
		t.Fatal(err)
	}
	url := "http://" + b.Address("HTTP")
	alice, bob := caller{t: t, url: url, user: "alice", pass: "b"}, caller{t: t, url: url, user: "bob", pass: "c"}
	const record = `{"records":[{"value":1}]}`
	caller{t: t, url: url}.do("GET", "/topics", jsonV2, "", 401, "log in")
	alice.do("POST", "/topics/orders", jsonV2, record, 200, `"offset":0`)
	alice.do("GET", "/topics", jsonV2, "", 200, `["orders"]`)
	alice.do("POST", "/topics/secret", jsonV2, record, 403, "40301")
	bob.do("POST", "/topics/orders", jsonV2, record, 403, "40301")
	bob.do("GET", "/topics", jsonV2, "", 200, `[]`)
	const avroV2, withSchema = "application/vnd.kafka.avro.v2+json", `{"value_schema":"\"int\"","records":[{"value":1}]}`
	alice.do("POST", "/topics/secret", avroV2, withSchema, 403, "secret-value")
	caller{t: t, url: url, user: "admin", pass: "a"}.do("POST", "/topics/secret", avroV2, withSchema, 200, `"value_schema_id":1`)
	alice.do("POST", "/topics/orders", avroV2, `{"value_schema_id":1,"records":[{"value":"x"}]}`, 403, "40301")
	alice.do("POST", "/topics/orders", avroV2, withSchema, 200, `"value_schema_id":2`) // alice may not read the subject that has the id 1
	instance := alice.newInstance("billing", `{"auto.offset.reset":"earliest"}`)
	bob.do("DELETE", instance, jsonV2, "", 404, "40403")
	alice.do("POST", instance+"/subscription", jsonV2, `{"topics":["orders"]}`, 403, "40301")
}

// The broker that is asked leads a third of the partitions, and may not coordinate the group.
func TestOtherBrokersServeCallersOfHTTP(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, "barnabas.http.listeners=HTTP://127.0.0.1:0", "group.initial.rebalance.delay.ms=0")
	c := caller{t: t, url: "http://" + brokers[0].Address("HTTP")}
	c.do("POST", "/v3/clusters/"+inspect.Store(brokers[0]).Image().ClusterID()+"/topics",
		"application/json", `{"topic_name":"orders","partitions_count":6}`, 201, "")
	brokertest.AwaitMetadata(t, brokers...)
	for _, partition := range []string{"0", "1", "2", "3", "4", "5"} {
		c.do("POST", "/topics/orders/partitions/"+partition, jsonV2, `{"records":[{"value":`+partition+`}]}`, 200, `"offset":0`)
	}
	instance := c.newInstance("billing", `{"format":"json","auto.offset.reset":"earliest"}`)
	c.do("POST", instance+"/subscription", jsonV2, `{"topics":["orders"]}`, 204, "")
	if got := c.read(instance, jsonV2, 6); len(got) != 6 {
		t.Errorf("the records of all brokers: %v", got)
	}
	c.do("POST", instance+"/offsets", jsonV2, "", 204, "")
}

func newOrders(t *testing.T) (c caller, v3 string) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "group.initial.rebalance.delay.ms=0")
	c = caller{t: t, url: "http://" + b.Address("HTTP")}
	topics := "/v3/clusters/" + inspect.Store(b).Image().ClusterID() + "/topics"
	c.do("POST", topics, "application/json", `{"topic_name":"orders","partitions_count":1,"configs":[{"name":"retention.ms","value":"-1"}]}`, 201, "")
	return c, topics + "/orders/records"
}

func TestRecordsWithOldTimesAreWritten(t *testing.T) {
	c, v3 := newOrders(t)
	c.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":1,"timestamp":1000}]}`, 200, `"offset":0`)
	c.do("POST", v3, "application/json", `{"timestamp":"2020-01-01T00:00:00Z","value":{"type":"JSON","data":1}}`, 200, `"offset":1`)
}

// Each of these would be a record without a value, which deletes its key in a compacted topic.
func TestUnknownFieldsOfV3AreRejected(t *testing.T) {
	c, v3 := newOrders(t)
	c.do("POST", v3, "application/json", `{"key":{"type":"STRING","data":"k"},"value":{"n":1}}`, 200, `"error_code":400`)
	c.do("POST", v3, "application/json", `{"records":[{"value":1}]}`, 200, `"error_code":400`)
}

func TestPositionIsTakenOrRejected(t *testing.T) {
	c, _ := newOrders(t)
	c.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":0},{"value":1}]}`, 200, `"offset":1`)
	const position = `{"offsets":[{"topic":"orders","partition":0,"offset":1}]}`
	instance := c.newInstance("billing", `{"format":"json","auto.offset.reset":"earliest"}`)
	c.do("POST", instance+"/assignments", jsonV2, `{"partitions":[{"topic":"orders","partition":0}]}`, 204, "")
	c.do("POST", instance+"/positions", jsonV2, position, 204, "")
	if got := c.read(instance, jsonV2, 1); got[0] != "1" {
		t.Errorf("from offset 1 on: %v", got)
	}
	c.do("POST", instance+"/positions", jsonV2, `{"offsets":[{"topic":"other","partition":0,"offset":1}]}`, 409, "other-0")
}

// The response to HEAD has no body.
func TestHEADTakesNoRecords(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	c := caller{t: t, url: "http://" + b.Address("HTTP")}
	c.do("POST", "/v3/clusters/"+inspect.Store(b).Image().ClusterID()+"/topics", "application/json", `{"topic_name":"orders"}`, 201, "")
	c.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":1}]}`, 200, `"offset":0`)
	instance := c.newInstance("billing", `{"format":"json","auto.offset.reset":"earliest"}`)
	c.do("POST", instance+"/assignments", jsonV2, `{"partitions":[{"topic":"orders","partition":0}]}`, 204, "")
	c.do("HEAD", instance+"/records?timeout=3000", jsonV2, "", 405, "")
	if got := c.read(instance, jsonV2, 1); got[0] != "1" {
		t.Errorf("the records are %v", got)
	}
}

func TestDeletedConsumerOfAPatternHasCommitted(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "group.initial.rebalance.delay.ms=0")
	c := caller{t: t, url: "http://" + b.Address("HTTP")}
	c.do("POST", "/v3/clusters/"+inspect.Store(b).Image().ClusterID()+"/topics", "application/json", `{"topic_name":"orders","partitions_count":1}`, 201, "")
	c.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":1}]}`, 200, `"offset":0`)
	instance := c.newInstance("billing", `{"format":"json","auto.offset.reset":"earliest"}`)
	c.do("POST", instance+"/subscription", jsonV2, `{"topic_pattern":"ord.*"}`, 204, "")
	c.read(instance, jsonV2, 1)
	c.do("DELETE", instance, jsonV2, "", 204, "")

	c.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":2}]}`, 200, `"offset":1`)
	instance = c.newInstance("billing", `{"format":"json","auto.offset.reset":"earliest"}`)
	c.do("POST", instance+"/subscription", jsonV2, `{"topics":["orders"]}`, 204, "")
	if got := c.read(instance, jsonV2, 1); got[0] != "2" {
		t.Errorf("the next member of the group got %v", got)
	}
}
