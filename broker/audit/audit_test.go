package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

type memory struct {
	lines [][]byte
	err   error
}

func (m *memory) Write(line []byte, done func(error)) {
	if m.err == nil {
		m.lines = append(m.lines, bytes.Clone(line))
	}
	done(m.err)
}

func (m *memory) Close() error { return nil }

// later is a sink that stores lines at another node.
type later struct{ waiting []func(error) }

func (s *later) Write(_ []byte, done func(error)) { s.waiting = append(s.waiting, done) }

func (s *later) Close() error { return nil }

// Only an event on which an action depends waits for another node, and not for ever.
func TestRecordWaitsUntilTheEventIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &later{}
		l := New(Options{Sinks: []Sink{s, &memory{}}, FailClosed: true})
		l.RecordAsync(Event{Kind: Administration})
		result := make(chan error, 1)
		for _, failure := range []error{nil, errors.New("no response")} {
			go func() { result <- l.Record(Event{Kind: Administration}) }()
			synctest.Wait()
			if len(result) > 0 {
				t.Fatal("it has not waited")
			}
			s.waiting[len(s.waiting)-1](failure)
			if err := <-result; !errors.Is(err, failure) {
				t.Errorf("%v, not %v", err, failure)
			}
		}
		if err := l.Record(Event{Kind: Administration}); err == nil {
			t.Error("an event that is not stored is no error")
		}
		s.waiting[0](nil)
		if written, lost := l.Counts(); written != 2 || lost != 1 {
			t.Errorf("%d written, %d lost", written, lost)
		}
	})
}

func TestRepeatedDenialsAreCounted(t *testing.T) {
	now := time.Unix(1000, 0)
	m := &memory{}
	l := New(Options{Sinks: []Sink{m}, Now: func() time.Time { return now }})
	denial := Event{Kind: Authorization, Outcome: Denied, Principal: "User:alice", API: "Fetch", Operation: "Read", Resource: "Topic:LITERAL:t"}
	for range 100 {
		if err := l.Record(denial); err != nil {
			t.Fatal(err)
		}
	}
	other := denial
	other.Resource = "Topic:LITERAL:u"
	l.Record(other)
	now = now.Add(10 * time.Second)
	l.Record(denial)
	if len(m.lines) != 3 {
		t.Fatalf("%d lines, want 3: %s", len(m.lines), m.lines)
	}
	var last Event
	if err := json.Unmarshal(m.lines[2], &last); err != nil || last.Repeated != 99 {
		t.Errorf("%v, %+v: want 99 repeated", err, last)
	}
	// Changes are all written.
	for range 2 {
		l.Record(Event{Kind: Administration, Outcome: Succeeded, API: "CreateAcls"})
	}
	if len(m.lines) != 5 {
		t.Errorf("%d lines, want 5", len(m.lines))
	}
}

// If one address tries many user names, they are all recorded, up to a limit that protects the disk.
func TestUsersThatWereTriedAreOnRecord(t *testing.T) {
	now := time.Unix(1000, 0)
	m := &memory{}
	l := New(Options{Sinks: []Sink{m}, Now: func() time.Time { return now }})
	try := func(peer string, users, times int) {
		for n := range users * times {
			l.Record(Event{Kind: Authentication, Outcome: Failed, Mechanism: "PLAIN", Peer: peer,
				Reason: fmt.Sprintf("unknown user \"u%d\" or wrong password", n%users)})
		}
	}
	try("10.0.0.1", 5, 100)
	if len(m.lines) != 5 || !bytes.Contains(m.lines[4], []byte(`u4`)) {
		t.Fatalf("%d lines, want 5: %s", len(m.lines), m.lines)
	}
	try("10.0.0.2", 1000, 2)
	if len(m.lines) != 5+maxVariants {
		t.Fatalf("%d lines, want %d", len(m.lines), 5+maxVariants)
	}
	now = now.Add(10 * time.Second)
	try("10.0.0.1", 6, 1)
	var e Event
	if err := json.Unmarshal(m.lines[5+maxVariants], &e); err != nil || e.Repeated != 99 || len(m.lines) != 5+maxVariants+6 {
		t.Errorf("%v, %+v, %d lines: want the 99 repetitions of this user", err, e, len(m.lines))
	}
	// All addresses together have a bound too.
	now, m.lines = now.Add(time.Minute), nil
	for n := range 2000 {
		try(fmt.Sprint("host ", n), 10, 1)
	}
	if want := 2000 + 4096; len(m.lines) != want {
		t.Errorf("%d lines, want %d", len(m.lines), want)
	}
}

