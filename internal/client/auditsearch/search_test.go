package auditsearch

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// addNode adds a source that behaves like a running node with this file, and with these entries in memory.
func addNode(s *Search, id int32, path string, unwritten []audit.Event) {
	s.AddFile(nodeName(id), path)
	source := &s.Sources[len(s.Sources)-1]
	source.Node = id
	source.Unwritten = func(context.Context, adminapi.AuditScan) (list []adminapi.UnwrittenAudit, _ error) {
		for _, e := range unwritten {
			line, _ := json.Marshal(e)
			list = append(list, adminapi.UnwrittenAudit{Line: line})
		}
		return list, nil
	}
}

// Connections of two nodes read at random for two days. Each user has one connection.
func TestSearchAgreesWithRandomReads(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	synctest.Test(t, func(t *testing.T) {
		random, began := rand.New(rand.NewPCG(seed, 0)), time.Now()
		var logs []*audit.Log
		var paths []string
		for id := range int32(2) {
			paths = append(paths, filepath.Join(t.TempDir(), "audit.log"))
			sink, err := audit.Open(t.Context(), config.Audit{LogFile: paths[id]}, id, nil, nil, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			logs = append(logs, audit.New(audit.Options{Sinks: []audit.Sink{sink}, Node: id}))
			defer logs[id].Close()
			logs[id].RecordStart(audit.EarlierRuns{AreNone: true})
		}
		var spans [6]*audit.Span
		var users [6]int
		reads := map[string][]time.Time{}
		for range 600 {
			synctest.Sleep(time.Duration(1+random.IntN(600)) * time.Second)
			slot := random.IntN(len(spans))
			if random.IntN(4+20*slot) == 0 {
				spans[slot].End()
				users[slot]++
				continue
			}
			user := fmt.Sprintf("User:%d-%d", slot, users[slot])
			reads[user] = append(reads[user], time.Now())
			if !spans[slot].Use(time.Now()) {
				spans[slot], _ = logs[slot%2].BeginSpan(audit.Event{Kind: audit.Access, Outcome: audit.Allowed, Principal: user,
					Connection: uint64(slot), Operation: "Read", Resource: "Topic:t"})
			}
		}
		for range 30 {
			s := Search{Filter: Filter{Topic: "t"}, TopicState: audit.TopicAudited}
			s.Since = began.Add(time.Duration(random.Int64N(int64(time.Since(began)))))
			s.Until = s.Since.Add(time.Duration(1+random.IntN(200)) * time.Minute)
			for id, l := range logs {
				addNode(&s, int32(id), paths[id], l.Unwritten())
			}
			checkReaders(t, s, reads)
		}
	})
}

func checkReaders(t *testing.T, s Search, reads map[string][]time.Time) {
	t.Helper()
	var listed []*Entry
	_, err := s.Run(t.Context(), func(e *Entry) error { listed = append(listed, e); return nil })
	if err != nil || !slices.IsSortedFunc(listed, func(a, b *Entry) int { return a.Time.Compare(b.Time) }) {
		t.Fatalf("not in the order of time, or %v", err)
	}
	uses, result, err := s.Summarize(t.Context())
	if err != nil || len(result.Gaps) > 0 {
		t.Fatal(result, err)
	}
	for user, times := range reads {
		during := slices.DeleteFunc(slices.Clone(times), func(at time.Time) bool { return at.Before(s.Since) || !at.Before(s.Until) })
		isAround := times[0].Before(s.Until) && !times[len(times)-1].Before(s.Since)
		at := slices.IndexFunc(uses, func(u Use) bool { return u.Principal == user })
		isListed := slices.ContainsFunc(listed, func(e *Entry) bool { return e.Principal == user })
		switch {
		case isListed != (at >= 0), len(during) > 0 && !isListed, isListed && !isAround:
			t.Errorf("from %v to %v, %s read %d times; listed: %t, in the summary: %t", s.Since, s.Until, user, len(during), isListed, at >= 0)
		case len(during) > 0 && (uses[at].First.After(during[0]) || uses[at].Last.Before(during[len(during)-1])):
			t.Errorf("%+v lacks reads of %v", uses[at], during)
		case isListed && !(slices.ContainsFunc(times, uses[at].First.Equal) && slices.ContainsFunc(times, uses[at].Last.Equal)):
			t.Errorf("%+v has a time without a read", uses[at])
		}
	}
}

func TestGaps(t *testing.T) {
	hour := func(n int) time.Time { return time.Date(2030, 1, 1, n, 0, 0, 0, time.UTC) }
	note := func(at int, outcome audit.Outcome, changes ...string) audit.Event {
		e := audit.Event{Time: hour(at), Kind: audit.Coverage, Outcome: outcome}
		for pair := range slices.Chunk(changes, 2) {
			e.Changes = append(e.Changes, audit.Change{Resource: pair[0], What: pair[1]})
		}
		return e
	}
	founded := note(1, audit.Founded)
	topic := func(at int, what string) audit.Event { return note(at, audit.Observed, "Topic:t", what) }
	left := func(at int, broker string) audit.Event { return note(at, audit.Observed, broker, audit.BrokerLeft) }
	oldRead := audit.Event{Time: hour(2), Kind: audit.Access, Outcome: audit.Allowed, Operation: "Read", Resource: "Topic:t"}
	type log = []audit.Event
	for _, tt := range []struct {
		name  string
		state string // empty for the search of a file
		logs  []log
		want  string // each gap as its subject and its hours; the period is 10-20
	}{
		{"complete", "audited", []log{{founded}, {note(15, audit.Founded)}}, ""},
		{"created with the setting", "audited", []log{{founded, topic(12, "absent -> audited")}}, ""},
		{"never audited", "unaudited", []log{{founded}}, "topic t 10-20"},
		{"a mistyped name", "absent", []log{{founded}}, "topic t 10-20"},
		{"audited late", "audited", []log{{founded, topic(12, "unaudited -> audited")}, {founded, topic(13, "unaudited -> audited")}}, "topic t 10-13"},
		{"audited after the period", "audited", []log{{founded, topic(22, "unaudited -> audited")}}, "topic t 10-20"},
		{"a pause", "audited", []log{{founded, topic(12, "audited -> unaudited"), topic(14, "unaudited -> audited")}}, "topic t 12-14"},
		{"turned off later", "unaudited", []log{{founded, topic(22, "audited -> unaudited")}}, ""},
		{"an earlier topic", "audited", []log{{founded, topic(12, "unaudited -> absent"), topic(14, "absent -> audited")}}, "topic t 10-12"},
		{"turned on", "audited", []log{{note(12, audit.Upgraded)}}, "node 0 10-12"},
		{"upgraded", "audited", []log{{oldRead, note(12, audit.Upgraded)}}, "node 0 10-12"},
		{"rotated", "audited", []log{{topic(12, "absent -> audited")}}, "node 0 10-13"},
		{"lost", "audited", []log{{founded, {Time: hour(22), Since: hour(18), Kind: audit.Coverage, Outcome: audit.Missing}}}, "node 0 18-20"},
		{"restarted", "audited", []log{{founded, left(12, "Broker:1")}, {founded, note(13, audit.Started)}}, ""},
		{"removed", "audited", []log{{founded, left(5, "Broker:6"), left(12, "Broker:7")}}, "node 7 10-12"},
		{"a new disk", "audited", []log{{founded, left(12, "Broker:1")}, {note(13, audit.Founded)}}, "node 1 10-12"},
		{"a file", "", []log{{founded, topic(2, "absent -> audited"), left(12, "Broker:7")}}, ""},
		{"a file without the topic", "", []log{{founded}}, "topic t 10-20"},
		{"a file without spans", "", []log{{oldRead}}, "file 10-20"},
	} {
		s := Search{Filter: Filter{Topic: "t", Since: hour(10), Until: hour(20)}, TopicState: tt.state}
		for id, events := range tt.logs {
			var text []byte
			for _, e := range events {
				line, _ := json.Marshal(e)
				text = append(append(text, line...), '\n')
			}
			path := filepath.Join(t.TempDir(), "audit.log")
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}
			if tt.state == "" {
				s.AddFile("file", path)
			} else {
				addNode(&s, int32(id), path, nil)
			}
		}
		result, err := s.Run(t.Context(), func(*Entry) error { return nil })
		var got []string
		for _, g := range result.Gaps {
			got = append(got, fmt.Sprintf("%s %d-%d", g.Subject, g.From.Hour(), g.To.Hour()))
		}
		if err != nil || strings.Join(got, ", ") != tt.want {
			t.Errorf("%s: got %v, %v; want %s", tt.name, result.Gaps, err, tt.want)
		}
	}
}

