package health

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/log"
)

// oneRecordLeft returns the position of a group whose member "a" has a record to read.
func oneRecordLeft(groupID string) Position {
	return Position{ReaderKey: group.ReaderKey{Group: groupID, Topic: "t"}, Lag: 1, Backlog: adminapi.Backlog{State: adminapi.BacklogReadable},
		IsSubscribed: true, Reader: group.Reader{Members: 1, Client: reading.NewClient("a", "h"), PollInterval: 5 * time.Minute}}
}

func TestIncidentsOfLaggingGroups(t *testing.T) { //nolint:funlen // A table of cases.
	var offset, sample int64
	var conn *reading.Conn // of "a"
	changes := map[string]func(*Position){
		"moves":      func(p *Position) { offset++; p.Offset = offset },
		"gone":       func(p *Position) { p.IsSubscribed, p.Reader = false, group.Reader{} },
		"b":          func(p *Position) { p.Reader.Client, p.Reader.Conn = reading.NewClient("b", "h"), nil },
		"poll1m":     func(p *Position) { p.Reader.PollInterval = time.Minute },
		"shared":     func(p *Position) { p.IsShared, p.Reader.Members, p.Reader.PollInterval = true, 3, 0 },
		"backoff":    func(p *Position) { p.Backlog.Jobs.Delayed = 1 },
		"full":       func(p *Position) { p.Lag, p.Backlog.Jobs.IsFull = 9, true },
		"busy":       func(p *Position) { p.Backlog.Jobs.Acquired = 5 },
		"renews":     func(p *Position) { p.Backlog.RenewedMs = sample },
		"left":       func(*Position) { conn.SetMembership(reading.Left) },
		"closed":     func(*Position) { conn.Close() },
		"poll1h":     func(p *Position) { p.Reader.PollInterval = time.Hour },
		"fetches":    func(p *Position) { p.Lag, p.Backlog.Fetches.AdvancedMs = 9, sample },
		"waits":      func(p *Position) { p.Backlog.Fetches.IsWaiting = true },
		"hidden":     func(p *Position) { p.Backlog.Fetches.IsHidden = true },
		"returns":    func(p *Position) { p.Backlog.Fetches.StartedMs = sample },
		"runs":       func(p *Position) { p.Backlog.Fetches.RanMs = 12_000 },
		"daily":      func(p *Position) { p.Topic = "t-retry-24h" },
		"later":      func(p *Position) { p.Backlog.Fetches.Start = 7 },
		"rolls":      func(p *Position) { p.Reader.Roster = uint64(sample) },
		"assigns":    func(p *Position) { p.IsSubscribed, p.Reader.Members, p.Backlog.Fetches.Next = false, 0, 1 },
		"new":        func(p *Position) { p.Offset, p.Lag = -1, -1 },
		"skips":      func(p *Position) { p.Backlog.Skip = adminapi.Skip{From: 1, To: 9} },
		"deleted":    func(p *Position) { p.Backlog.LogStart = 50 },
		"begins":     func(p *Position) { p.HasBegun = true },
		"resumes":    func(p *Position) { p.Backlog.Fetches = adminapi.Fetches{IsSeen: true, From: 60, Next: 90} },
		"unbroken":   func(p *Position) { p.Backlog.Fetches = adminapi.Fetches{IsSeen: true, Next: 90} },
		"jumps":      func(p *Position) { p.Backlog.Fetches = adminapi.Fetches{IsSeen: true, IsWaiting: true, Next: sample} },
		"at50":       func(p *Position) { p.Offset = 50 },
		"at90":       func(p *Position) { p.Offset = 90 },
		"from90":     func(p *Position) { p.HasBegun, p.BeganAt = true, 90 },
		"elected":    func(p *Position) { p.Backlog.LeaderEpoch = 1 },
		"long":       func(p *Position) { p.Backlog.LogEnd = 1000 },
		"arrive":     func(p *Position) { p.Lag = sample },
		"behind":     func(p *Position) { p.Backlog.AgeSeconds = 3000 },
		"expired":    func(*Position) { conn.SetExpired(true) },
		"lost":       func(p *Position) { p.Lag, p.Backlog = -1, adminapi.Backlog{} },
		"throwaway":  func(p *Position) { p.Group = "console-consumer-4711" },
		"retry":      func(p *Position) { p.Topic = "t-retry" },
		"idle":       func(p *Position) { p.Reader = group.Reader{} },
		"empty":      func(p *Position) { p.Backlog.State = adminapi.BacklogEmpty },
		"unstable":   func(p *Position) { p.Backlog.State = adminapi.BacklogUnstable },
		"unknown":    func(p *Position) { p.Backlog = adminapi.Backlog{} },
		"old":        func(p *Position) { p.Backlog.TimePercent = 85 },
		"large":      func(p *Position) { p.Backlog.SizePercent = 90 },
		"late":       func(p *Position) { p.Backlog.IsLate = true },
		"fetched":    func(p *Position) { p.Backlog.Fetches.Next, p.Backlog.Fetches.IsWaiting = 1e6, true },
		"prefetched": func(p *Position) { p.Backlog.Fetches.Next = 1e6 },
		"ancient":    func(p *Position) { p.Backlog.Expired = adminapi.Expired{To: 1000, TimestampMs: 1_800_000_000} },
		"stray":      func(p *Position) { p.Backlog.Expired = adminapi.Expired{From: 5, To: 6} },
		"earliest":   func(p *Position) { p.Backlog.LogStart = 60 },
		"again": func(p *Position) {
			p.Backlog.LogStart, p.Backlog.Fetches = 200, adminapi.Fetches{IsSeen: true, From: 200, Next: 210}
		},
		"gap20":   func(p *Position) { p.Backlog.Fetches.Passed = 20 },
		"at30":    func(p *Position) { p.Offset = 30 },
		"further": func(p *Position) { p.Backlog.LogStart = 70 },
		"at210":   func(p *Position) { p.Offset = 210 },
		"gains":   func(p *Position) { p.Backlog.TimePercent = int8(100 - offset/4) },
	}
	// A phase is a duration and its changes. With a want of "never", no sample may have an incident; with "over", the last one.
	for _, tt := range []struct{ name, phases, want string }{
		{"blocks in its group", "5m10s", `with 1 record left. Client "a" at h has the partition`},
		{"waits for a backoff", "15m retry", "never"},
		{"blocks on a retry topic", "121m retry", "is stuck"},
		{"waits for the backoff in the name", "25h daily", "never"},
		{"blocks beyond the backoff in the name", "49h daily", "is stuck"},
		{"fails on a retry topic", "70s retry fetches returns later", "is stuck"},
		{"no member has the partition", "6m idle", "with 1 record left. No member is assigned"},
		{"starts at the end in each run", "10s new empty jumps, 20h gone new unknown, 20s new empty jumps", "never"},
		{"moves on", "6m, 10s moves", "over"},
		{"slow", "4m, 10s moves, 4m", "never"},
		{"blocks and leaves", "1m moves, 4m40s, 30s gone left", `"a" at h stopped there, and then left`},
		{"short poll interval", "50s poll1m, 5m gone left", "raise max.poll.interval.ms"},
		{"is given up", "5m, 25h gone left", "over"},
		{"successor is not named at once", "5m, 10s b left", `"a" at h stopped`},
		{"successor blocks too", "5m, 1m b", `"b" at h has`},
		{"stopped in good order", "10m moves, 1m, 1h gone left", "never"},
		{"nightly job", "8h gone, 3m, 10m moves, 20s, 8h gone, 3m, 1m moves", "never"},
		{"behind markers", "1h empty", "never"},
		{"behind an open transaction", "1h unstable, 1m", "never"},
		{"leader is down", "1m, 1h unknown, 1m", "never"},
		{"leader is slow", "3m, 10s unknown, 3m, 10s unknown", "is stuck"},
		{"share group", "6m shared", "None of 3 members"},
		{"share group with delays", "1h shared backoff", "never"},
		{"long job", "1h shared renews", "never"},
		{"full of delays", "1m shared backoff full", "backoff.ms=30000`"},
		{"full of work", "1h shared moves backoff busy full", "never"},
		{"sink", "15m fetches, 10s moves, 15m waits", "never"},
		{"sink closes", "9m fetches, 10s gone left, 1h gone closed", "never"},
		{"sink in a rolling restart", "3m fetches returns rolls, 5m fetches", "never"},
		{"sink on a follower", "15m hidden", "never"},
		{"hourly sink", "59m poll1h fetches", "never"},
		{"commits nothing", "21m fetches", "never"},
		{"commits its last offset", "1h waits", "never"},
		{"blocks while its library fetches", "5m fetches, 30s b left fetches", `"a" at h stopped`},
		{"seeks back", "70s fetches returns later", "returning to offset 7"},
		{"crashes", "70s assigns closed returns rolls", "returning to offset 0"},
		{"crashes slowly", "20s returns, 5m gone, 10s returns, 5m gone, 10s returns", "at least 3 times"},
		{"fails before a first commit", "70s new returns long", "before its first commit"},
		{"retries a record before a first commit", "70s new returns later", "is stuck"},
		{"reloads a table", "70s new returns runs", "never"},
		{"fails at once in a short partition", "70s new returns", "is stuck"},
		{"crashes in a short partition", "70s new returns runs expired", "is stuck"},
		{"reloads what it has committed", "70s at50 returns", "never"},
		{"recovers without a commit", "70s returns, 3m fetches", "over"},
		{"fails and is stopped", "70s returns, 11m gone closed", "over"},
		{"another group has its client id", "5m assigns closed returns later", "never"},
		{"assigns and blocks", "6m assigns", "neither committed nor fetched"},
		{"assigns and stops", "1h assigns closed", "never"},
		{"keeps its offsets elsewhere", "1h new assigns fetches", "never"},
		{"share group skips", "10s shared, 10s shared skips, 50m shared empty", "has not read 8 records"},
		{"skips at its start", "10s deleted resumes begins at90, 50m empty at90", "has not read 60 records"},
		{"skipped long ago", "10s deleted resumes begins at90, 61m empty at90", "over"},
		{"skips with unseen fetches", "1m gone deleted, 10s deleted begins, 10s deleted at90", "has not read 50 records"},
		{"skips beside a twin", "1m gone deleted unbroken, 10s deleted begins unbroken at90", "has not read 50 records"},
		{"skips and commits later", "1m gone deleted, 10s deleted begins resumes, 2m deleted resumes, 10s deleted at90", "has not read 60"},
		{"is overtaken", "30s old, 10s deleted resumes at90", "has not read 60 records"},
		{"reads on until it is overtaken", "30s old, 10s earliest resumes gap20 at30, 10s earliest resumes gap20 at90", "has not read 20 records"},
		{"is overtaken, and retention goes on", "30s old, 10s further resumes gap20 at90", "has not read 20 records"},
		{"is reset into its gap", "30s old, 10s deleted resumes, 10s deleted at50", "has not read 50 records"},
		{"is overtaken twice", "30s old, 10s deleted resumes at90, 1m old at90, 10s again at210", "has not read 170 records"},
		{"is overtaken twice before a commit", "30s old, 10s old deleted resumes, 10s again, 10s again at210", "has not read 170 records"},
		{"skips twice at the same offset", "1m gone deleted, 10s deleted begins resumes, 10s again begins, 10s again at210", "has not read 200 records"},
		{"is overtaken after an hour", "30s old, 10s deleted resumes at90, 1h empty at90, 30s old at90, 10s again at210", "has not read 110 records"},
		{"skips to the end", "30s old, 10s deleted resumes at90", "set auto.offset.reset=earliest"},
		{"skips to the start", "30s old, 10s earliest resumes at90, 1m empty at90", "60. raise the topic's retention.ms"},
		{"skips records in seconds", "30s old, 10s earliest resumes at90 ancient, 1m empty at90", "timestamp 1800000000, which is 1970-01-21"},
		{"skips one such record among others", "30s old, 10s earliest resumes at90 stray", "60. raise the topic's retention.ms"},
		{"a twin skips", "10s deleted resumes from90 at90, 1m deleted resumes at90", "never"},
		{"a twin skips while it runs", "30s old unbroken, 10s deleted resumes at90", "never"},
		{"reads in time", "30s old, 10s deleted unbroken at90", "never"},
		{"deletes what it has read", "10s deleted begins unbroken at90", "never"},
		{"deletes what it has read elsewhere", "30s, 10s deleted resumes at90", "never"},
		{"deletes what it has read at the last leader", "10s, 10s deleted begins resumes elected at90", "never"},
		{"has an old offset, and needs none", "1m gone deleted, 10s deleted begins resumes, 3m deleted resumes", "never"},
		{"is reset before its start", "1m gone deleted, 10s gone deleted at90, 10s deleted from90 at90 resumes", "never"},
		{"dies", "4m moves, 6m gone expired arrive", `no member for 6 minutes. t-0 has`},
		{"is closed", "11m moves, 6m gone arrive", "never"},
		{"dies after a deployment", "20m moves, 30s gone arrive, 1m moves, 6m gone expired arrive", "has lost its consumers"},
		{"is closed after a day", "25h moves, 6m gone arrive", `"a" at h was among its last members, and left`},
		{"first run of a long job", "3h moves, 1h gone arrive", "never"},
		{"dies, and its leader is missed once", "4m moves, 6m gone expired arrive, 10s gone lost, 20s gone arrive", "has lost"},
		{"comes back", "11m moves, 6m gone expired arrive, 10s moves", "over"},
		{"is reset while empty", "11m moves, 6m gone expired arrive, 10s gone moves arrive", "over"},
		{"stays empty for a day", "11m moves, 25h gone expired arrive", "over"},
		{"slow deployment", "11m moves, 4m gone expired arrive, 1m moves", "never"},
		{"stops with its producers", "11m moves, 1h gone expired", "never"},
		{"first run of a job", "5m moves, 1h gone arrive", "never"},
		{"job with a backlog", "30m moves behind, 1h gone expired arrive", "never"},
		{"hourly job", "10s gone behind, 15m moves, 45m gone expired arrive, 15m moves, 45m gone arrive", "never"},
		{"frequent job", "1m moves, 1m gone, 1m moves, 1m gone, 1m moves, 1m gone, 1m moves, 1h gone expired arrive", "never"},
		{"group of one instance", "11m moves throwaway, 1h gone expired arrive throwaway", "never"},
		{"retention by time", "70s moves old", "85% of retention.ms. keep the records longer with `barnabas config set topic t retention.ms=7200000`"},
		{"retention by size", "70s moves large", "90% of retention.bytes. keep the records longer with `barnabas config set topic t retention.bytes=1000`"},
		{"follows a backfill", "1h moves old late", "never"},
		{"follows a backfill, and commits rarely", "10s moves old late, 15m old late behind fetched, 10s moves old late, 15m old late behind fetched", "never"},
		{"is behind a backfill", "70s moves old late behind", "85% of retention.ms"},
		{"is behind records in seconds", "70s moves old late behind ancient", "correct the producer's timestamps"},
		{"follows a backfill into a full topic", "70s moves old large late", "90% of retention.bytes"},
		{"has an old offset, and has fetched everything", "1h old behind fetched", "never"},
		{"is slow, and its library has fetched everything", "1m old behind fetched, 10s moves old fetched, 10m old fetched", "85% of retention.ms"},
		{"blocks near retention after a fetch", "6m old prefetched", "85% of retention.ms"},
		{"retention is raised", "2m moves old, 10s moves", "over"},
		{"catches up", "20m moves gains", "never"},
		{"inactive", "1h gone old, 30s moves old", "never"},
		{"commits without members", "2m moves gone old", "retention.ms"},
		{"stuck near retention", "5m, 1h gone left, 2m gone old", "retention.ms"},
	} {
		var p Position
		w, now := New(Sources{Positions: func(yield func(Position) bool) { yield(p) },
			TopicSettings: func(string) *log.Config { return &log.Config{RetentionAge: time.Hour, RetentionSize: 500} },
			ShareBackoff:  func(string) time.Duration { return time.Minute }}), time.Unix(0, 0)
		got := "never"
		offset, conn = 0, &reading.Conn{Client: reading.NewClient("a", "h")}
		for phase := range strings.SplitSeq(tt.phases, ",") {
			words := strings.Fields(phase)
			d, _ := time.ParseDuration(words[0])
			for range d / minSampleInterval {
				p, now = oneRecordLeft("g"), now.Add(minSampleInterval)
				p.Offset, p.Reader.Conn = offset, conn
				sample++
				for _, word := range words[1:] {
					changes[word](&p)
				}
				if found := w.checkStalledGroups(now); len(found) > 0 {
					got = found[len(found)-1].Text() + ". " + found[len(found)-1].Advice
				} else if got != "never" {
					got = "over"
				}
			}
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s: %s; want %s", tt.name, got, tt.want)
		}
	}
}

