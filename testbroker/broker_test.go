package testbroker_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/testbroker"
)

// responds reports whether the broker at an address responds to a request. This module has no Kafka client, so the request is
// ApiVersions v0, with the client id "app". tests/compat/testbroker uses a real client.
func responds(address string) bool {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	conn.Write([]byte("\x00\x00\x00\x0d\x00\x12\x00\x00\x00\x00\x00\x01\x00\x03app"))
	_, err = io.ReadFull(conn, make([]byte, 8))
	return err == nil
}

// panicOf returns the text with which f panics, or "<nil>".
func panicOf(f func()) (text string) {
	defer func() { text = fmt.Sprint(recover()) }()
	f()
	return ""
}

func open(t *testing.T, options ...string) *testbroker.Broker {
	t.Helper()
	b, err := testbroker.Open(options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

func TestRulesApplyAndAreRecorded(t *testing.T) {
	b := testbroker.Start(t)
	responds(b.Address())
	b.RecordRequests(t)
	cut := testbroker.Rule{API: "ApiVersions", ClientID: "app", Count: 1, Cut: true, Delay: 2 * time.Millisecond}
	partition := int32(0)
	other := testbroker.Rule{API: "Produce", Topic: "a", Partition: &partition, Principal: "User:a", Broker: 1, Probability: 0.5, Seed: 1<<64 - 1,
		Slow: time.Second}
	first, second := b.AddRule(cut), b.AddRule(other)
	if got := []bool{responds(b.Address()), responds(b.Address())}; got[0] || !got[1] {
		t.Errorf("the broker responds: %v", got)
	}
	if got, want := b.Rules(), []testbroker.ActiveRule{{ID: first, Applied: 1, Rule: cut}, {ID: second, Rule: other}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	requests := b.Requests()
	if len(requests) != 2 || !strings.HasSuffix(requests[0].String(), " | rule 1 | no response") || requests[1].Response == "" {
		t.Errorf("the requests are %v", requests)
	}
	b.RemoveRules(first, 99)
	if left := b.Rules(); len(left) != 1 || left[0].ID != second {
		t.Errorf("the rules are %+v", left)
	}
	b.AddRule(testbroker.Rule{Delay: time.Microsecond}) // a rule without a delay would be invalid
	responds(b.Address())
	if requests := b.Requests(); len(requests) != 3 || requests[2].Took < time.Millisecond {
		t.Errorf("the requests are %v", requests)
	}
	b.RemoveRules()
	if left := b.Rules(); len(left) != 0 {
		t.Errorf("the rules are %+v", left)
	}
}

func TestRecordsKeepTheirBytes(t *testing.T) {
	b := testbroker.Start(t, "num.partitions=2")
	partition, at := int32(1), time.UnixMilli(time.Now().UnixMilli())
	var want []testbroker.Record
	for i, content := range [][]byte{nil, {}, []byte("null"), []byte(`{"a": 1}`), {0xff, 0}} {
		want = append(want, testbroker.Record{Key: content, Value: content, Headers: map[string]string{"a": "ä"}, Partition: &partition,
			Timestamp: at, Offset: int64(i)})
	}
	b.CreateTopics(testbroker.Topic{Name: "orders", Records: want[:2]})
	b.Append("orders", want[2:]...)
	b.Append("orders")
	b.Await(testbroker.Condition{Topic: "orders", Records: int64(len(want))})
	if got := b.Records("orders"); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestClockMovesUntilReset(t *testing.T) {
	b := testbroker.Start(t)
	orders := testbroker.Topic{Name: "orders", Records: []testbroker.Record{{Value: []byte("one")}}}
	b.CreateTopics(orders)
	b.Advance(8 * 24 * time.Hour)
	if ahead, left := time.Until(b.Now()), b.Records("orders"); ahead < 7*24*time.Hour || len(left) != 0 {
		t.Errorf("the clock is %v ahead, and the records are %v", ahead, left)
	}
	b.Reset()
	b.CreateTopics(orders)
	if ahead := time.Until(b.Now()); ahead > time.Hour || !responds(b.Address()) {
		t.Errorf("the clock is %v ahead, or the broker has another address", ahead)
	}
}

func TestClusterHasEvents(t *testing.T) {
	all := testbroker.StartCluster(t, 3, "as=2.8")
	b := all[2]
	if len(b.Brokers()) != 3 || b.Bootstrap() != all[0].Address()+","+all[1].Address("plaintext")+","+b.Address() {
		t.Fatalf("the addresses are %v", b.Addresses())
	}
	b.CreateTopics(testbroker.Topic{Name: "orders", Records: []testbroker.Record{{Value: []byte("one")}}})
	if leader := b.Cause(testbroker.Event{Kind: testbroker.NewLeader, Topic: "orders"}); leader < 1 || leader > 3 {
		t.Errorf("the leader is %d", leader)
	}
	b.Stop()
	b.Stop()
	if responds(b.Address()) || !responds(all[0].Address()) {
		t.Error("Stop has not stopped broker 3 alone")
	}
	b.Restart()
	if !responds(b.Address()) {
		t.Error("broker 3 has not started")
	}
}

func TestRestartKeepsDataAndPorts(t *testing.T) {
	b := testbroker.Start(t, "node.id=7", "barnabas.http.listeners=HTTP://127.0.0.1:0")
	b.CreateTopics(testbroker.Topic{Name: "orders", Records: []testbroker.Record{{Value: []byte("one")}}})
	b.Restart()
	b.Stop()
	b.Restart()
	if got := b.Records("orders"); len(got) != 1 || !responds(b.Address()) {
		t.Errorf("the records are %v, or the broker has another address", got)
	}
	response, err := http.Get("http://" + b.Address("HTTP") + "/subjects")
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("the schema registry responds with %v, %v", response, err)
	}
	response.Body.Close()
}

func TestErrorsNameTheirCause(t *testing.T) {
	for _, option := range []string{"num.partition=3", "log.dirs=/data", "brokers=0", "as=9.9"} {
		key, _, _ := strings.Cut(option, "=")
		if _, err := testbroker.Open(option); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: %v", option, err)
		}
	}
	b := open(t)
	b.CreateTopics(testbroker.Topic{Name: "orders"})
	for want, call := range map[string]func(){
		`there is no API "Send"`: func() { b.AddRule(testbroker.Rule{API: "Send", Cut: true}) },
		"needs topic":            func() { b.Cause(testbroker.Event{Kind: testbroker.NewLeader}) },
		"advanceMs":              func() { b.Advance(-time.Nanosecond) },
		"does not hold after 5m": func() { b.Await(testbroker.Condition{Topic: "orders", Records: 1, Timeout: 5 * time.Millisecond}) },
		"topic a/b":              func() { b.Records("a/b") },
		"is not UTF-8":           func() { b.Append("orders", testbroker.Record{Headers: map[string]string{"id": "\xff"}}) },
		"no listener SSL":        func() { b.Address("SSL") },
	} {
		if got := panicOf(call); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	t.Setenv("BARNABAS_PROGRAM", "echo")
	if _, err := testbroker.Open(); err == nil || !strings.Contains(err.Error(), "is not the program of Barnabas") {
		t.Errorf("another program: %v", err)
	}
}

func TestCloseEndsTheBroker(t *testing.T) {
	b := open(t) // closes it again
	runtime.GC()
	if !responds(b.Address()) {
		t.Error("the broker does not respond")
	}
	if err := b.Close(); err != nil || responds(b.Address()) {
		t.Errorf("the broker runs after Close: %v", err)
	}
}
