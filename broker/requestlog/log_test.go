package requestlog

import (
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
)

// fill gives each list one element. It puts secret into all bytes, and into all strings that do not name a resource.
func fill(v reflect.Value, field, secret string) {
	switch v.Kind() {
	case reflect.String:
		names := []string{"Topic", "Group", "MemberID", "InstanceID", "Transaction", "CoordinatorKey", "ResourceName", "Method"}
		if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(field, name) }) {
			secret = "name"
		}
		v.SetString(secret)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), field, secret)
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte(secret))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), field, secret)
	case reflect.Struct:
		if tags, ok := v.Addr().Interface().(*kmsg.Tags); ok {
			tags.Set(99, []byte(secret))
			return
		}
		for i := range v.NumField() {
			fill(v.Field(i), v.Type().Field(i).Name, secret)
		}
	}
}

// A summary that does not change with the secrets has them in no encoding, and has not their lengths either.
func TestSummaryOfEveryAPIIsIndependentOfSecrets(t *testing.T) {
	for key := range protocol.KeyAdmin + 1 {
		msg := protocol.RequestForKey(key)
		if msg == nil {
			continue
		}
		fill(reflect.ValueOf(msg).Elem(), "", "hush")
		first := summarize(msg)
		fill(reflect.ValueOf(msg).Elem(), "", "another secret")
		if second := summarize(msg); first != second || len(first) > maxSummaryBytes {
			t.Errorf("%s:\n%s\n%s", protocol.APIName(key), first, second)
		}
	}
}

func TestSummaryIsBounded(t *testing.T) {
	msg := &kmsg.DeleteGroupsRequest{Groups: slices.Repeat([]string{strings.Repeat("g", 30_000)}, 1000)}
	if got := summarize(msg); len(got) != maxSummaryBytes+len("...") {
		t.Errorf("%d bytes", len(got))
	}
}

func TestIntendedWaitsAreNotSlow(t *testing.T) {
	for _, tt := range []struct {
		key   int16
		phase network.Phase
		want  bool
	}{
		{protocol.KeyProduce, network.Remote, true},
		{protocol.KeyProduce, network.ResponseQueue, false},
		{protocol.KeyOffsetCommit, network.Remote, true},
		{protocol.KeyFetch, network.Local, true},
		{protocol.KeyFetch, network.RequestQueue, true},
		{protocol.KeyFetch, network.Remote, false},
		{protocol.KeyShareFetch, network.Remote, false},
		{protocol.KeyJoinGroup, network.Remote, false},
		{protocol.KeySyncGroup, network.Remote, false},
		{protocol.KeySASLAuthenticate, network.Local, false},
	} {
		o := network.Outcome{Total: time.Second}
		o.Times[tt.phase] = time.Second
		if isSlow(tt.key, &o) != tt.want {
			t.Errorf("%+v", tt)
		}
	}
}

func TestSlowRequestsAreLoggedOnceAMinute(t *testing.T) {
	l := New(slog.New(slog.DiscardHandler), nil)
	r := &network.Request{Conn: new(network.Conn), Session: new(network.Session), Outcome: network.Outcome{Total: time.Second}}
	for second := range time.Duration(100) {
		l.Finished(r, l.opened.Add(second*time.Second))
	}
	if len(l.lines) != 2 {
		t.Fatalf("%d lines", len(l.lines))
	}
	<-l.lines
	if last := <-l.lines; !slices.ContainsFunc(last.attrs, slog.Int64("repeated", 59).Equal) {
		t.Errorf("%v", last)
	}
}

func TestFullQueueDropsLines(t *testing.T) {
	l := New(nil, nil)
	for range queueLength + 3 {
		l.enqueue(line{})
	}
	if n := l.dropped.Load(); n != 3 {
		t.Errorf("%d lines were dropped", n)
	}
}
