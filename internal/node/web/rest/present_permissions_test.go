package rest_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// doFrom is caller.do for a request that a trusted proxy forwards from another address.
func (c caller) doFrom(address, method, url, body string, status int, want string) {
	c.t.Helper()
	r, err := http.NewRequestWithContext(c.t.Context(), method, url, strings.NewReader(body))
	check(c.t, err)
	r.SetBasicAuth(c.user, c.pass)
	r.Header.Set("Content-Type", jsonV2)
	r.Header.Set("X-Forwarded-For", address)
	response, err := http.DefaultClient.Do(r)
	check(c.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != status || !strings.Contains(string(text), want) {
		c.t.Fatalf("%s %s from %s: status %d, want %d with %s: %s, %v", method, url, address, response.StatusCode, status, want, text, err)
	}
}

// alice may use the group open from any address, but the topic orders only from 127.0.0.1. The Kafka client of her consumer keeps
// the permissions of that address, so the broker cannot deny what she asks from another one.
func TestConsumerLendsNoTopicPermissionsToAnotherAddress(t *testing.T) {
	_, admin, alice, _ := guarded(t)
	write(t, admin, &kgo.Record{Value: []byte("1")})
	instance := alice.newInstance("open", `{"auto.offset.reset":"earliest","auto.commit.enable":"false"}`)
	alice.do("POST", instance+"/subscription", jsonV2, `{"topic_pattern":".*"}`, 204, "")
	alice.read(instance, binaryV2, 1)

	alice.doFrom("10.0.0.9", "GET", instance+"/subscription", "", 200, `{"topics":[]}`)
	alice.doFrom("127.0.0.1", "GET", instance+"/subscription", "", 200, `{"topics":["orders"]}`)

	const offsets = `{"offsets":[{"topic":"orders","partition":0,"offset":0}]}`
	wantCommitted := func(want bool) {
		t.Helper()
		committed, err := kadm.NewClient(admin).FetchOffsets(t.Context(), "open")
		if _, isCommitted := committed.Lookup("orders", 0); err != nil || isCommitted != want {
			t.Errorf("the group has the offsets %v, %v", committed, err)
		}
	}
	alice.doFrom("10.0.0.9", "POST", instance+"/offsets", offsets, 403, "topic orders")
	alice.doFrom("10.0.0.9", "POST", instance+"/offsets", "", 403, "topic orders")
	wantCommitted(false)
	alice.doFrom("10.0.0.9", "GET", instance+"/assignments", "", 200, `{"partitions":[]}`)
	alice.doFrom("127.0.0.1", "GET", instance+"/assignments", "", 200, `"orders"`)
	alice.doFrom("10.0.0.9", "POST", instance+"/positions", offsets, 403, "topic orders")
	alice.doFrom("10.0.0.9", "POST", instance+"/positions/beginning", `{"partitions":[{"topic":"orders","partition":0}]}`, 403, "topic orders")
	alice.doFrom("127.0.0.1", "POST", instance+"/positions", offsets, 204, "")
	alice.doFrom("10.0.0.9", "POST", instance+"/positions/end", "{}", 204, "") // it sees no partition, and so moves none
	alice.read(instance, binaryV2, 1)
	alice.doFrom("127.0.0.1", "POST", instance+"/offsets", offsets, 204, "")
	wantCommitted(true)
}

// A topic with large records raises the limit of a body. If it did so for every caller, one without permissions could make the
// node hold more memory, and could find out the topic's setting.
func TestLimitOfABodyIsRaisedOnlyWithWrite(t *testing.T) {
	_, admin, alice, _ := guarded(t)
	_, err := kadm.NewClient(admin).CreateTopic(t.Context(), 1, 1, map[string]*string{"max.message.bytes": new("10000000")}, "large")
	check(t, err)
	body := `{"records":[{"value":1}]` + strings.Repeat(" ", 8<<20) + `}`
	alice.do("POST", "/topics/large", jsonV2, body, 413, "larger than 8388608 bytes")
	_, err = kadm.NewClient(admin).CreateACLs(t.Context(), aliceReads("large").Operations(kadm.OpWrite))
	check(t, err)
	alice.do("POST", "/topics/large", jsonV2, body, 200, `"offset":0`)
}

// The response for a missing partition would reveal that the topic exists, and how many partitions it has.
func TestMissingPartitionIsReportedOnlyWithDescribe(t *testing.T) {
	_, _, alice, bob := guarded(t)
	const record = `{"records":[{"value":1}]}`
	bob.do("POST", "/topics/orders/partitions/2", jsonV2, record, 403, "40301")
	alice.do("POST", "/topics/orders/partitions/2", jsonV2, record, 404, "40402")
}