func TestManyDifferentDenialsAreBounded(t *testing.T) {
	now := time.Unix(1000, 0)
	r := LogLimiter{Every: 10 * time.Second, Most: 10}
	written := 0
	for i := range 10_000 {
		if _, ok := r.Allow("client", "kind", strings.Repeat("x", i%1000+1), now.Add(time.Duration(i)*time.Microsecond)); ok {
			written++
		}
	}
	if written != 11 || len(r.seen) != 11 {
		t.Errorf("%d written, %d remembered; want 11", written, len(r.seen))
	}
}

// TestFloodOfOneClientHidesNoOtherEvents denies one user's requests more often than there are entries for different events.
func TestFloodOfOneClientHidesNoOtherEvents(t *testing.T) {
	m := &memory{}
	l := New(Options{Sinks: []Sink{m}})
	flood := Event{Kind: Authorization, Outcome: Denied, Principal: "User:alice", Peer: "10.0.0.1", API: "Metadata"}
	for i := range 3 * mostLines {
		flood.Resource = fmt.Sprint("Topic:LITERAL:", i)
		l.Record(flood)
	}
	if n := len(m.lines); n != mostLines+1 {
		t.Errorf("%d denials of the flood are on record, want %d and one for the others", n, mostLines)
	}
	flood.API, flood.Resource = "DeleteTopics", "Topic:LITERAL:payroll"
	others := []Event{
		flood, // the same client, but it tries something else
		{Kind: Authorization, Outcome: Denied, Principal: "User:bob", Peer: "10.0.0.1", API: "Metadata", Resource: "Topic:LITERAL:a"},
		{Kind: Authorization, Outcome: Denied, Principal: "User:bob", Peer: "10.0.0.1", API: "Metadata", Resource: "Topic:LITERAL:b"},
	}
	for i := range maxVariants {
		others = append(others, Event{Kind: Authentication, Outcome: Failed, Peer: "10.0.0.1", Mechanism: "PLAIN", Reason: fmt.Sprint("user ", i)})
	}
	for _, e := range others {
		before := len(m.lines)
		l.Record(e)
		if len(m.lines) != before+1 {
			t.Errorf("%+v is not on record", e)
		}
	}
}

// A machine with IPv6 has more addresses than there are entries for different events.
func TestFloodFromOneNetworkHidesNoOtherEvents(t *testing.T) {
	m := &memory{}
	l := New(Options{Sinks: []Sink{m}})
	address := netip.MustParseAddr("2001:db8::1")
	for range 5 * mostLines {
		l.Record(Event{Kind: Authentication, Outcome: Failed, Peer: address.String(), Mechanism: "PLAIN"})
		address = address.Next()
	}
	if n := len(m.lines); n != mostLines+1 {
		t.Errorf("%d logins of the flood are on record, want %d and one for the others", n, mostLines)
	}
	for _, peer := range []string{"10.0.0.1", "10.0.0.2", "2001:db8:0:1::1", "2001:db8:0:1::2"} {
		before := len(m.lines)
		l.Record(Event{Kind: Authentication, Outcome: Failed, Peer: peer, Mechanism: "PLAIN"})
		if len(m.lines) != before+1 {
			t.Errorf("the login from %s is not on record", peer)
		}
	}
}

// Whatever a client puts into a field, the event is one line of JSON and reads back as it was.
func TestAuditRecordIsOneLine(t *testing.T) {
	m := &memory{}
	l := New(Options{Sinks: []Sink{m}})
	for i, text := range []string{"${name} %s", `a "quoted" \ word`, "two\nlines", "two\r\nlines", "\x1b[31mred", "nul\x00", "\u2028"} {
		written := Event{Kind: Authentication, Outcome: Failed, Principal: text, Changes: []Change{{Resource: text, What: text, Error: text}}}
		if err := l.Record(written); err != nil {
			t.Fatal(err)
		}
		line := strings.TrimSuffix(string(m.lines[i]), "\n")
		if strings.ContainsFunc(line, func(c rune) bool { return c < ' ' || c == '\u2028' }) {
			t.Errorf("%q", line)
		}
		var read Event
		if err := json.Unmarshal([]byte(line), &read); err != nil || read.Principal != text || !slices.Equal(read.Changes, written.Changes) {
			t.Errorf("%+v was read as %+v, %v", written, read, err)
		}
	}
}

