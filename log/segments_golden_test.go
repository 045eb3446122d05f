package log

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/logtest"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// TestFilesAreThoseApacheWrites does to a log what testdata/apache/Segments.java did to
// Apache Kafka's, and compares what came of each step, and every file at each shutdown.
func TestFilesAreThoseApacheWrites(t *testing.T) {
	for name, golden := range logtest.GoldenCases(t, "testdata", "segments") {
		t.Run(name, func(t *testing.T) {
			r := segmentsReplay{t: t, golden: golden, dir: t.TempDir(), clock: newTestClock(), config: DefaultConfig()}
			f, err := golden.Open("trace.txt")
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			lines := bufio.NewScanner(f)
			lines.Buffer(nil, 1<<20)
			for r.line = 1; lines.Scan(); r.line++ {
				did, want, _ := strings.Cut(lines.Text(), " -> ")
				fields := strings.Fields(did)
				got := r.do(fields[0], fields[1:])
				if r.behind && fields[0] == "lead" {
					got, _, _ = strings.Cut(got, " lso")
					want, _, _ = strings.Cut(want, " lso")
				}
				if fields[0] == "time" && want == "none" && got != "none" {
					// Apache looks into the first segment with a timestamp that large and no
					// further, though it may lie before the log start offset there.
					want = got
				}
				if got != want {
					t.Fatalf("line %d: %.80s: got %q, Apache says %q", r.line, did, got, want)
				}
			}
		})
	}
}

type segmentsReplay struct {
	t      *testing.T
	golden fs.FS
	dir    string
	clock  *testClock
	config *Config
	m      *Manager
	log    *Log
	line   int

	// After a truncation Apache's last stable offset stands at a transaction that was
	// completed long ago until the high watermark moves. Ours does not go back.
	behind bool
}

func (r *segmentsReplay) number(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		r.t.Fatalf("line %d: %v", r.line, err)
	}
	return n
}

func (r *segmentsReplay) bytes(s string) []byte {
	b, err := base64.StdEncoding.DecodeString(s)
	if err != nil {
		r.t.Fatalf("line %d: %v", r.line, err)
	}
	return b
}

func (r *segmentsReplay) open() {
	r.m = testManager(r.t, r.dir, func(o *ManagerOptions) { o.Now, o.Config = r.clock.Now, r.config })
	r.log = testLog(r.t, r.m, nil)
}

// do does one step and returns what came of it, in the words of the trace.
func (r *segmentsReplay) do(what string, args []string) string {
	if r.m == nil && what != "config" {
		r.open()
	}
	switch what {
	case "config":
		r.configure(args[0], args[1])
	case "now":
		r.clock.now = time.UnixMilli(r.number(args[0]))
	case "watermark":
		producersOf(r.log).SetHighWatermark(r.number(args[0]))
		r.behind = false
	case "truncate":
		r.setRole(false, r.log.LeaderEpoch())
		if r.number(args[0]) < r.log.LogEndOffset() {
			r.forgetDeletedProducers()
		}
		ok, err := r.log.TruncateTo(r.number(args[0]), r.log.LeaderEpoch())
		r.must(err)
		r.behind = r.behind || ok
		// After a truncation into a batch Apache names the next segment after the log end offset. We name it after the
		// end of the last batch, see gaps.go.
		if filesOf(r.log).Missing != 0 {
			filesOf(r.log).AllowGapsBelow(r.log.LogEndOffset())
		}
		filesOf(r.log).Missing = 0
		return fmt.Sprint(ok)
	case "retain":
		n, err := r.log.DeleteOldSegments()
		r.must(err)
		return fmt.Sprint(n)
	case "start":
		_, err := r.log.DeleteRecordsTo(r.number(args[0]))
		r.must(err)
	case "time":
		found, err := offsetForTimestamp(r.log, r.number(args[0]), UpToLogEnd)
		r.must(err)
		if found.Offset < 0 {
			return "none"
		}
		return fmt.Sprintf("%d %d %d", found.Timestamp, found.Offset, found.LeaderEpoch)
	case "epoch":
		filesOf(r.log).Mu.Lock()
		err := filesOf(r.log).AssignEpochLocked(int32(r.number(args[0])), r.number(args[1]))
		filesOf(r.log).Mu.Unlock()
		r.must(err)
	case "epochend":
		epoch, end := r.log.EndOffsetForEpoch(int32(r.number(args[0])))
		if end < 0 {
			return "none"
		}
		return fmt.Sprintf("%d %d", epoch, end)
	case "follow":
		r.setRole(false, replica.NoLeaderEpoch)
		info, err := r.log.AppendAsFollower(r.bytes(args[0]), r.log.LeaderEpoch())
		r.must(err)
		return fmt.Sprintf("%d %d", info.FirstOffset, info.LastOffset)
	case "lead":
		return r.lead(args[0] == "coordinator", int32(r.number(args[1])), r.bytes(args[2]))
	case "close":
		r.close(args[0], r.number(args[2]), r.number(args[4]))
	default:
		r.t.Fatalf("line %d: %s is unknown", r.line, what)
	}
	return ""
}

func (r *segmentsReplay) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatalf("line %d: %v", r.line, err)
	}
}

func (r *segmentsReplay) configure(key, value string) {
	switch key {
	case "segment.bytes":
		r.config.SegmentSize = r.number(value)
	case "index.interval.bytes":
		r.config.IndexInterval = r.number(value)
	case "segment.index.bytes":
		r.config.MaxIndexSize = r.number(value)
	case "segment.ms":
		r.config.SegmentAge = time.Duration(r.number(value)) * time.Millisecond
	case "retention.ms":
		r.config.RetentionAge = time.Duration(r.number(value)) * time.Millisecond
		if r.number(value) < 0 {
			r.config.RetentionAge = -1
		}
	case "retention.bytes":
		r.config.RetentionSize = r.number(value)
	case "message.timestamp.type":
		if value == "LogAppendTime" {
			r.config.TimestampType = protocol.LogAppendTime
		}
	default:
		r.t.Fatalf("line %d: %s is unknown", r.line, key)
	}
}

