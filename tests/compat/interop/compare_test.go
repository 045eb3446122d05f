package interop

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func TestCompareFindsWhatDiffers(t *testing.T) {
	writer := &peers.Peer{Name: "writer", Headers: true, Timestamps: true}
	blind := &peers.Peer{Name: "blind", BlurNull: true}
	wrote := makeRecords(writer, "topic", 0, 40, 2)
	read := func() []peers.Record {
		got := slices.Clone(wrote)
		next := map[int32]int64{}
		for i := range got {
			got[i].Offset = next[got[i].Partition]
			next[got[i].Partition]++
		}
		return got
	}
	for _, tt := range []struct {
		name   string
		change func([]peers.Record) []peers.Record
		writer bool // also noticed by a reader that knows neither headers nor timestamps
		ok     bool
	}{
		{"nothing", func(r []peers.Record) []peers.Record { return r }, true, true},
		{"one lost", func(r []peers.Record) []peers.Record { return r[1:] }, true, false},
		{"a gap in the offsets", func(r []peers.Record) []peers.Record { r[39].Offset++; return r }, true, false},
		{"two swapped", func(r []peers.Record) []peers.Record {
			r[0].Value, r[2].Value = r[2].Value, r[0].Value
			return r
		}, true, false},
		{"key lost", func(r []peers.Record) []peers.Record { r[0].Key = nil; return r }, true, false},
		{"header lost", func(r []peers.Record) []peers.Record { r[0].Headers = nil; return r }, false, false},
		{"timestamp changed", func(r []peers.Record) []peers.Record { r[0].Timestamp++; return r }, false, false},
	} {
		if err := compare(writer, writer, wrote, tt.change(read())); (err == nil) != tt.ok {
			t.Errorf("%s: %v", tt.name, err)
		}
		if err := compare(writer, blind, wrote, tt.change(read())); (err == nil) != (tt.ok || !tt.writer) {
			t.Errorf("%s, read by one that sees less: %v", tt.name, err)
		}
	}
}

// compare holds what was read against what was written, partition by partition. What
// either of the two peers cannot say is left out.
func compare(writer, reader *peers.Peer, want, got []peers.Record) error {
	if len(got) != len(want) {
		return fmt.Errorf("read %d records, wrote %d", len(got), len(want))
	}
	byPartition := func(records []peers.Record) map[int32][]peers.Record {
		m := map[int32][]peers.Record{}
		for _, r := range records {
			m[r.Partition] = append(m[r.Partition], r)
		}
		return m
	}
	wanted, read := byPartition(want), byPartition(got)
	for partition, w := range wanted {
		g := read[partition]
		if len(g) != len(w) {
			return fmt.Errorf("partition %d: read %d records, wrote %d", partition, len(g), len(w))
		}
		for i := range w {
			if i > 0 && g[i].Offset != g[i-1].Offset+1 {
				return fmt.Errorf("partition %d: offset %d follows %d", partition, g[i].Offset, g[i-1].Offset)
			}
			if what := differs(writer, reader, w[i], g[i]); what != "" {
				return fmt.Errorf("partition %d offset %d: %s", partition, g[i].Offset, what)
			}
		}
	}
	return nil
}

func differs(writer, reader *peers.Peer, want, got peers.Record) string {
	same := func(a, b []byte) bool {
		return bytes.Equal(a, b) && (reader.BlurNull || (a == nil) == (b == nil))
	}
	if !same(want.Key, got.Key) {
		return fmt.Sprintf("key %s, wrote %s", brief(got.Key), brief(want.Key))
	}
	if !same(want.Value, got.Value) {
		return fmt.Sprintf("value %s, wrote %s", brief(got.Value), brief(want.Value))
	}
	if writer.Timestamps && reader.Timestamps && got.Timestamp != want.Timestamp {
		return fmt.Sprintf("timestamp %d, wrote %d", got.Timestamp, want.Timestamp)
	}
	if reader.Headers && !slices.EqualFunc(want.Headers, got.Headers, func(a, b peers.Header) bool {
		return a.Name == b.Name && same(a.Value, b.Value)
	}) {
		return fmt.Sprintf("headers %v, wrote %v", got.Headers, want.Headers)
	}
	return ""
}

func brief(b []byte) string {
	switch {
	case b == nil:
		return "null"
	case len(b) > 40:
		return fmt.Sprintf("%q… (%d bytes)", b[:40], len(b))
	}
	return fmt.Sprintf("%q", b)
}
