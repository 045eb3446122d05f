package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

func TestEachBatchPassesOnlyAcceptedLosses(t *testing.T) {
	for _, tt := range []struct {
		name    string
		damage  func(b []byte) // of the fourth batch of the first segment and all after it
		damaged string
	}{
		{"nothing", func(b []byte) {}, "[]"},
		{"a record", func(b []byte) { b[80]++ }, "[3-4]"},
		{"a length that is too large", func(b []byte) { binary.BigEndian.PutUint32(b[8:], 300) }, "[3-4]"},
		{"a length that is too small", func(b []byte) { binary.BigEndian.PutUint32(b[8:], 100) }, "[3-4]"},
		{"the format", func(b []byte) { b[16] = 9 }, "[3-4]"},
		{"a block of zeros", func(b []byte) { clear(b[10:400]) }, "[3-6]"},
		{"the rest of the segment", func(b []byte) { clear(b) }, "[3-9]"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			m := testManager(t, dir, nil)
			l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize, c.IndexInterval = 1700, 200 }))
			for range 20 {
				mustAppend(t, l, testBatch(t, 1, 100, 1))
			}
			path := filepath.Join(dir, "t-0", segment.FileName(0, segment.LogSuffix))
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			size := len(b) / int(filesOf(l).Segments()[1].BaseOffset)
			tt.damage(b[3*size:])
			if err := os.WriteFile(path, b, 0o644); err != nil {
				t.Fatal(err)
			}
			want := []int64{}
			damaged := []string{}
			seen := []int64{}
			load := func() error {
				seen = nil
				return l.EachBatch(1, func(batch []byte) error {
					seen = append(seen, int64(binary.BigEndian.Uint64(batch)))
					return nil
				})
			}
			err = load()
			if d, ok := errors.AsType[*DamageError](err); ok {
				damaged = append(damaged, fmt.Sprintf("%d-%d", d.From, d.To))
				if err = markAccepted(l, d.From, d.To); err == nil {
					err = load()
				}
			}
			if err != nil {
				t.Fatal(err)
			}
			var from, to int64
			fmt.Sscanf(tt.damaged, "[%d-%d]", &from, &to)
			for i := int64(1); i < 20; i++ {
				if i < from || i >= to {
					want = append(want, i)
				}
			}
			if fmt.Sprint(damaged) != tt.damaged || !slices.Equal(seen, want) {
				t.Errorf("read %v, damaged %v, want %s", seen, damaged, tt.damaged)
			}
		})
	}
}
