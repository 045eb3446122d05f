package cli

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// showMirrorResult prints a plan or a result, also that of a command that has failed halfway, and returns the failure.
func (e *env) showMirrorResult(r mirrorapi.Report, write func(io.Writer, mirrorapi.Report), executed bool, done string, failure error) error {
	if failure != nil && len(r.TopicStates)+len(r.Notes) == 0 {
		return failure
	}
	if !executed {
		defer fmt.Fprintln(e.Stderr, "nothing was changed: add --execute to apply")
	}
	showErr := e.show(r, func(w io.Writer) error {
		b := bufio.NewWriter(w)
		write(b, r)
		writeMirrorNotes(b, r, r.Notes)
		if executed && failure == nil {
			fmt.Fprintln(b, done)
		}
		return b.Flush()
	})
	return cmp.Or(failure, showErr)
}

func writeMirrorNotes(w io.Writer, r mirrorapi.Report, notes []string) {
	for _, name := range slices.Sorted(maps.Keys(r.Skipped)) {
		fmt.Fprintln(w, session.EscapeControls("cannot copy "+name+": "+r.Skipped[name]))
	}
	for _, note := range notes {
		fmt.Fprintln(w, session.EscapeControls(note))
	}
}

func writeMirrorCreation(w io.Writer, r mirrorapi.Report) {
	t := newTable("TOPIC", ">PARTITIONS", "")
	for _, topic := range r.TopicStates {
		if r.Skipped[topic.Name] == "" {
			t.addRow(topic.Name, formatNumber(topic.PartitionCount), topic.Reason)
		}
	}
	t.writeTo(w)
	fmt.Fprintf(w, "the source is the cluster %s, with %s to copy\n", session.EscapeControls(r.SourceCluster), ops.FormatCount(len(r.GroupStates), "group"))
}

func writeMirrors(w io.Writer, all []mirrorapi.Report) error {
	b := bufio.NewWriter(w)
	if len(all) == 0 {
		fmt.Fprintln(b, "there are no mirrors")
	}
	for _, r := range all {
		head := fmt.Sprintf("mirror %s: %s from %s", r.Name, strings.Join(r.Topics, " "), r.From)
		if r.BytesPerSecond > 0 {
			head += ", at most " + formatSize(r.BytesPerSecond) + "/s on each broker"
		}
		if r.ACLs {
			head += ", with ACLs"
		}
		if r.Paused {
			head += ", paused"
		}
		fmt.Fprintln(b, session.EscapeControls(head))
		t := newTable("TOPIC", "STATE", ">PARTITIONS", ">LAG", ">BEHIND", "PROBLEM")
		for _, topic := range r.TopicStates {
			lag, behind := "-", "-"
			if topic.HasLag() {
				lag, behind = formatNumber(topic.Lag()), topic.LagTime().String()
			}
			t.addRow(topic.Name, string(topic.State), formatNumber(topic.PartitionCount), lag, behind, topic.Problem())
		}
		t.writeTo(b)
		writeMirrorGroups(b, r)
		for _, name := range r.Deleted {
			r.Problems = append(r.Problems, name+" was deleted here, and is not copied")
		}
		writeMirrorNotes(b, r, r.Problems)
	}
	return b.Flush()
}

func writeMirrorGroups(w io.Writer, r mirrorapi.Report) {
	t := newTable("GROUP", "OFFSETS OF", ">READ BEYOND THE COPY", "")
	for _, g := range r.GroupStates {
		note := ""
		if g.InUse {
			note = "not copied: it has members or offsets of its own here"
		}
		t.addRow(g.Name, formatTimestamp(g.CopiedMs), formatNumber(g.Ahead), note)
	}
	if len(r.GroupStates) > 0 {
		t.writeTo(w)
	}
}

func writePromotion(w io.Writer, r mirrorapi.Report) {
	t := newTable("TOPIC", ">PARTITIONS", ">LAG", "COMPARISON")
	for _, topic := range r.TopicStates {
		t.addRow(topic.Name, formatNumber(topic.PartitionCount), formatNumber(topic.Lag()), cmp.Or(topic.Problem(), "equal"))
	}
	t.writeTo(w)
	writeMirrorGroups(w, r)
}

func writeFailover(w io.Writer, r mirrorapi.Report) {
	t := newTable("TOPIC", ">PARTITION", ">END", ">KNOWN MISSING", "MAY LACK", "TRANSACTIONS TO ABORT")
	for _, topic := range r.TopicStates {
		for _, p := range topic.Led {
			missing, since := "-", "unknown"
			if p.SourceEnd >= 0 {
				missing = formatNumber(max(0, p.SourceEnd-p.End))
			}
			if p.CurrentMs > 0 {
				since = "records after " + formatTimestamp(p.CurrentMs)
			}
			var open []string
			for _, o := range p.Open {
				open = append(open, fmt.Sprintf("producer %d from offset %d", o.ProducerID, o.FirstOffset))
			}
			t.addRow(topic.Name, formatNumber(p.Partition), formatNumber(p.End), missing, since, strings.Join(open, ", "))
		}
		if topic.Reason != "" {
			fmt.Fprintln(w, session.EscapeControls(topic.Name+" had failed: "+topic.Reason))
		}
	}
	t.writeTo(w)
	writeMirrorGroups(w, r)
}

func writeRecopy(w io.Writer, r mirrorapi.Report) {
	t := newTable("TOPIC", ">PARTITION", "GIVES UP", "THEN")
	for _, topic := range r.TopicStates {
		for _, p := range topic.Led {
			lost, then := "nothing", "goes on at offset "+formatNumber(p.Cut.Offset)
			if p.GivesUpFrom() < p.End {
				lost = fmt.Sprintf("offsets %d to %d", p.GivesUpFrom(), p.End-1)
			}
			if topic.Anew {
				then = "is deleted with its committed offsets, and copied anew"
			}
			t.addRow(topic.Name, formatNumber(p.Partition), lost, then)
		}
	}
	t.writeTo(w)
}
