package rest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/node/web/rest"
)

func TestEveryRouteRejectsUnknownFieldsAndParameters(t *testing.T) {
	c, v3 := newOrders(t)
	cluster := strings.Split(v3, "/")[3]
	for _, route := range rest.Routes() {
		pattern, _, _ := strings.Cut(strings.NewReplacer("{cluster}", cluster, "{topic}", "orders").Replace(route), "?")
		method, path, _ := strings.Cut(regexp.MustCompile(`{\w+}`).ReplaceAllString(pattern, "0"), " ")
		c.do(method, path+"?surprise=1", jsonV2, "", 400, "parameter surprise is not supported")
		if _, got := c.send(method, path, jsonV2, `{"surprise":1}`); !strings.Contains(got, "field surprise is not supported") {
			t.Errorf("%s: %s", route, got)
		}
	}
}

func TestRequestsAreRejectedByName(t *testing.T) {
	c, v3 := newOrders(t)
	topics := strings.TrimSuffix(v3, "/orders/records")
	instance := c.newInstance("billing", `{}`)
	c.do("POST", instance+"/assignments", jsonV2, firstPartition, 204, "")
	const named = `"topic":"orders","partition":0`
	for _, tt := range []struct {
		path, body string
		status     int
		want       string
	}{
		{"/consumers/g", `{"enable.auto.commit":"false"}`, 422,
			"enable.auto.commit is not supported: the fields here are name, format, auto.offset.reset, auto.commit.enable"},
		{"/consumers/g", `{"auto.commit.enable":"no"}`, 422, "auto.commit.enable must be true or false"},
		{"/consumers/g", `{"Name":"a"}`, 422, "Name is not supported"},
		{"/consumers/g", `{"name":"a","name":"b"}`, 422, "name appears twice"},
		{"/consumers/g", `{"name":"a"}{}`, 400, "after its JSON object"},
		{"/consumers/g", `{"name":`, 400, "not valid JSON"},
		{"/consumers/g", `[]`, 422, "The request must be an object"},
		{instance + "/offsets", `{"partitions":[{` + named + `,"offset":1}]}`, 422, "partitions is not supported"},
		{instance + "/offsets", `{"offsets":[{` + named + `}]}`, 422, "offsets/0 lacks offset"},
		{instance + "/offsets", `{"offsets":[{` + named + `,"offset":null}]}`, 422, "offsets/0/offset must not be null"},
		{instance + "/offsets", `{"offsets":[{` + named + `,"offset":1.5}]}`, 422, "offsets/0/offset must be an integer"},
		{instance + "/offsets?async=a", ``, 400, "async must be true or false"},
		{instance + "/offsets?async=true&async=false", ``, 400, "async must have one value"},
		{instance + "/positions", `{"offsets":[{` + named + `,"offset":-1}]}`, 422, "negative"},
		{instance + "/positions", `{"offsets":[{` + named + `,"offset":1,"metadata":"a"}]}`, 422, "metadata"},
		{instance + "/positions", `{"timestamps":[{` + named + `,"timestamp":"today"}]}`, 422, "timestamps/0/timestamp must be a time"},
		{instance + "/subscription", `{"topics":"orders"}`, 422, "topics must be a list"},
		{"/topics/orders", `{"value_schema_id":1,"records":[{"value":1}]}`, 422, "format json has no"},
		{"/topics/orders", `{"records":[{"value":1,"value":2}]}`, 422, "records/0/value appears twice"},
		{"/topics/orders", `{"records":[{"partition":"a"}]}`, 422, "records/0/partition must be an integer"},
		{"/topics/orders/partitions/0", `{"records":[{"partition":1}]}`, 422, "differs"},
		{v3, `{"value":{"schema_id":1,"schema_version":2,"data":1}}`, 200, "not by two"},
		{v3, `{"headers":[{"name":"a","value":"?"}]}`, 200, "headers/0/value must be a string in base64"},
		{topics, `{"topic_name":"a","replicas_assignments":{"1":[1]}}`, 400, "replicas_assignments lacks partition 0"},
		{topics, `{"topic_name":"a","replication_factor":65537}`, 400, "replication_factor must be an integer of 16 bits"},
	} {
		c.do("POST", tt.path, jsonV2, tt.body, tt.status, tt.want)
	}
	c.do("GET", instance+"/offsets", jsonV2, firstPartition, 200, `{"offsets":[]}`)
	c.do("POST", "/topics/orders/", jsonV2, `{"records":[{"value":1,"partition":"0"}]}`, 200, `"offset":0`)
}

