package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// A hole is a time whose entries were written, and are gone. An operator may have removed or truncated a file to free the disk, or a
// power failure may have damaged lines. The node does not notice that, so each search looks for holes.

// maxDamagedHoles limits the holes of one page, because in a file of another kind each line may be damaged.
const maxDamagedHoles = 16

// isDamaged reports whether a line is neither blank nor has the form of an entry.
func isDamaged(line []byte) bool {
	line = bytes.TrimSuffix(line, []byte("\r"))
	return len(line) > 0 && (line[len(line)-1] != '}' || !bytes.HasPrefix(line, []byte(entryStart)))
}

// lastEntry returns the beginning and the time of the last line that has a time, among those before the position end. It returns zero
// values if there is none nearby.
func (f logFile) lastEntry(end int64) (head []byte, at time.Time) {
	for size, start := int64(4<<10), end; head == nil && start > 0 && size <= 2*readMaxBytes; size *= 4 {
		start = max(0, end-size)
		_ = f.visit(start, func(l fileLine) bool { // without a result, a gap only gets longer
			isWhole := start == 0 || l.number > 1
			if t, ok := timeOf(l.text); ok && isWhole {
				head, at = append(head[:0], l.text[:min(len(l.text), headBytes)]...), t
			}
			return start+l.end < end
		})
	}
	return head, at
}

// rotationNote returns the first line for the file that follows the active file at path, or nil if that has no entry. The line names
// the last entry before it. A chain needs no such line, because its entries have numbers.
func rotationNote(path string, size int64, node int32) []byte {
	head, last := logFile{path: path}.lastEntry(size)
	if head == nil {
		return nil
	}
	line, _ := json.Marshal(&Event{Time: time.Now(), Node: node, Kind: Coverage, Outcome: Rotated, Since: last}) // no field can fail
	return append(line, '\n')
}

// holesBetween returns a hole for each file that does not continue the one before it.
func holesBetween(files []logFile) (holes []adminapi.AuditHole) {
	type ends struct {
		first, last     []byte
		began, finished time.Time
	}
	var all []ends
	for _, f := range files {
		e := ends{first: f.firstLine()}
		e.began, _ = timeOf(e.first)
		e.last, e.finished = f.lastEntry(f.info.Size())
		if !e.began.IsZero() && e.last != nil { // otherwise it has just been deleted, or its damage is a hole already
			all = append(all, e)
		}
	}
	// If a node has lost its key, files without a chain are newer than those of the chain.
	slices.SortStableFunc(all, func(a, b ends) int { return a.began.Compare(b.began) })
	for i := 1; i < len(all); i++ {
		if before := all[i-1]; !continues(all[i].first, before.last, before.finished) {
			holes = append(holes, adminapi.AuditHole{From: before.finished, To: all[i].began})
		}
	}
	return holes
}

// continues reports whether the first line of a file directly follows the last entry of another, which has the time lastTime.
func continues(first, last []byte, lastTime time.Time) bool {
	if seq := seqOf(first); seq > 0 {
		return seq == 1 || seqOf(last) == 0 || seq == seqOf(last)+1 // a new chain begins in a file of its own
	}
	var note Event
	return json.Unmarshal(first, &note) == nil && note.Outcome == Rotated && note.Since.Equal(lastTime)
}

// seqOf returns the number of an entry in its chain, or 0.
func seqOf(line []byte) (seq int64) {
	_, _ = fmt.Sscanf(string(line[:min(len(line), headBytes)]), `{"seq":%d,`, &seq)
	return seq
}

// damagedHoles returns the times around the damaged lines between two positions of a file.
func (f logFile) damagedHoles(file *os.File, start, end int64) (holes []adminapi.AuditHole, _ error) {
	_, previous := f.lastEntry(start)
	isInHole := false
	err := visitFrom(file, start, func(l fileLine) bool {
		at, hasTime := timeOf(l.text)
		switch {
		case isDamaged(l.text) && !l.isTorn:
			if !isInHole && len(holes) < maxDamagedHoles {
				holes = append(holes, adminapi.AuditHole{From: previous, IsDamaged: true})
			}
			holes[len(holes)-1].To, isInHole = f.info.ModTime(), true // if no entry follows
		case hasTime:
			if isInHole {
				holes[len(holes)-1].To = at
			}
			previous, isInHole = at, false
		}
		return start+l.end < end
	})
	return holes, err
}
