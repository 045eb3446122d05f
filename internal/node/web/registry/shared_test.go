package registry_test

import (
	"bufio"
	"net"
	"net/http"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Records of other topics have the ids that are still to be imported. They would be read with bob's schemas.
func TestOwnModeTakesNoIDsFromAnImport(t *testing.T) {
	b := guarded(t)
	allow(t, b, "User:bob", acl.TopicResource, "orders", acl.Alter)
	play(t, b, `
		alice PUT  /mode/:.old: {"mode":"IMPORT"} -> 200
		alice POST /subjects/:.old:staff-value/versions {"schema":"\"int\"","id":1} -> 200
		bob   PUT  /mode/:.old:orders-value {"mode":"READWRITE"} -> 200
		bob   POST /subjects/:.old:orders-value/versions {"schema":"\"long\""} -> 403
		alice POST /subjects/:.old:staff-value/versions {"schema":"\"string\"","id":2} -> 200
		bob   POST /subjects/:.old:orders-key/versions {"schema":"\"long\""} -> 422 42205
		alice POST /subjects/:.old:orders-value/versions {"schema":"\"long\""} -> 200 {"id":3}
		bob   POST /subjects/:.old:orders-value/versions {"schema":"\"long\""} -> 200 {"id":3}
		bob   POST /subjects/orders-value/versions {"schema":"\"long\""} -> 200 {"id":1}`)
}

func TestReadOnlyModeKeepsLevels(t *testing.T) {
	b := guarded(t)
	allow(t, b, "User:bob", acl.TopicResource, "orders", acl.Alter)
	play(t, b, `
		alice PUT    /config/orders-value {"compatibility":"FULL"} -> 200
		alice PUT    /mode {"mode":"READONLY_OVERRIDE"} -> 200
		bob   DELETE /config/orders-value -> 422 42205
		alice DELETE /mode -> 200
		bob   DELETE /config/orders-value -> 200`)
}

// A client that has closed its side of the connection can still read a response.
func TestHalfClosedConnectionDoesNotSkipTheQuota(t *testing.T) {
	b := guarded(t, "quota.window.size.seconds=3600")
	user := "bob"
	results, err := inspect.Store(b).AlterClientQuotas(t.Context(), []metadata.QuotaAlteration{{
		Entity:  []metadata.QuotaComponent{{Type: "user", Name: &user}},
		Changes: []metadata.QuotaChange{{Key: "request_percentage", Value: 1e-12}}}}, false)
	if err != nil || results[0].Err != nil {
		t.Fatal(err, results)
	}
	play(t, b, `alice POST /subjects/orders-value/versions {"schema":"\"int\""} -> 200`)
	address := b.Address("HTTP")
	for range 100 {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		r, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+address+"/schemas", nil)
		r.SetBasicAuth("bob", "secret")
		r.Write(c)
		c.(*net.TCPConn).CloseWrite()
		response, err := http.ReadResponse(bufio.NewReader(c), r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return
		}
	}
	t.Error("100 requests over the quota are served at once")
}