func TestNodeOfAnEarlierVersionIsAGap(t *testing.T) {
	s := Search{Sources: []Source{nodeSource(3, earlierVersion{})}}
	result, err := s.Run(t.Context(), func(*Entry) error { return nil })
	if err != nil || len(result.Gaps) != 1 || result.Gaps[0].String() != "node 3: "+errNoSearch.Error() {
		t.Error(result, err)
	}
}

// earlierVersion is a broker that lacks the methods.
type earlierVersion struct{}

func (earlierVersion) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	return &protocol.AdminResponse{ErrorCode: int16(protocol.ErrUnsupportedEndpointType)}, nil
}

func TestProgressOnlyFalls(t *testing.T) {
	began := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	s := Search{Filter: Filter{Since: began.Add(time.Hour)}, TopicState: audit.TopicAudited}
	for id := range int32(2) {
		var text []byte
		for minute := range 240 {
			line, _ := json.Marshal(audit.Event{Time: began.Add(time.Duration(minute) * time.Minute), Kind: audit.Authorization,
				Reason: strings.Repeat("x", adminapi.PageBytes/50)})
			text = append(append(text, line...), '\n')
		}
		path := filepath.Join(t.TempDir(), "audit.log")
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		addNode(&s, id, path, nil)
	}
	var left []int64
	s.Progress = func(bytesLeft int64) { left = append(left, bytesLeft) }
	if _, err := s.Run(t.Context(), func(*Entry) error { return nil }); err != nil {
		t.Fatal(err)
	}
	left = slices.Compact(left)
	if len(left) < 2 || left[len(left)-1] != 0 || !slices.IsSortedFunc(left, func(a, b int64) int { return cmp.Compare(b, a) }) {
		t.Errorf("the bytes that are left: %v", left)
	}
}