func TestGeneratedGroupIDsAreRecognized(t *testing.T) {
	for id, want := range map[string]bool{
		"billing": false, "billing-2": false, "orders-v2": false, "s3-sink": false, "": false,
		"console-consumer-4711": true, "anonymous.3f2a9c1e-77b0-4c1d-9e55-0a1b2c3d4e5f": true, "cache-7d9f8b6c5d-xklpq": true,
	} {
		if isThrowaway(id) != want {
			t.Errorf("%q: want %v", id, want)
		}
	}
}

func TestNameOfARetryTopicCanRaiseItsPause(t *testing.T) {
	for topic, want := range map[string]time.Duration{
		"orders-6h": 0, "orders-retry": longestBackoff, "orders-retry-1000": longestBackoff, "orders-retry-21600000": 12 * time.Hour,
		"DELAY_1_DAY": 48 * time.Hour, "retry.180min": 6 * time.Hour, "retry-500ms": longestBackoff, "retry-99999999999999d": longestBackoff,
	} {
		if got := longestPause(topic); got != want {
			t.Errorf("%s: got %v, want %v", topic, got, want)
		}
	}
}

func TestEachStuckGroupHasOneIncident(t *testing.T) {
	var positions []Position
	for i := range int32(4 * maxLaggingGroups) {
		positions = append(positions, oneRecordLeft(fmt.Sprint(i/2)))
		positions[i].Partition = i % 2
	}
	w, now := New(Sources{Positions: slices.Values(positions)}), time.Unix(0, 0)
	w.checkStalledGroups(now.Add(-time.Hour))
	if found := w.checkStalledGroups(now); len(found) > 0 {
		t.Errorf("after a pause of the process: %+v", found)
	}
	keys := map[string]bool{}
	for range stuckAfter / minSampleInterval {
		now = now.Add(minSampleInterval)
		for _, f := range w.checkStalledGroups(now) {
			keys[f.Key] = true
		}
	}
	if found := w.checkStalledGroups(now); len(keys) != maxLaggingGroups || !strings.Contains(found[0].Text(), "2 partitions") {
		t.Errorf("%d keys: %+v", len(keys), found)
	} else if lasted := now.Sub(found[0].Since); lasted < stuckAfter || lasted > stuckAfter+2*minSampleInterval {
		t.Errorf("the notice says that the wait began %v ago", lasted)
	}
}

