//go:build peers

package kafkadisk

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// differ compares what the two left.
type differ struct {
	apache, ours *left
}

// checkDifference runs a subtest that fails if there is a difference without an explanation.
func checkDifference(t *testing.T, kind, name, difference string) {
	t.Run(kind+"/"+name, func(t *testing.T) {
		if difference == "" {
			return
		}
		why := explain(kind, name, difference)
		if why == "" {
			t.Fatalf("%.600s", difference)
		}
		t.Log("explained:", why)
	})
}

// files compares the directories as the clean stop left them.
func (d *differ) files(t *testing.T) {
	apache, ours := readTree(d.apache.dir), readTree(d.ours.dir)
	for _, name := range slices.Sorted(maps.Keys(union(apache, ours))) {
		a, o := apache[name], ours[name]
		kind := filepath.Ext(name)
		if base := filepath.Base(name); kind == "" || base == "partition.metadata" {
			kind = base
		}
		switch {
		case a == nil:
			checkDifference(t, kind, name, "Apache has no such file")
		case o == nil:
			checkDifference(t, kind, name, fmt.Sprintf("we have no such file; Apache's has %d bytes", len(*a)))
		default:
			checkDifference(t, kind, name, compareFile(kind, *a, *o))
		}
	}
}

func union(a, b map[string]*[]byte) map[string]*[]byte {
	all := maps.Clone(a)
	maps.Copy(all, b)
	return all
}

// readTree reads the files of partitions and checkpoints.
func readTree(dir string) map[string]*[]byte {
	files := map[string]*[]byte{}
	filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, path)
		switch {
		case err != nil:
			return err
		case e.IsDir() && strings.HasPrefix(name, "__cluster_metadata"):
			return fs.SkipDir // each broker's own
		case e.IsDir():
			return nil
		case !strings.Contains(name, "/") && (!strings.HasSuffix(name, "-checkpoint") || strings.HasPrefix(name, ".")):
			return nil // identity, locks, and what is the broker's own
		}
		b, err := os.ReadFile(path)
		if err == nil {
			files[name] = &b
		}
		return err
	})
	return files
}

func compareFile(kind string, apache, ours []byte) string {
	switch {
	case kind == "leader-epoch-checkpoint":
		ours = withoutEpochChecksum(ours)
	case strings.HasSuffix(kind, "-checkpoint"):
		apache, ours = sortLines(apache), sortLines(ours)
	case kind == "partition.metadata":
		apache, ours = withoutID(apache), withoutID(ours)
	}
	if bytes.Equal(apache, ours) {
		return ""
	}
	at := 0
	for at < min(len(apache), len(ours)) && apache[at] == ours[at] {
		at++
	}
	show := func(b []byte) string { return fmt.Sprintf("%q", b[max(0, min(at-8, len(b))):min(at+60, len(b))]) }
	return fmt.Sprintf("%d bytes, Apache's has %d; from byte %d on %s, Apache %s", len(ours), len(apache), at, show(ours), show(apache))
}

// sortLines orders the entries of a checkpoint, which Apache writes in no order, and leaves
// out Apache's own metadata partition and our own entries.
func sortLines(b []byte) []byte {
	var lines []string
	for line := range strings.Lines(string(b)) {
		if line = strings.TrimSpace(line); strings.Contains(line, " ") && !strings.HasPrefix(line, "__cluster_metadata") && !strings.HasPrefix(line, "barnabas:") {
			lines = append(lines, line)
		}
	}
	slices.Sort(lines)
	return []byte(strings.Join(lines, "\n"))
}

// withoutEpochChecksum removes the last entry of our leader epochs, which is a checksum.
func withoutEpochChecksum(b []byte) []byte {
	lines := slices.Collect(bytes.Lines(b))
	if len(lines) < 4 {
		return b
	}
	entries := lines[2 : len(lines)-1]
	return fmt.Appendf(nil, "%s%d\n%s", lines[0], len(entries), bytes.Join(entries, nil))
}

// withoutID removes the topic id and our checksum of it.
func withoutID(b []byte) []byte {
	b, _, _ = bytes.Cut(b, []byte("\nbarnabas_checksum: "))
	before, after, _ := bytes.Cut(b, []byte("topic_id: "))
	return fmt.Appendf(nil, "%stopic_id: (%d)", before, len(after))
}

// records compares what compaction and retention left.
func (d *differ) records(t *testing.T) {
	for _, topic := range slices.Sorted(maps.Keys(d.apache.records)) {
		a, o := d.apache.records[topic], d.ours.records[topic]
		checkDifference(t, "log start and end", topic, differs(fmt.Sprint(a.start, a.end), fmt.Sprint(o.start, o.end)))
		checkDifference(t, "segments", topic, differs(fmt.Sprint(a.segments), fmt.Sprint(o.segments)))
		difference := ""
		for i := range max(len(a.records), len(o.records)) {
			var x, y string
			if i < len(a.records) {
				x = a.records[i]
			}
			if i < len(o.records) {
				y = o.records[i]
			}
			if difference = differs(x, y); difference != "" {
				difference = fmt.Sprintf("record %d of %d, Apache %d: %s", i, len(o.records), len(a.records), difference)
				break
			}
		}
		checkDifference(t, "records", topic, difference)
	}
}

// logCleaned logs what the cleaner and retention had to do, so that two brokers
// that did nothing are not mistaken for two that agree.
func (d *differ) logCleaned(t *testing.T, s *script) {
	sent := map[string]int{}
	for _, step := range s.steps {
		h, err := protocol.ParseBatch(step.records)
		if err == nil && h.Magic == 2 {
			sent[step.topic] += int(h.RecordCount)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(sent)) {
		if a, o := len(d.apache.records[topic].records), len(d.ours.records[topic].records); a != sent[topic] || o != sent[topic] {
			t.Logf("%s: %d records sent, %d left by Apache Kafka, %d by Barnabas", topic, sent[topic], a, o)
		}
	}
}

func differs(apache, ours string) string {
	if apache == ours {
		return ""
	}
	return fmt.Sprintf("%s; Apache %s", ours, apache)
}
