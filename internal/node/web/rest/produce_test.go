package rest_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

func recordOfSize(size int) string { return `{"value":"` + strings.Repeat("x", size) + `"}` }

func recordV3OfSize(size int) string {
	return `{"value":{"type":"JSON","data":"` + strings.Repeat("x", size) + `"}}`
}

func TestRecordAsLargeAsItsTopicAllowsIsWritten(t *testing.T) {
	c, v3 := newOrders(t)
	limit := strings.TrimSuffix(v3, "records") + "configs/max.message.bytes"
	large := `{"records":[` + recordOfSize(9_000_000) + `]}`
	c.do("POST", "/topics/orders", jsonV2, `{"records":[`+recordOfSize(1_040_000)+`]}`, 200, `"offset":0`)
	c.do("POST", "/topics/orders", jsonV2, `{"records":[`+recordOfSize(8<<20)+`]}`, 413, "larger than 8388608 bytes")
	c.do("PUT", limit, "application/json", `{"value":"10000000"}`, 204, "")
	c.await(limit, "", `"10000000"`)
	c.do("POST", "/topics/orders", jsonV2, large, 200, `"offset":1`)
	s := c.openStream(v3)
	s.exchange(recordV3OfSize(9_000_000)+"{", `"offset":2`)
	s.exchange("}", `"offset":3`)

	// Records that fit a lower limit are not rejected for sharing a batch.
	c.do("PUT", limit, "application/json", `{"value":2000}`, 204, "")
	c.await(limit, "", `"2000"`)
	c.do("POST", "/topics/orders", jsonV2, `{"records":[`+recordOfSize(1500)+","+recordOfSize(1500)+`]}`, 200, `"offset":5`)
	s.exchange(recordV3OfSize(3000), "larger than")
}

func TestProducerFollowsChangesOfItsTopic(t *testing.T) {
	c, v3 := newOrders(t)
	topic := strings.TrimSuffix(v3, "/records")
	const record = `{"records":[{"value":1}]}`
	c.do("POST", "/topics/orders", jsonV2, record, 200, `"offset":0`)
	c.do("PATCH", topic, "application/json", `{"partitions_count":2}`, 200, `"partitions_count":2`)
	c.do("POST", "/topics/orders/partitions/1", jsonV2, record, 200, `"partition":1,"offset":0`)
	c.do("DELETE", topic, "application/json", "", 204, "")
	c.do("POST", "/topics/orders", jsonV2, record, 200, `"partition":0,"offset":0`)
}

func TestTopicIsCreatedOnDemandWithTheCallersPermissions(t *testing.T) {
	b, admin, alice, _ := guarded(t)
	for prefix, operations := range map[string][]kadm.ACLOperation{"own": {kadm.OpWrite, kadm.OpCreate}, "shared": {kadm.OpWrite}} {
		_, err := kadm.NewClient(admin).CreateACLs(t.Context(), aliceReads(prefix).Operations(operations...))
		check(t, err)
	}
	const record = `{"records":[{"value":1}]}`
	alice.do("POST", "/topics/own-1", jsonV2, record, 200, `"offset":0`)
	alice.do("POST", "/v3/clusters/"+inspect.Store(b).Image().ClusterID()+"/topics/own-2/records", "application/json", `{}`, 200, `"offset":0`)
	alice.do("POST", "/topics/own-3", binaryV2, record, 422, "base64")
	alice.do("POST", "/topics/own%20", jsonV2, record, 400, "")
	alice.do("POST", "/topics/shared-1", jsonV2, record, 403, "40301")
	caller{t: t, url: alice.url, user: "admin", pass: "a"}.do("GET", "/topics", jsonV2, "", 200, `["orders","own-1","own-2"]`)
}

// stream is a v3 produce request that stays open.
type stream struct {
	t       *testing.T
	conn    net.Conn
	results *bufio.Reader // nil until the header of the response is read
}

func (c caller) openStream(path string) *stream {
	conn, err := net.Dial("tcp", strings.TrimPrefix(c.url, "http://"))
	check(c.t, err)
	c.t.Cleanup(func() { conn.Close() })
	r := http.Request{Header: http.Header{"Host": {"localhost"}, "Transfer-Encoding": {"chunked"}}}
	if c.user != "" {
		r.SetBasicAuth(c.user, c.pass)
	}
	fmt.Fprintf(conn, "POST %s HTTP/1.1\r\n", path)
	r.Header.Write(conn)
	io.WriteString(conn, "\r\n")
	return &stream{t: c.t, conn: conn}
}