func TestGroupsOfOnePrincipalHideNoOthers(t *testing.T) {
	positions := []Position{oneRecordLeft("victim")}
	for i := range maxLaggingGroups {
		p := oneRecordLeft(fmt.Sprint(i))
		p.Reader.Principal = "User:greedy"
		positions = append(positions, p)
	}
	w := New(Sources{Positions: slices.Values(positions)})
	for i := range int64(40) {
		w.sampleGroups(time.Unix(10*i, 0))
	}
	if !incident.Contains(*w.readers.found.Load(), incident.KindStuck, hashKey("victim")) {
		t.Error("the group of another principal has no notice")
	}
}

func TestHealthyPositionsHaveTheShortForm(t *testing.T) {
	moving, caughtUp, abandoned := oneRecordLeft("moving"), oneRecordLeft("caught up"), oneRecordLeft("abandoned")
	caughtUp.Backlog.State = adminapi.BacklogEmpty
	abandoned.IsSubscribed, abandoned.Reader, abandoned.Backlog.TimePercent = false, group.Reader{}, 100
	var g groupProgress
	for i := range int64(5) {
		moving.Offset = i
		g.observe(time.Unix(10*i, 0), slices.Values([]Position{moving, caughtUp, abandoned}))
		if len(g.positions) != 0 || len(g.quiet) != 3 {
			t.Fatalf("sample %d: %d long forms, %d short ones", i, len(g.positions), len(g.quiet))
		}
	}
	g.observe(time.Unix(50, 0), slices.Values([]Position{moving}))
	if len(g.positions) != 1 || len(g.quiet) != 0 {
		t.Errorf("with one group that waits: %d long forms, %d short ones", len(g.positions), len(g.quiet))
	}
}