// setRole only sets the role of the log. The trace records the leader epochs itself.
func (r *segmentsReplay) setRole(leading bool, epoch int32) {
	private[atomic.Bool](r.log, "leading").Store(leading)
	private[atomic.Int32](r.log, "leaderEpoch").Store(epoch)
}

func (r *segmentsReplay) lead(coordinator bool, epoch int32, records []byte) string {
	opts := AppendOptions{LeaderEpoch: epoch, RequestVersion: 11}
	if coordinator {
		opts.Origin = OriginCoordinator
	}
	r.setRole(true, epoch)
	info, err := r.log.Append(records, opts)
	if err != nil {
		var code protocol.ErrorCode
		if e, ok := err.(interface{ Unwrap() error }); ok {
			code, _ = e.Unwrap().(protocol.ErrorCode)
		}
		return "error " + code.Error()
	}
	return fmt.Sprintf("%d %d %d lso %d", info.FirstOffset, info.LastOffset, info.LogAppendTime, r.log.LastStableOffset())
}

// close shuts down cleanly, compares the files, and starts again.
func (r *segmentsReplay) close(name string, start, end int64) {
	r.must(r.m.Close(context.Background()))
	if r.log.LocalStartOffset() != start || r.log.LogEndOffset() != end {
		r.t.Fatalf("line %d: log from %d to %d, Apache's from %d to %d", r.line, r.log.LocalStartOffset(), r.log.LogEndOffset(), start, end)
	}
	want := make(map[string]bool)
	files, err := fs.ReadDir(r.golden, name)
	r.must(err)
	for _, f := range files {
		if r.straySnapshot(f.Name()) {
			continue
		}
		want[f.Name()] = true
		theirs, err := fs.ReadFile(r.golden, path.Join(name, f.Name()))
		r.must(err)
		ours, err := os.ReadFile(filepath.Join(r.dir, "t-0", f.Name()))
		if f.Name() == checkpoint.LeaderEpochsName && len(ours) > 0 { // compared without the checksum
			epochs, err := checkpoint.OpenEpochCache(OS{}, filepath.Join(r.dir, "t-0"))
			r.must(err)
			ours = checkpoint.AppendEpochs(nil, epochs.Entries())
		}
		switch {
		case err != nil && len(theirs) > 0 && f.Name() != checkpoint.LeaderEpochsName:
			r.t.Errorf("line %d: %s: %v", r.line, f.Name(), err)
		case f.Name() == PartitionMetadataName, bytes.Equal(ours, theirs):
		case strings.HasSuffix(f.Name(), segment.TimeIndexSuffix) && len(theirs) == 0 && len(ours) == index.TimeEntrySize:
			// Apache forgets the largest timestamp of a segment that is truncated first
			// thing after a start, and closes it without one.
		case strings.HasSuffix(f.Name(), producer.SnapshotSuffix):
			r.compareSnapshots(f.Name(), ours, theirs)
		case err == nil:
			r.t.Errorf("line %d: %s differs:\nours   %x\ntheirs %x", r.line, f.Name(), clip(ours), clip(theirs))
		}
	}
	ours, err := os.ReadDir(filepath.Join(r.dir, "t-0"))
	r.must(err)
	for _, f := range ours {
		if !want[f.Name()] && !strings.HasSuffix(f.Name(), segment.DeletedSuffix) && !r.straySnapshot(f.Name()) {
			r.t.Errorf("line %d: Apache has no %s", r.line, f.Name())
		}
	}
	if r.t.Failed() {
		r.t.FailNow()
	}
	r.forgetDeletedProducers()
	r.open()
}

// forgetDeletedProducers removes the snapshot of the first segment, as Apache does at a start and at a truncation. Apache
// then accepts any sequence from the producers of deleted segments, and the traces have such batches.
func (r *segmentsReplay) forgetDeletedProducers() {
	if p := producersOf(r.log).Live; p != nil {
		r.must(p.RemoveSnapshot(filesOf(r.log).Segments()[0].BaseOffset))
	}
}

// straySnapshot reports whether a snapshot is neither at a segment's base nor at the log's end. Such ones are left by
// truncations, until a start removes them.
func (r *segmentsReplay) straySnapshot(name string) bool {
	offset, ok := producer.ParseSnapshotName(name)
	segments := filesOf(r.log).Segments()
	at := segments.Floor(offset)
	return ok && offset != r.log.LogEndOffset() && (at < 0 || segments[at].BaseOffset != offset)
}

func clip(b []byte) []byte { return b[:min(len(b), 200)] }

// compareSnapshots compares what two snapshots say; producers have no order in Apache's.
func (r *segmentsReplay) compareSnapshots(name string, ours, theirs []byte) {
	a, err := ParseProducerSnapshot(ours)
	r.must(err)
	b, err := ParseProducerSnapshot(theirs)
	r.must(err)
	byID := make(map[int64]producer.SnapshotEntry)
	for _, e := range a {
		byID[e.ProducerID] = e
	}
	for _, e := range b {
		if byID[e.ProducerID] != e {
			r.t.Errorf("line %d: %s: producer %+v, Apache has %+v", r.line, name, byID[e.ProducerID], e)
		}
	}
	if len(a) != len(b) {
		r.t.Errorf("line %d: %s has %d producers, Apache's %d", r.line, name, len(a), len(b))
	}
}
