package cleaner

import (
	"bytes"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/logtest"
	"github.com/barnabas-broker/barnabas/log/internal/offsetmap"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

type GoldenRound struct {
	Name        string
	Values      map[string]int64
	lastRecords map[int64]producer.LastRecord
}

// GoldenMeta reads meta.txt: the rounds, and the modification times of the segments.
func GoldenMeta(t *testing.T, fsys fs.FS) (rounds []GoldenRound, modified map[string]time.Time) {
	t.Helper()
	b, err := fs.ReadFile(fsys, "meta.txt")
	if err != nil {
		t.Fatal(err)
	}
	modified = make(map[string]time.Time)
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		switch f[0] {
		case "mtime":
			ms, _ := strconv.ParseInt(f[3], 10, 64)
			modified[f[1]+"/"+f[2]] = time.UnixMilli(ms)
		case "round":
			r := GoldenRound{Name: f[1], Values: make(map[string]int64), lastRecords: make(map[int64]producer.LastRecord)}
			i := 2
			for ; f[i] != "producers"; i += 2 {
				if r.Values[f[i]], err = strconv.ParseInt(f[i+1], 10, 64); err != nil {
					t.Fatal(err)
				}
			}
			for _, p := range f[i+1:] {
				var id int64
				var last producer.LastRecord
				if _, err := fmt.Sscanf(p, "%d:%d:%d", &id, &last.LastDataOffset, &last.ProducerEpoch); err != nil {
					t.Fatal(err)
				}
				r.lastRecords[id] = last
			}
			rounds = append(rounds, r)
		}
	}
	return rounds, modified
}

func GoldenSegments(t *testing.T, fsys fs.FS, dir string, l *memoryLog, modified map[string]time.Time) []*MemorySegment {
	t.Helper()
	names, err := fs.Glob(fsys, dir+"/*.log")
	if err != nil {
		t.Fatal(err)
	}
	var segments []*MemorySegment
	for _, name := range names {
		base, _ := strconv.ParseInt(strings.TrimSuffix(filepath.Base(name), ".log"), 10, 64)
		s := &MemorySegment{log: l, base: base, modified: modified[name]}
		if s.batches, err = fs.ReadFile(fsys, name); err != nil {
			t.Fatal(err)
		}
		if b, err := fs.ReadFile(fsys, strings.TrimSuffix(name, ".log")+segment.TxnIndexSuffix); err == nil {
			if s.aborted, err = index.ParseTxns(b); err != nil {
				t.Fatal(err)
			}
		}
		segments = append(segments, s)
	}
	return segments
}

// TestCompactionMatchesApache compacts logs that Apache Kafka's cleaner compacted too, at
// the same time by the same clock, and wants the same batches and records.
func TestCompactionMatchesApache(t *testing.T) {
	for _, kind := range []string{"compact", "legacy"} {
		for name, fsys := range logtest.GoldenCases(t, "../../testdata", kind) {
			rounds, modified := GoldenMeta(t, fsys)
			for _, r := range rounds {
				t.Run(name+"/"+r.Name, func(t *testing.T) { testGoldenRound(t, fsys, r, modified) })
			}
		}
	}
}

func testGoldenRound(t *testing.T, fsys fs.FS, r GoldenRound, modified map[string]time.Time) {
	config := segment.DefaultConfig()
	config.Compact, config.Delete = true, false
	config.SegmentSize, config.MaxIndexSize = r.Values["segmentBytes"], 4096
	config.DeleteRetention = 10 * time.Second
	config.MinDirtyRatio = 0
	l := &memoryLog{config: config, logEnd: r.Values["leo"], lastStable: r.Values["lso"], lastRecords: r.lastRecords}
	l.segments = GoldenSegments(t, fsys, "in"+r.Name, l, modified)

	picked, err := findCleanable(l, r.Values["dirty"], true, r.Values["now"])
	if err != nil {
		t.Fatal(err)
	}
	if picked.firstUncleanableOffset != r.Values["uncleanable"] || picked.cleanBytes != r.Values["cleanBytes"] ||
		picked.cleanableBytes != r.Values["cleanableBytes"] {
		t.Errorf("assessed as %+v, Apache's: %v", picked, r.Values)
	}
	if picked.cleanableBytes == 0 {
		return // Apache would not have picked it either
	}
	want := GoldenSegments(t, fsys, "out"+r.Name, l, modified)
	next, difference := compactGolden(t, l, picked, r, want)
	if difference != "" {
		// Whether Apache takes an old abort for a new one depends on where its offset index
		// lets it begin to read.
		l.segments, l.staleAborted = GoldenSegments(t, fsys, "in"+r.Name, l, modified), true
		next, difference = compactGolden(t, l, picked, r, want)
	}
	if difference != "" || next != r.Values["next"] {
		t.Errorf("compacted up to %d, Apache up to %d; %s", next, r.Values["next"], difference)
	}
}

func compactGolden(t *testing.T, l *memoryLog, picked *logToClean, r GoldenRound, want []*MemorySegment) (next int64, difference string) {
	t.Helper()
	// The map is full with as many keys as Apache's, and so large that none of its parts is full before.
	const slots = 1 << 16
	maxKeys := float64(r.Values["mapBytes"]/24) * 0.9
	pass := &cleanerPass{
		log: l, config: l.config, firstDirtyOffset: picked.firstDirtyOffset, firstUncleanableOffset: picked.firstUncleanableOffset,
		nowMs: r.Values["now"], buffer: make([]byte, 64<<10),
		throttle: func(int) error { return nil }, stopped: func() error { return nil },
		offsets: offsetmap.New(slots*offsetmap.SlotSize, maxKeys/slots, [16]byte{1}),
	}
	next, err := pass.clean()
	if err != nil {
		t.Fatal(err)
	}
	return next, CompareSegments(t, l.segments, want)
}

// CompareSegments returns the first difference, or nothing.
func CompareSegments(t *testing.T, got, want []*MemorySegment) string {
	t.Helper()
	gotText, err := dumpSegments(got)
	if err != nil {
		t.Fatal(err)
	}
	wantText, err := dumpSegments(want)
	if err != nil {
		t.Fatal(err)
	}
	if gotText != wantText {
		g, w := strings.Split(gotText, "\n"), strings.Split(wantText, "\n")
		for i := range min(len(g), len(w)) {
			if g[i] != w[i] {
				return fmt.Sprintf("line %d:\n ours   %s\n Apache %s\n before %s", i, g[i], w[i], g[max(i-1, 0)])
			}
		}
		return fmt.Sprintf("%d lines, Apache %d", len(g), len(w))
	}
	// The very bytes can be compared where nothing is compressed.
	for i, s := range got {
		compressed := false
		s.each(func(h *protocol.RecordBatch, _ []byte) error {
			compressed = compressed || h.Codec() != protocol.CodecNone
			return nil
		})
		if !compressed && !bytes.Equal(s.batches, want[i].batches) {
			return fmt.Sprintf("segment %d differs in bytes", s.base)
		}
		if !s.modified.Equal(want[i].modified) {
			return fmt.Sprintf("segment %d modified %v, Apache %v", s.base, s.modified, want[i].modified)
		}
	}
	return ""
}