func TestShortFormChangesNoVerdict(t *testing.T) {
	seed := rand.Uint64()
	random, g := rand.New(rand.NewPCG(seed, 0)), groupProgress{interval: maxSampleInterval}
	member, visitor := oneRecordLeft("g").Reader, group.Reader{Client: reading.NewClient("v", "h"), Conn: new(reading.Conn)}
	leaver := member
	leaver.Conn = new(reading.Conn)
	leaver.Conn.SetMembership(reading.Left)
	at := oneRecordLeft("g")
	changes := []func(){
		func() { at.Offset = random.Int64N(4) - 1 },
		func() { at.IsSubscribed = !at.IsSubscribed },
		func() { at.Reader = []group.Reader{{}, member, visitor, leaver}[random.IntN(4)] },
		func() { at.Backlog.State = min(adminapi.BacklogState(random.IntN(8)), adminapi.BacklogReadable) },
		func() { at.Backlog.SizePercent = int8(70 + random.IntN(30)) },
		func() { at.Backlog.TimePercent, at.Backlog.IsLate = int8(70+random.IntN(30)), random.IntN(2) == 0 },
		func() { at.Backlog.Fetches.Next = random.Int64N(4) },
		func() { at.Backlog.Fetches.AdvancedMs++ },
		func() { at.Backlog.LogStart = random.Int64N(5) },
		func() { at.HasBegun, at.BeganAt = random.IntN(4) == 0, random.Int64N(3) },
		func() { at.Backlog.Fetches.StartedMs = random.Int64N(3) },
	}
	verdict := func(p *progress) [11]any {
		return [...]any{g.isStuck(p), p.isAdvancing, g.isAtRisk(p), p.waited, p.still, p.held, p.lingered, p.risky, p.holder, p.loop.starts, p.skipFor}
	}
	var long, short progress
	for i := range 50_000 {
		changes[random.IntN(len(changes))]()
		long.advance(&at, g.interval, false)
		short.advance(&at, g.interval, false)
		if short.isQuiet() {
			short = short.shorten(new(short.Reader), 0).expand(at.ReaderKey)
		}
		if verdict(&long) != verdict(&short) {
			t.Fatalf("seed %d, sample %d: %v, want %v", seed, i, verdict(&short), verdict(&long))
		}
	}
}

