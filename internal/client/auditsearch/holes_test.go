package auditsearch

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// history is the audit log of one node, in which each user reads the topic t once, at an hour of its own.
type history struct {
	t     *testing.T
	c     config.Audit
	dirs  []string
	log   *audit.Log
	reads []time.Time // by the number of the user
}

func newHistory(t *testing.T) *history {
	h := &history{t: t, c: config.Audit{LogFile: filepath.Join(t.TempDir(), "logs", "audit.log"), MaxBytes: 1 << 20}, dirs: []string{t.TempDir()}}
	h.must(os.Mkdir(filepath.Dir(h.c.LogFile), 0o700))
	h.start()
	return h
}

func (h *history) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// start begins a run. The run before, if it was not closed, is like one that was killed.
func (h *history) start() {
	sink, err := audit.Open(h.t.Context(), h.c, 1, h.dirs, nil, slog.New(slog.DiscardHandler))
	h.must(err)
	l := audit.New(audit.Options{Sinks: []audit.Sink{sink}, Node: 1})
	l.RecordStart(audit.EarlierRuns{AreNone: h.log == nil})
	h.t.Cleanup(func() { l.Close() })
	h.log = l
	synctest.Sleep(time.Minute)
}

func (h *history) begin() *audit.Span {
	span, err := h.log.BeginSpan(audit.Event{Kind: audit.Access, Outcome: audit.Allowed, Principal: fmt.Sprint("User:", len(h.reads)),
		Operation: "Read", Resource: "Topic:t", Reason: strings.Repeat("x", 20<<10)}) // a file has room for three users
	h.must(err)
	h.reads = append(h.reads, time.Now())
	return span
}

func (h *history) read(users int) {
	for range users {
		synctest.Sleep(time.Hour)
		h.begin().End()
	}
}

// hideFiles makes all writes fail, until the result is called.
func (h *history) hideFiles() (restore func()) {
	dir := filepath.Dir(h.c.LogFile)
	h.must(os.Rename(dir, dir+".away"))
	synctest.Sleep(2 * time.Second)
	return func() { h.must(os.Rename(dir+".away", dir)) }
}

func (h *history) edit(path string, change func([]byte) []byte) {
	text, err := os.ReadFile(path)
	h.must(err)
	h.must(os.WriteFile(path, change(text), 0o600))
}

func (h *history) summarize(since, until time.Time) ([]Use, []Gap) {
	s := Search{Filter: Filter{Topic: "t", Since: since, Until: until}, TopicState: audit.TopicAudited}
	addNode(&s, 1, h.c.LogFile, h.log.Unwritten())
	uses, result, err := s.Summarize(h.t.Context())
	h.must(err)
	return uses, result.Gaps
}

func TestEachLostReadIsInAGap(t *testing.T) {
	rotated := func(h *history, n int) string { return fmt.Sprintf("%s.plain.%010d", h.c.LogFile, n) }
	damage := func(change func(line []byte) []byte) func(*history) {
		return func(h *history) {
			h.edit(rotated(h, 2), func(text []byte) []byte {
				lines := bytes.Split(text, []byte("\n"))
				for i, line := range lines {
					if bytes.Contains(line, []byte(`"User:4"`)) {
						lines[i] = change(line)
					}
				}
				return bytes.Join(lines, []byte("\n"))
			})
		}
	}
	for name, lose := range map[string]func(*history){
		"nothing":                 nil,
		"a rotated file":          func(h *history) { h.must(os.Remove(rotated(h, 2))) },
		"the newest rotated file": func(h *history) { h.must(os.Remove(rotated(h, 3))) },
		"the active file":         func(h *history) { h.must(os.Remove(h.c.LogFile)) },
		"a truncated active file": func(h *history) { h.must(os.Truncate(h.c.LogFile, 0)) },
		"lines of zeros":          damage(func(line []byte) []byte { return make([]byte, len(line)) }),
		"torn lines":              damage(func(line []byte) []byte { return line[:60] }),
		"a failed disk until the stop": func(h *history) {
			restore := h.hideFiles()
			h.read(1)
			h.must(h.log.Close())
			restore()
			synctest.Sleep(time.Minute)
			h.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHistory(t)
				h.read(11)
				if lose == nil {
					h.must(h.log.Close())
					h.start()
				} else {
					lose(h)
				}
				h.read(3)
				lost := 0
				for user, at := range h.reads {
					uses, gaps := h.summarize(at, at.Add(time.Second))
					if len(uses) == 0 {
						lost++
					}
					if isFar := lose == nil || user == 0 || user == len(h.reads)-1; (len(uses) == 0 && len(gaps) == 0) || (isFar && len(gaps) > 0) {
						t.Errorf("user %d: found %v, with the gaps %v", user, uses, gaps)
					}
				}
				if (lost == 0) != (lose == nil) {
					t.Errorf("%d reads are lost", lost)
				}
			})
		})
	}
}

func TestConnectionWhoseFirstEntryIsLostIsFoundAfterTheGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		restore := h.hideFiles()
		span := h.begin()
		restore()
		h.log.Summarize()
		synctest.Sleep(10 * time.Minute)
		s := Search{Filter: Filter{Topic: "t", Since: time.Now()}, TopicState: audit.TopicAudited}
		span.Use(time.Now())
		addNode(&s, 1, h.c.LogFile, h.log.Unwritten())
		var found []string
		_, err := s.Run(t.Context(), func(e *Entry) error { found = append(found, e.Principal); return nil })
		if err != nil || !slices.Equal(found, []string{"User:0"}) {
			t.Error(found, err)
		}
	})
}

func TestSummaryAfterAKillDoesNotClaimTheLastUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		h.read(1)
		span := h.begin()
		synctest.Sleep(10 * time.Minute)
		span.Use(time.Now())
		h.start()
		uses, gaps := h.summarize(h.reads[0], time.Time{})
		if len(uses) != 2 || uses[0].MayBeLater || !uses[1].MayBeLater || len(gaps) != 1 {
			t.Errorf("%+v, with the gaps %v", uses, gaps)
		}
	})
}

func TestFileWithAHoleOrWithoutEntriesIsAGap(t *testing.T) {
	entry := func(seq int) string {
		return fmt.Sprintf(`{"seq":%d,"time":"2030-01-01T0%[1]d:00:00Z","kind":"access"}`+"\n", seq)
	}
	for _, tt := range []struct {
		name, rotated, active string
		isGap                 bool
	}{
		{"a whole chain", entry(1) + entry(2), entry(3), false},
		{"a copy from Windows", "", strings.ReplaceAll(entry(1)+"\n"+entry(2), "\n", "\r\n"), false},
		{"a chain without a file", entry(1), entry(3), true},
		{"a line that is no JSON", "", entry(1) + strings.Replace(entry(2), ",", ";", 1), true},
		{"the log of a broker", "", "[2030-01-01 00:00:00,000] INFO started\n", true},
		{"other JSON", "", `{"level":"info"}` + "\n", true},
	} {
		path := filepath.Join(t.TempDir(), "audit.log")
		for name, text := range map[string]string{path: tt.active, path + ".0000000001": tt.rotated} {
			if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		s := Search{Filter: Filter{Kind: audit.Access}}
		s.AddFile("file", path)
		if result, err := s.Run(t.Context(), func(*Entry) error { return nil }); err != nil || (len(result.Gaps) > 0) != tt.isGap {
			t.Errorf("%s: %v, %v", tt.name, result.Gaps, err)
		}
	}
}