func TestSchemaIDMustBelongToTheSubject(t *testing.T) {
	const avroV2 = "application/vnd.kafka.avro.v2+json"
	c, v3 := newOrders(t)
	c.do("POST", "/subjects/orders-value/versions", "application/json", `{"schema":"\"int\""}`, 200, `"id":1`)
	c.do("POST", "/subjects/other-value/versions", "application/json", `{"schema":"\"string\""}`, 200, `"id":2`)
	c.do("POST", "/topics/orders", avroV2, `{"value_schema_id":2,"records":[{"value":"a"}]}`, 422, "not a version of the subject orders-value")
	c.do("POST", "/topics/orders", avroV2, `{"key_schema_id":1,"records":[{"key":1}]}`, 422, "not a version of the subject orders-key")
	c.do("POST", v3, "application/json", `{"value":{"schema_id":2,"data":"a"}}`, 200, "not a version of the subject orders-value")
	c.do("POST", "/topics/orders", avroV2, `{"value_schema_id":"1","records":[{"value":1}]}`, 200, `"offset":0`)
	c.do("POST", v3, "application/json", `{"value":{"subject":"other-value","schema_id":2,"data":"a"}}`, 200,
		`"subject":"other-value","schema_id":2,"schema_version":1`)
}

// baseURI creates a consumer with the given headers of the request, and returns its base_uri.
func baseURI(t *testing.T, b *brokertest.Broker, headers map[string]string) string {
	t.Helper()
	r, _ := http.NewRequestWithContext(t.Context(), "POST", "http://"+b.Address("HTTP")+"/consumers/g", nil)
	for name, value := range headers {
		r.Header.Set(name, value)
	}
	r.Host = headers["Host"]
	response, err := http.DefaultClient.Do(r)
	check(t, err)
	defer response.Body.Close()
	var made map[string]any
	check(t, json.NewDecoder(response.Body).Decode(&made))
	base, _, _ := strings.Cut(fmt.Sprint(made["base_uri"]), "/consumers/")
	return base
}

func TestBaseURILeadsToTheConsumer(t *testing.T) {
	single := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	several := brokertest.StartCluster(t, 2, "barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.http.trusted.proxies=127.0.0.1")[0]
	proxied := map[string]string{"X-Forwarded-Proto": "https", "X-Forwarded-Host": "shop.example.com", "X-Forwarded-Port": "8443", "X-Forwarded-Prefix": "/kafka/"}
	for name, tt := range map[string]struct {
		broker  *brokertest.Broker
		headers map[string]string
		want    string
	}{
		"published port":       {single, map[string]string{"Host": "localhost:18081"}, "http://localhost:18081"},
		"untrusted proxy":      {single, proxied, "http://" + single.Address("HTTP")},
		"trusted proxy":        {several, proxied, "https://shop.example.com:8443/kafka"},
		"load balancer":        {several, map[string]string{"Host": "192.0.2.1:80"}, "http://" + several.Address("HTTP")},
		"own name, other port": {several, map[string]string{"Host": "127.0.0.1:18081"}, "http://127.0.0.1:18081"},
	} {
		if got := baseURI(t, tt.broker, tt.headers); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
	c := caller{t: t, url: "http://" + single.Address("HTTP")}
	c.do("GET", c.newInstance("team%2Fshop", `{"name":"a?b #c"}`)+"/subscription", jsonV2, "", 200, "topics")
}