func TestRenewalCountsForItsWholeGroup(t *testing.T) {
	positions := []Position{oneRecordLeft("renews"), oneRecordLeft("renews"), oneRecordLeft("blocks")}
	for i := range positions {
		positions[i].IsShared, positions[i].Partition = true, int32(i)
	}
	w := New(Sources{Positions: slices.Values(positions)})
	for i := range int64(40) {
		positions[1].Backlog.RenewedMs = i
		w.sampleGroups(time.Unix(10*i, 0))
	}
	if found := *w.readers.found.Load(); len(found) != 1 || found[0].Subject.Group != "blocks" {
		t.Errorf("%+v", found)
	}
}

func TestSkipsOfAllPartitionsAreSummed(t *testing.T) {
	positions := []Position{oneRecordLeft("g"), oneRecordLeft("g"), oneRecordLeft("g"), oneRecordLeft("other")}
	positions[1].Partition, positions[2].Topic = 1, "hidden"
	w := New(Sources{Positions: slices.Values(positions)})
	for sample := range int64(3) {
		for i := range positions {
			positions[i].IsShared, positions[i].Backlog.Skip = true, adminapi.Skip{From: 100 * sample, To: 100*sample + 10 - int64(i)}
		}
		w.sampleGroups(time.Unix(10*sample, 0))
	}
	if found := *w.readers.found.Load(); len(found) != 2 || found[0].Summary != "has skipped 57 records of t" {
		t.Errorf("%+v", found)
	}
}

