package checkpoint

import (
	"errors"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/fuzzcost"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

func epochs(pairs ...int64) (entries []EpochEntry) {
	for i := 0; i < len(pairs); i += 2 {
		entries = append(entries, EpochEntry{Epoch: int32(pairs[i]), StartOffset: pairs[i+1]})
	}
	return entries
}

func cacheOf(t *testing.T, pairs ...int64) *EpochCache {
	t.Helper()
	c := &EpochCache{}
	for _, e := range epochs(pairs...) {
		c.AssignEntry(e)
	}
	return c
}

func TestEpochsAscend(t *testing.T) {
	for _, tt := range []struct {
		name         string
		assign, want []int64
	}{
		{"in order", []int64{0, 0, 2, 10, 5, 20}, []int64{0, 0, 2, 10, 5, 20}},
		{"repeated", []int64{1, 5, 1, 5, 1, 9}, []int64{1, 5}},
		{"begins earlier", []int64{1, 5, 1, 3}, []int64{1, 3}},
		{"an epoch without records", []int64{1, 5, 2, 5}, []int64{2, 5}},
		{"an older epoch", []int64{1, 0, 3, 10, 5, 20, 4, 15}, []int64{1, 0, 3, 10, 4, 15}},
		{"repeated after a failed write", []int64{1, 0, 2, 10, 3, 20, 2, 15, 3, 20}, []int64{1, 0, 2, 10, 3, 20}},
		{"an older epoch at a later offset", []int64{1, 0, 5, 20, 2, 30}, []int64{1, 0, 2, 30}},
	} {
		if got := cacheOf(t, tt.assign...).Entries(); !slices.Equal(got, epochs(tt.want...)) {
			t.Errorf("%s: %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestEndOffsetForEpoch(t *testing.T) {
	c := cacheOf(t, 2, 10, 3, 20, 7, 30)
	for _, tt := range []struct {
		asked, epoch int32
		end          int64
	}{
		{-1, -1, -1}, {0, 0, 10}, {1, 1, 10}, {2, 2, 20}, {3, 3, 30}, {4, 3, 30}, {6, 3, 30}, {7, 7, 99}, {8, -1, -1}, {math.MaxInt32, -1, -1},
	} {
		if epoch, end := c.EndOffsetFor(tt.asked, 99); epoch != tt.epoch || end != tt.end {
			t.Errorf("epoch %d: %d ended at %d, want %d at %d", tt.asked, epoch, end, tt.epoch, tt.end)
		}
	}
	if epoch, end := cacheOf(t).EndOffsetFor(0, 99); epoch != -1 || end != -1 {
		t.Errorf("empty: %d ended at %d", epoch, end)
	}
	for offset, want := range map[int64]int32{0: -1, 9: -1, 10: 2, 19: 2, 20: 3, 30: 7, 1000: 7} {
		if got := c.EpochForOffset(offset); got != want {
			t.Errorf("offset %d: epoch %d, want %d", offset, got, want)
		}
	}
}

func TestEpochsAreTruncated(t *testing.T) {
	for _, tt := range []struct {
		end  int64
		want []int64
	}{{-1, []int64{2, 10, 3, 20, 7, 30}}, {31, []int64{2, 10, 3, 20, 7, 30}}, {30, []int64{2, 10, 3, 20}}, {11, []int64{2, 10}}, {0, nil}} {
		c := cacheOf(t, 2, 10, 3, 20, 7, 30)
		changed := c.TruncateFromEnd(tt.end)
		if got := c.Entries(); !slices.Equal(got, epochs(tt.want...)) || changed != (len(tt.want) < 6) {
			t.Errorf("to %d: %v, %v", tt.end, got, changed)
		}
	}
	for _, tt := range []struct {
		start int64
		want  []int64
	}{{5, []int64{2, 10, 3, 20, 7, 30}}, {10, []int64{2, 10, 3, 20, 7, 30}},
		{15, []int64{2, 15, 3, 20, 7, 30}}, {20, []int64{3, 20, 7, 30}}, {99, []int64{7, 99}}} {
		c := cacheOf(t, 2, 10, 3, 20, 7, 30)
		changed := c.TruncateFromStart(tt.start)
		if got := c.Entries(); !slices.Equal(got, epochs(tt.want...)) || changed != (tt.start > 10) {
			t.Errorf("from %d: %v, %v", tt.start, got, changed)
		}
	}
}

func TestEpochFileIsWrittenOnlyWhenItChanges(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, LeaderEpochsName)
	c, err := OpenEpochCache(vfs.OS{}, dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Write(vfs.OS{}, dir, true); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("an empty cache was written: %v", err)
	}
	c.AssignEntry(EpochEntry{0, 0})
	c.AssignEntry(EpochEntry{4, 17})
	if err := c.Write(vfs.OS{}, dir, true); err != nil {
		t.Fatal(err)
	}
	if b, _ := os.ReadFile(path); string(b) != "0\n3\n0 0\n4 17\n4 9000000000064831699\n" {
		t.Errorf("file is %q", b)
	}
	os.Remove(path)
	if err := c.Write(vfs.OS{}, dir, true); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Error("written again though nothing changed")
	}
	c.Clear()
	if err := c.Write(vfs.OS{}, dir, true); err != nil {
		t.Fatal(err)
	}
	if b, _ := os.ReadFile(path); string(b) != "0\n0\n" {
		t.Errorf("file is %q", b)
	}
}

func TestCheckpointFileRoundTrip(t *testing.T) {
	c := NewFile(vfs.OS{}, filepath.Join(t.TempDir(), "checkpoint"))
	if got, err := c.Read(); err != nil || len(got) != 0 {
		t.Fatalf("a missing file: %v, %v", got, err)
	}
	want := map[protocol.TopicPartition]int64{{Topic: "b", Partition: 1}: 5, {Topic: "a", Partition: 10}: math.MaxInt64, {Topic: "a", Partition: 2}: 0}
	var entries []PartitionOffset
	for tp, offset := range want {
		entries = append(entries, PartitionOffset{Partition: tp, Offset: offset})
	}
	if err := c.Write(entries); err != nil {
		t.Fatal(err)
	}
	if b, _ := os.ReadFile(c.path); string(b) != "0\n4\na 2 0\na 10 9223372036854775807\nb 1 5\nbarnabas:checksum 0 3413604055\n" {
		t.Errorf("file is %q", b)
	}
	if got, err := c.Read(); err != nil || !maps.Equal(got, want) {
		t.Errorf("read %v, %v", got, err)
	}
}

func TestCheckpointErrorsNameTheLine(t *testing.T) {
	for _, tt := range []struct{ file, want string }{
		{"", ""}, {"0\n", ""}, {"0", ""}, {"0\n0\n", ""}, {"0\n1\nt 0 5\n", ""}, {"0\n1\nt 0 5", ""}, {"0\r\n1\r\nt 0 5\r\n", ""},
		{"0\n1\nt\t0   5\n", ""},
		{"\n", `line 1: "" is not a version`},
		{"x\n0\n", `line 1: "x" is not a version`},
		{"1\n0\n", "line 1: version 1 is unknown"},
		{"0\n-1\n", `line 2: "-1" is not a number of entries`},
		{"0\n2\nt 0 5\n", "1 entries instead of 2"},
		{"0\n0\nt 0 5\n", "1 entries instead of 0"},
		{"0\n1\nt 0\n", `line 3: "t 0" does not have 3 fields`},
		{"0\n1\nt 0 5 6\n", `line 3: "t 0 5 6" does not have 3 fields`},
		{"0\n1\nt 0 5 6 7 8 9\n", `does not have 3 fields`},
		{"0\n1\n\n", `line 3: "" does not have 3 fields`},
		{"0\n1\nt x 5\n", `line 3: "t x 5": "x" is not a partition`},
		{"0\n1\nt 0 9223372036854775808\n", `is not an offset`},
		{"0\n1\n\x00\x00\x00\x00", "does not have 3 fields"},
	} {
		_, err := ParseOffsets([]byte(tt.file))
		if (err == nil) != (tt.want == "") || (err != nil && (!strings.Contains(err.Error(), tt.want) || !errors.Is(err, ErrCorrupt))) {
			t.Errorf("%q: %v, want %q", tt.file, err, tt.want)
		}
	}
}

func TestPartitionMetadataErrors(t *testing.T) {
	for _, tt := range []struct{ file, want string }{
		{"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAKg", ""},
		{"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAKg\n", ""},
		{"version: 3\ntopic_id: AAAAAAAAAAAAAAAAAAAAKg\nmore: 1\n", ""},
		{"", "has no version"},
		{"version: 0", "has no topic id"},
		{"version: -1\ntopic_id: AAAAAAAAAAAAAAAAAAAAKg", "is unknown"},
		{"version:0\ntopic_id: AAAAAAAAAAAAAAAAAAAAKg", "has no version"},
		{"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAA", "zero"},
		{"version: 0\ntopic_id: A", "line 2"},
	} {
		_, err := ParsePartitionMetadata([]byte(tt.file))
		if (err == nil) != (tt.want == "") || (err != nil && (!strings.Contains(err.Error(), tt.want) || !errors.Is(err, ErrPartitionMetadata))) {
			t.Errorf("%q: %v, want %q", tt.file, err, tt.want)
		}
	}
	dir := t.TempDir()
	if _, err := ReadPartitionMetadata(vfs.OS{}, dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
	id := protocol.UUID{15: 42}
	if err := WritePartitionMetadata(vfs.OS{}, dir, id); err != nil {
		t.Fatal(err)
	}
	if got, err := ReadPartitionMetadata(vfs.OS{}, dir); err != nil || got != id {
		t.Errorf("%v, %v", got, err)
	}
}

func FuzzOffsetCheckpoint(f *testing.F) {
	f.Add([]byte("0\n2\nt 0 5\na.b 7 -1\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		defer fuzzcost.Bound(t, len(b), 64)()
		entries, err := ParseOffsets(b)
		if err != nil {
			return
		}
		again, err := ParseOffsets(AppendOffsets(nil, entries))
		if err != nil || !slices.Equal(entries, again) {
			t.Fatalf("%v came back as %v, %v", entries, again, err)
		}
	})
}

func FuzzEpochCheckpoint(f *testing.F) {
	f.Add([]byte("0\n2\n0 0\n3 17\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		defer fuzzcost.Bound(t, len(b), 64)()
		entries, err := ParseEpochs(b)
		if err != nil {
			return
		}
		again, err := ParseEpochs(AppendEpochs(nil, entries))
		if err != nil || !slices.Equal(entries, again) {
			t.Fatalf("%v came back as %v, %v", entries, again, err)
		}
		c := &EpochCache{}
		for _, e := range entries {
			c.AssignEntry(e)
		}
		last := EpochEntry{Epoch: -1, StartOffset: -1}
		for _, e := range c.Entries() {
			if e.Epoch <= last.Epoch || e.StartOffset <= last.StartOffset {
				t.Fatalf("%v does not ascend", c.Entries())
			}
			last = e
		}
	})
}

func FuzzPartitionMetadata(f *testing.F) {
	f.Add([]byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAKg"))
	f.Fuzz(func(t *testing.T, b []byte) {
		defer fuzzcost.Bound(t, len(b), 64)()
		id, err := ParsePartitionMetadata(b)
		if err != nil {
			return
		}
		if again, err := ParsePartitionMetadata(AppendPartitionMetadata(nil, id)); err != nil || again != id {
			t.Fatalf("%v came back as %v, %v", id, again, err)
		}
	})
}