func TestAnEventOfManyChangesIsSeveralLines(t *testing.T) {
	m := &memory{}
	l := New(Options{Sinks: []Sink{m}})
	written := Event{Kind: Administration, Outcome: Succeeded, API: "CreateAcls", Principal: "User:alice"}
	for i := range 3000 {
		written.Changes = append(written.Changes, Change{Resource: fmt.Sprintf("%d%s", i, strings.Repeat("x", 300))})
	}
	if err := l.Record(written); err != nil {
		t.Fatal(err)
	}
	var changes []Change
	for _, line := range m.lines {
		var e Event
		if err := json.Unmarshal(line, &e); err != nil || len(line) > lineMaxBytes || e.Principal != written.Principal || e.API != written.API || e.Time.IsZero() {
			t.Errorf("%v, a line of %d bytes: %.200s", err, len(line), line)
		}
		changes = append(changes, e.Changes...)
	}
	if !slices.Equal(changes, written.Changes) {
		t.Errorf("%d changes on record, want %d", len(changes), len(written.Changes))
	}
	// An event with a single change cannot be split, so it is one line, however long.
	m.lines = nil
	if err := l.Record(Event{Changes: []Change{{Resource: strings.Repeat("x", lineMaxBytes)}}}); err != nil || len(m.lines) != 1 {
		t.Errorf("%v, %d lines", err, len(m.lines))
	}
}

func TestAFailureIsTheCallersOnlyWhereTheLogFailsClosed(t *testing.T) {
	full := errors.New("disk full")
	for _, closed := range []bool{false, true} {
		l := New(Options{Sinks: []Sink{&memory{err: full}}, FailClosed: closed})
		if err := l.Record(Event{Kind: Administration}); errors.Is(err, full) != closed {
			t.Errorf("fail closed %v: %v", closed, err)
		}
		if _, lost := l.Counts(); lost != 1 {
			t.Errorf("%d lost, want 1", lost)
		}
	}
	var off *Log
	if off.Enabled() || off.FailClosed() || New(Options{FailClosed: true}).FailClosed() {
		t.Error("a log without sinks is enabled")
	}
}

// If a full disk cuts off a line, the lines after it, which were reported as recorded, must still be readable.
func TestALineBehindATornOneIsWhole(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	if err := os.WriteFile(path, []byte("one\n{torn by a cra"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := &File{path: path}
	if err := f.open(); err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.append([]byte("two")); err != nil {
		t.Fatal(err)
	}
	// The limit on the size of a file is the nearest thing to a full disk.
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	signal.Ignore(unix.SIGXFSZ)
	defer signal.Reset(unix.SIGXFSZ)
	var before unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_FSIZE, &before); err != nil {
		t.Fatal(err)
	}
	small := unix.Rlimit{Cur: uint64(info.Size()) + 4, Max: before.Max}
	if err := unix.Setrlimit(unix.RLIMIT_FSIZE, &small); err != nil {
		t.Skip(err)
	}
	err = f.append([]byte("{torn by a full disk"))
	if e := unix.Setrlimit(unix.RLIMIT_FSIZE, &before); e != nil {
		t.Fatal(e)
	}
	if err == nil {
		t.Fatal("a torn line was written well")
	}
	if err := f.append([]byte("three")); err != nil {
		t.Fatal(err)
	}
	have, _ := os.ReadFile(path)
	if want := "one\n{torn by a cra\ntwo\n{tor\nthree\n"; string(have) != want {
		t.Errorf("%q, want %q", have, want)
	}
}

func TestTheFileIsBegunAgainWhenItIsMovedAway(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	f := &File{path: path}
	if err := f.open(); err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for i, line := range []string{"one", "two", "three"} {
		if i == 2 {
			if err := os.Rename(path, path+".1"); err != nil {
				t.Fatal(err)
			}
			f.checked = time.Time{}
		}
		if err := f.append([]byte(line)); err != nil {
			t.Fatal(err)
		}
	}
	old, _ := os.ReadFile(path + ".1")
	have, _ := os.ReadFile(path)
	if string(old) != "one\ntwo\n" || string(have) != "three\n" {
		t.Errorf("%q and %q", old, have)
	}
	if info, _ := os.Stat(path); info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v", info.Mode())
	}
}

// A name in a request may have 32 KB, and there are entries for thousands of names.
func TestRepeatsKeepNoLongNames(t *testing.T) {
	r, now := LogLimiter{Every: time.Minute, Most: 10}, time.Now()
	long := strings.Repeat("n", 30_000)
	for i, detail := range []string{long + "a", long + "b", long + "a"} {
		if _, ok := r.Allow("client", "kind", detail, now); ok != (i < 2) {
			t.Errorf("line %d is written: %v", i, ok)
		}
	}
	for l := range r.seen {
		if len(l.detail) > 1000 {
			t.Errorf("an entry has %d bytes", len(l.detail))
		}
	}
}