// queueModel is a partition whose records arrive and are processed at rates per second. It passes in steps of a second.
type queueModel struct {
	arrive, process          func(second int) float64
	commitEvery, firstCommit int // seconds
	delay                    int // the consumer waits until a record is so many seconds old

	ends      []float64 // after each second
	done      float64
	committed int64
}

func (q *queueModel) pass(second int) {
	end := q.arrive(second)
	if second > 0 {
		end += q.ends[second-1]
	}
	q.ends = append(q.ends, end)
	if second >= q.delay {
		q.done = min(q.done+q.process(second), q.ends[second-q.delay])
	}
	if second%q.commitEvery == q.firstCommit {
		q.committed = int64(q.done)
	}
}

func (q *queueModel) position(partition int) Position {
	p, now := oneRecordLeft("g"), len(q.ends)-1
	p.Partition, p.Offset, p.Lag = int32(partition), q.committed, int64(q.ends[now])-q.committed
	p.Backlog.Fetches.IsWaiting = true
	arrived, _ := slices.BinarySearch(q.ends, float64(q.committed+1))
	p.Backlog.AgeSeconds = int64(max(1, now-arrived))
	if p.Lag == 0 {
		p.Backlog = adminapi.Backlog{State: adminapi.BacklogEmpty}
	}
	return p
}

