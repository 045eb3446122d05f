package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
)

// Fault is a place at which the files differ from what the node wrote.
type Fault struct {
	Entry  int64  `json:"entry"` // the first entry that was changed or removed, or the one before which a line was added
	Kind   string `json:"kind"`  // changed, removed or added
	Detail string `json:"detail"`
	File   string `json:"file"`
	Line   int64  `json:"line"`
}

// String describes the fault in one line.
func (f Fault) String() string {
	what := fmt.Sprintf("entry %d was %s", f.Entry, f.Kind)
	if f.Kind == "added" {
		what = fmt.Sprintf("a line was added before entry %d", f.Entry)
	}
	return fmt.Sprintf("%s:%d: %s: %s", f.File, f.Line, what, f.Detail)
}

// Report is the result of [Verify].
type Report struct {
	First      int64   `json:"first"` // the oldest and the newest genuine entry; 0 if there is none
	Last       int64   `json:"last"`
	Faults     []Fault `json:"faults"` // the first hundred
	FaultCount int64   `json:"faultCount"`
	// Incomplete is true if the log ends with a part of the next entry, as after a crash or during a write.
	Incomplete bool `json:"incomplete"`
}

const maxFaults = 100

// Verify checks the chain of a node in the file at path and its rotated files. If the node runs, the head must have been read
// before the call. With the zero Head, entries that were removed from either end are not found.
func Verify(ctx context.Context, path string, ring keys.Ring, node int32, head Head) (Report, error) {
	v := &verifier{Report: Report{Faults: []Fault{}}, keys: newChainKeys(ring, node), head: head, path: path, at: fileLine{file: path}}
	if err := visitLog(ctx, path, []string{chainInfix}, v.visit); err != nil {
		return Report{}, err
	}
	v.at.number++
	v.reportUpTo(head.Last + 1)
	return v.Report, nil
}

type verifier struct {
	Report
	keys *chainKeys
	head Head
	path string

	at  fileLine
	mac string // of entry Last
	// stray is the first line since entry Last that does not continue the chain. The next genuine entry shows whether it
	// stands in the place of an entry or was added.
	stray *Fault
}

func (v *verifier) visit(line fileLine) error {
	v.at = line
	l, err := v.keys.check(line.text)
	switch {
	case line.isTorn && line.file == v.path && v.isUnfinishedEntry(line.text, err == nil):
		v.Incomplete = true
	case err != nil:
		v.noteStray(err.Error())
	case line.isTorn:
		v.noteStray("it has no line end")
	case l.Seq <= v.Last:
		v.noteStray(fmt.Sprintf("the line is entry %d, which belongs earlier", l.Seq))
	default:
		v.accept(l)
	}
	return nil
}

// isUnfinishedEntry reports whether a write of the next entry can have left the text. A power cut can leave zeros.
func (v *verifier) isUnfinishedEntry(text []byte, isGenuine bool) bool {
	text, prefix := bytes.TrimRight(text, "\x00"), entryPrefix(v.Last+1)
	if v.Last < v.head.Last {
		return false
	}
	endsInPrefix := bytes.HasPrefix(prefix, text)
	endsAfterPrefix := bytes.HasPrefix(text, prefix) && (isGenuine || !json.Valid(text))
	return endsInPrefix || endsAfterPrefix
}

func (v *verifier) noteStray(detail string) {
	if v.stray == nil {
		v.stray = new(v.faultHere(0, "added", detail))
	}
}

// accept continues with a genuine entry.
func (v *verifier) accept(l link) {
	v.reportUpTo(l.Seq)
	switch {
	case v.Last > 0 && l.Seq == v.Last+1 && l.Prev != v.mac:
		v.add(v.faultHere(l.Seq, "changed", "this entry and the one before it are from different chains"))
	case l.Seq == v.head.Last && l.MAC != v.head.MAC:
		v.add(v.faultHere(l.Seq, "changed", "the head is from another chain than this entry and those before it"))
	}
	if v.First == 0 {
		v.First = l.Seq
	}
	v.Last, v.mac = l.Seq, l.MAC
}

// reportUpTo reports the stray lines and the missing entries between entry Last and entry seq.
func (v *verifier) reportUpTo(seq int64) {
	want := v.Last + 1
	if v.Last == 0 {
		want = seq // older files than the head asks for may still exist
		if v.head.First > 0 {
			want = min(seq, v.head.First)
		}
	}
	switch {
	case v.stray != nil:
		v.stray.Entry = want
		if seq > want {
			v.stray.Kind = "changed"
		}
		if seq > want+1 {
			v.stray.Detail += fmt.Sprintf("; the entries up to %d are changed or missing too", seq-1)
		}
		v.add(*v.stray)
		v.stray = nil
	case seq > want:
		v.add(v.faultHere(want, "removed", fmt.Sprintf("the gap ends with entry %d", seq-1)))
	}
}

func (v *verifier) faultHere(entry int64, kind, detail string) Fault {
	return Fault{Entry: entry, Kind: kind, Detail: detail, File: v.at.file, Line: v.at.number}
}

func (v *verifier) add(f Fault) {
	v.FaultCount++
	if v.FaultCount <= maxFaults {
		v.Faults = append(v.Faults, f)
	}
}