// exchange sends a part of the body, and checks the next result.
func (s *stream) exchange(text, want string) {
	s.t.Helper()
	io.WriteString(httputil.NewChunkedWriter(s.conn), text)
	if s.results == nil {
		response, err := http.ReadResponse(bufio.NewReader(s.conn), nil)
		check(s.t, err)
		s.results = bufio.NewReader(response.Body)
	}
	if got, err := s.results.ReadString('\n'); !strings.Contains(got, want) {
		s.t.Fatalf("the result lacks %s: %s %v", want, got, err)
	}
}

// expectEnd checks that the response is complete, and that the server closes the connection.
func (s *stream) expectEnd() {
	s.t.Helper()
	for _, r := range []io.Reader{s.results, s.conn} {
		if rest, _ := io.ReadAll(r); len(rest) > 0 {
			s.t.Errorf("the stream goes on with %s", rest)
		}
	}
}

func TestLimitOfAStreamIsForOneRecord(t *testing.T) {
	c, v3 := newOrders(t)
	s := c.openStream(v3)
	for n := range 10 {
		s.exchange(recordV3OfSize(900_000), fmt.Sprintf(`"offset":%d`, n))
	}
	s.exchange(`{"surprise":1}`, "surprise")
	s.exchange(`{}`, `"offset":10`)
	s.exchange(recordV3OfSize(8<<20), `"error_code":413`)
	s.expectEnd()
}

func TestStreamNeedsThePresentPermissions(t *testing.T) {
	b, admin, alice, _ := guarded(t)
	writes := aliceReads("orders").Operations(kadm.OpWrite)
	_, err := kadm.NewClient(admin).CreateACLs(t.Context(), writes)
	check(t, err)
	s := alice.openStream("/v3/clusters/" + inspect.Store(b).Image().ClusterID() + "/topics/orders/records")
	s.exchange(`{}`, `"offset":0`)
	_, err = kadm.NewClient(admin).DeleteACLs(t.Context(), writes)
	check(t, err)
	s.exchange(`{}`, `"error_code":40301`)
}

func TestStreamEndsWhenUserIsDeleted(t *testing.T) {
	b := brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512", "barnabas.scram.users=SCRAM-SHA-512=[name=dora,password=d]",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"barnabas.http.listeners=HTTP://127.0.0.1:0")
	s := caller{t: t, url: "http://" + b.Address("HTTP"), user: "dora",
		pass: "d"}.openStream("/v3/clusters/" + inspect.Store(b).Image().ClusterID() + "/topics/orders/records")
	s.exchange(`{}`, `"offset":0`)
	_, err := inspect.Store(b).AlterUserScramCredentials(t.Context(), []metadata.ScramDeletion{{User: "dora", Mechanism: metadata.ScramSHA512}}, nil)
	check(t, err)
	s.exchange(` `, `"error_code":40101`)
	s.expectEnd()
}

func TestStreamEndsWhenTheBrokerStops(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	s := caller{t: t, url: "http://" + b.Address("HTTP")}.openStream("/v3/clusters/" + inspect.Store(b).Image().ClusterID() + "/topics/orders/records")
	s.exchange(`{}`, `"offset":0`)
	b.Stop()
	s.exchange("", "shutting down: record 2")
}

func TestSchemaIsNotNamedBothInAHeaderAndInTheData(t *testing.T) {
	c, v3 := newOrders(t)
	const header = `{"headers":[{"name":"__value_schema_id","value":"AAAAAAE="}],`
	s := c.openStream(v3)
	s.exchange(header+`"value":{"type":"AVRO","schema":"\"int\"","data":1}}`, "cannot be used with a schema")
	s.exchange(header+`"value":{"type":"BINARY","data":"Ag=="}}`, `"offset":0`)
}

func TestRejectedRecordSaysWhatIsMissing(t *testing.T) {
	_, _, alice, _ := guarded(t)
	alice.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":1}]}`, 403, "Write on the topic")

	c, v3 := newOrders(t)
	c.do("POST", strings.TrimSuffix(v3, "/orders/records"),
		"application/json", `{"topic_name":"table","configs":[{"name":"cleanup.policy","value":"compact"}]}`, 201, "")
	c.do("POST", "/topics/table", jsonV2, `{"records":[{"value":1}]}`, 200, "A compacted topic needs keys")
}

func TestJSONThatIsNotUTF8IsRejected(t *testing.T) {
	c, v3 := newOrders(t)
	c.do("POST", "/topics/orders", jsonV2, "{\"records\":[{\"key\":\"B\xe4r\"}]}", 400, "not UTF-8")
	s := c.openStream(v3)
	s.exchange("{\"key\":{\"type\":\"STRING\",\"data\":\"B\xe4r\"}}", "not UTF-8")
	s.exchange(`{"key":{"type":"STRING","data":"Bär"}}`, `"offset":0`)
}