func TestGroupThatFallsBehindGetsARow(t *testing.T) {
	rate := func(r float64) func(int) float64 { return func(int) float64 { return r } }
	until := func(end int, before, after float64) func(int) float64 {
		return func(second int) float64 {
			if second < end {
				return before
			}
			return after
		}
	}
	rising := func(second int) float64 { return 10 + float64(second)/100 }
	bursts := func(second int) float64 { return float64(max(0, 1-second%30) * 900) }
	steady := func(arrive, process func(int) float64) queueModel {
		return queueModel{arrive: arrive, process: process, commitEvery: 7}
	}
	sink := func(turn int) queueModel {
		return queueModel{arrive: rising, process: rate(1000), commitEvery: 1200, firstCommit: 300 * turn}
	}
	// The row must be there from a minute to another, give or take three minutes. 0 stands for never, and 90 for the end.
	for _, tt := range []struct {
		name       string
		partitions []queueModel
		from, to   int
		want       string
	}{
		{"too slow", []queueModel{steady(rate(20), rate(10))}, 11, 90, "is in t-0"},
		{"a little too slow", []queueModel{steady(rate(11), rate(10))}, 50, 90, "is in t-0"},
		{"too slow for its bursts", []queueModel{steady(bursts, rate(10))}, 11, 90, "is in t-0"},
		{"a hot key", []queueModel{steady(rate(2), rate(10)), steady(rate(40), rate(10)), steady(rate(2), rate(10))}, 11, 90, "is in t-1"},
		{"gets more consumers", []queueModel{steady(rate(20), until(1800, 10, 30))}, 11, 30, "is in t-0"},
		{"keeps up", []queueModel{steady(rising, rate(1000))}, 0, 0, ""},
		{"a peak of eight minutes", []queueModel{steady(until(480, 50, 5), rate(10))}, 0, 0, ""},
		{"works off a backlog", []queueModel{steady(until(1, 1e6, 5), rate(10))}, 0, 0, ""},
		{"sinks that commit in turns", []queueModel{sink(0), sink(1), sink(2), sink(3)}, 0, 0, ""},
		{"waits for a delay", []queueModel{{arrive: rising, process: rate(1000), commitEvery: 7, delay: 900}}, 0, 0, ""},
		{"commits nothing", []queueModel{{arrive: rising, process: rate(1000), commitEvery: 1e6}}, 0, 0, ""},
	} {
		var positions []Position
		w := New(Sources{Positions: func(yield func(Position) bool) { slices.Values(positions)(yield) }})
		from, to := 0, 0
		for second := range 90*60 + 1 {
			positions = positions[:0]
			for i := range tt.partitions {
				tt.partitions[i].pass(second)
				positions = append(positions, tt.partitions[i].position(i))
			}
			for _, i := range w.checkStalledGroups(time.Unix(int64(second), 0)) {
				isInterrupted := to > 0 && second/60 > to+1
				if i.Kind != incident.KindLag || i.Row().Severity != incident.Info || !strings.Contains(i.Detail, tt.want) || isInterrupted {
					t.Fatalf("%s, after %d s: %s", tt.name, second, i.Text())
				}
				from, to = cmp.Or(from, second/60), second/60
			}
		}
		if from < tt.from || from > tt.from+3 || to < tt.to || to > tt.to+3 {
			t.Errorf("%s: a row from minute %d to %d, want %d to %d", tt.name, from, to, tt.from, tt.to)
		}
	}
}
