package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var login = Event{Kind: Authentication, Outcome: Succeeded, Principal: "User:alice", Peer: "10.0.0.1", Mechanism: "PLAIN"}

// counted returns how many events the lines stand for.
func (m *memory) counted(t *testing.T) (n int64) {
	t.Helper()
	for _, line := range m.lines {
		var e Event
		if err := json.Unmarshal(line, &e); err != nil {
			t.Fatal(err)
		}
		n += 1 + e.Repeated
	}
	return n
}

// lockedMemory is a sink that the log's timer may write to.
type lockedMemory struct {
	mu sync.Mutex
	memory
}

func (m *lockedMemory) Write(line []byte, done func(error)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.memory.Write(line, done)
}

// take returns the lines that were written since the last call.
func (m *lockedMemory) take() *memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := m.memory
	m.lines = nil
	return &taken
}

func TestFloodOfLoginsIsCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &lockedMemory{}
		l := New(Options{Sinks: []Sink{m}, FailClosed: true})
		for range 1000 {
			if err := l.Record(login); err != nil {
				t.Fatal(err)
			}
		}
		others := []Event{login, login, login, login, login, {Kind: Administration, Outcome: Succeeded, Principal: login.Principal, Peer: login.Peer}}
		others[0].Principal, others[1].Peer, others[2].Mechanism, others[3].Previous = "User:bob", "10.0.0.2", "GSSAPI", "User:bob"
		others[4].OldPassword = true
		for _, e := range others {
			l.RecordAsync(e)
		}
		first := m.take()
		if want := allowanceEvents + len(others); len(first.lines) != want {
			t.Errorf("%d lines, want %d", len(first.lines), want)
		}
		time.Sleep(11 * time.Second)
		synctest.Wait()
		if n := first.counted(t) + m.take().counted(t); n != int64(1000+len(others)) {
			t.Errorf("after ten seconds %d events are counted", n)
		}
		for range 100 {
			l.RecordAsync(login)
		}
		l.Close()
		if last := m.take(); len(last.lines) != 11+1 || last.counted(t) != 100 {
			t.Errorf("eleven seconds later %d lines stand for %d logins of 100", len(last.lines), last.counted(t))
		}
	})
}

func TestLoginsFromManyAddressesAreBounded(t *testing.T) {
	now, m := time.Unix(1000, 0), &memory{}
	l := New(Options{Sinks: []Sink{m}, Now: func() time.Time { return now }, Every: time.Hour})
	defer l.Close()
	e := login
	for n := range 2 * mostLines {
		e.Peer = fmt.Sprintf("10.1.%d.%d", n/256, n%256)
		l.RecordAsync(e)
	}
	e.Principal = "User:bob"
	l.RecordAsync(e)
	if len(m.lines) != mostLines+allowanceEvents+1 {
		t.Errorf("%d lines", len(m.lines))
	}
	l.Summarize()
	now = now.Add(time.Hour)
	l.RecordAsync(e)
	if len(l.allowances) != 1 || l.places.Len() != 1 {
		t.Errorf("%d allowances are remembered, %d places", len(l.allowances), l.places.Len())
	}
}

// With FailClosed a flood is no way around the log.
func TestSuppressedEventFailsWhenLogFailsClosed(t *testing.T) {
	m := &memory{}
	l := New(Options{Sinks: []Sink{m}, FailClosed: true, Every: time.Hour})
	defer l.Close()
	large := Event{Kind: Administration, Outcome: Begun, NoPermission: true, Changes: slices.Repeat([]Change{{}}, 100_000)}
	if err := l.Record(large); !errors.Is(err, ErrTooMany) || len(m.lines) != 0 {
		t.Errorf("a large request without a permission: %v, %d lines", err, len(m.lines))
	}
	m.err = errors.New("disk full")
	for n := range 2 * allowanceEvents {
		if l.Record(login) == nil {
			t.Fatalf("login %d passes while nothing can be written", n)
		}
	}
}

func TestDenialsCannotFloodABoundedLog(t *testing.T) {
	m, now := &lockedMemory{}, time.Now()
	l := New(Options{Sinks: []Sink{m}, DeletesOldest: true, Now: func() time.Time { return now }})
	long := strings.Repeat("x", 30_000)
	for i := range 1000 {
		l.Record(Event{Kind: Authorization, Outcome: Denied, Principal: "User:alice", API: "Metadata", ClientID: long, Resource: fmt.Sprint(i, long), Grant: long})
	}
	l.Summarize()
	written := m.take()
	if size := len(slices.Concat(written.lines...)); size > allowanceEvents*eventBytes || written.counted(t) != 1000 {
		t.Errorf("%d bytes for %d denials", size, written.counted(t))
	}
}
