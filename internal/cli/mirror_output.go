package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

// The output of each mirror command begins with the totals and the warnings. The rows come last, because there can be thousands of them,
// and they would hide the warnings.

// namesInLine is the number of names after which a line only counts the others. The JSON has all.
const namesInLine = 20

func abbreviateNames(names []string) string {
	if len(names) <= namesInLine {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s, and %d more", strings.Join(names[:namesInLine], ", "), len(names)-namesInLine)
}

// showMirrorResult prints a plan or a result, also that of a command that has failed halfway, and returns the failure.
// obstacle is the reason why --execute would reject the plan, or nil.
func (e *env) showMirrorResult(r mirrorapi.Report, write func(io.Writer, mirrorapi.Report), executed bool, done string, obstacle, failure error) error {
	if failure != nil && len(r.TopicStates)+len(r.Notes)+len(r.Differences) == 0 {
		return failure
	}
	switch {
	case executed:
	case failure != nil:
		defer fmt.Fprintln(e.Stderr, "nothing was changed")
	case obstacle != nil:
		defer printLine(e.Stderr, "nothing was changed, and --execute would be rejected: %v", obstacle)
	default:
		defer fmt.Fprintln(e.Stderr, PreviewNote)
	}
	showErr := e.show(r, func(w io.Writer) {
		if len(r.TopicStates) > 0 {
			write(w, r)
		}
		writeDifferences(w, r)
		writeSkipped(w, r)
		printEach(w, "problem with ", r.ACLProblems)
		printEach(w, "", r.Notes)
		if executed && failure == nil {
			fmt.Fprintln(w, done)
		}
	})
	return cmp.Or(failure, showErr)
}

func writeSkipped(w io.Writer, r mirrorapi.Report) {
	for _, name := range slices.Sorted(maps.Keys(r.Skipped)) {
		printLine(w, "cannot copy %s: %s", name, r.Skipped[name])
	}
}

// mirrorActivity returns a sentence that says whether the mirror is copying all its topics. In the report of a plan, a new topic has no
// state yet. So the function counts the topics whose state means that they are not copied.
func mirrorActivity(r mirrorapi.Report) string {
	idle := len(r.In(metadata.MirrorFailed, metadata.MirrorSwitching, metadata.MirrorDraining, metadata.MirrorWritable))
	if idle == 0 {
		return "the mirror " + r.Name + " is copying"
	}
	return fmt.Sprintf("the mirror does not copy %d of %s: see %s",
		idle, ops.FormatCount(len(r.TopicStates), "topic"), suggest.Command("barnabas mirror undo %s", r.Name))
}

// writeLeftOut names the topics that stay at the source, and warns of those that a copied group seems to need.
func writeLeftOut(w io.Writer, r mirrorapi.Report) {
	if len(r.Dropped) > 0 {
		printLine(w, "warning: these topics were deleted to be copied anew, and the mirror has not created them again: %s",
			abbreviateNames(r.Dropped))
	}
	if len(r.LeftOut) > 0 {
		printLine(w, "left out, %s of the source: %s", ops.FormatCount(len(r.LeftOut), "topic"), abbreviateNames(r.LeftOut))
	}
	for _, g := range r.GroupStates {
		if len(g.Lacks) > 0 {
			printLine(w, "warning: the application of the group %s would go on here without %s", g.Name, strings.Join(g.Lacks, ", "))
		}
	}
}

func writeMirrorCreation(w io.Writer, r mirrorapi.Report) {
	t := newTable("TOPIC", ">PARTITIONS", ">REPLICAS", "")
	partitions := 0
	for _, topic := range r.TopicStates {
		if r.Skipped[topic.Name] != "" {
			continue
		}
		remark := topic.Reason
		if topic.State != "" && topic.State != metadata.Mirroring {
			remark = "it is " + string(topic.State) + ", and is not copied"
		} else if remark == "" && topic.HasPositions {
			remark = "it has positions or state, and waits for the other topics"
		}
		partitions += topic.PartitionCount
		t.addRow(topic.Name, formatNumber(topic.PartitionCount), formatNumber(topic.Replicas), remark)
	}
	printLine(w, "the source is the cluster %s, with %s, %s and %s to copy", r.SourceCluster, ops.FormatCount(len(t.rows), "topic"),
		ops.FormatCount(partitions, "partition"), ops.FormatCount(len(r.GroupStates), "group"))
	writeLeftOut(w, r)
	byNote := map[string][]string{}
	for _, g := range r.GroupStates {
		byNote[g.Note] = append(byNote[g.Note], g.Name)
	}
	delete(byNote, "")
	for _, note := range slices.Sorted(maps.Keys(byNote)) {
		printLine(w, "%s %s: %s", ops.Plural(len(byNote[note]), "group"), abbreviateNames(byNote[note]), note)
	}
	t.writeTo(w)
}

// formatLagRecords marks a lag that is only a lower bound, because the source has not responded lately.
func formatLagRecords(lag int64, isExact bool) string {
	return formatNumber(lag) + textIf(!isExact, "+")
}

func writeMirrorList(w io.Writer, all []mirrorapi.Summary) {
	t := newTable("MIRROR", "FROM", ">READ-ONLY", ">WRITABLE", ">GROUPS", ">LAG", ">RECORDS", ">PROBLEMS", "")
	for _, s := range all {
		lag, records := "-", "-"
		if s.ReadOnly > 0 {
			lag, records = s.LagTime().String(), formatLagRecords(s.Lag, s.IsLagExact)
		}
		t.addRow(s.Name, s.From, formatNumber(s.ReadOnly), formatNumber(s.Writable), formatNumber(s.Groups), lag, records,
			formatNumber(s.Problems), textIf(s.Paused, "paused"))
	}
	t.writeOr(w, "there are no mirrors")
}

func writeMirrors(w io.Writer, all []mirrorapi.Report) {
	if len(all) == 0 {
		fmt.Fprintln(w, "there are no mirrors")
	}
	for _, r := range all {
		writeMirrorHead(w, r)
		t := newTable("TOPIC", "STATE", ">PARTITIONS", ">LAG", ">RECORDS", "REMARK")
		for _, topic := range r.TopicStates {
			lag, records := "-", "-"
			if len(topic.Led) > 0 {
				lag, records = topic.LagTime().String(), formatLagRecords(topic.Lag(), topic.IsLagExact())
			}
			problem := topic.Problem()
			t.addRow(topic.Name, string(topic.State), formatNumber(topic.PartitionCount), lag, records, cmp.Or(problem, topic.StaleKeys, topic.Hole))
		}
		t.writeTo(w)
		writeMirrorGroups(w, r)
	}
}

func writeMirrorHead(w io.Writer, r mirrorapi.Report) {
	printLine(w, "mirror %s: %s from %s%s%s%s%s", r.Name, strings.Join(r.Topics, " "), r.From,
		textIf(r.BytesPerSecond > 0, ", at most "+formatSize(r.BytesPerSecond)+"/s on each broker"),
		textIf(r.ACLs, ", with ACLs"), textIf(r.Paused, ", paused"), textIf(r.Closed, ", closed for new topics"))
	s, lag := r.Summary(), ""
	if s.ReadOnly > 0 {
		lag = fmt.Sprintf("; lag %v and %s records", s.LagTime(), formatLagRecords(s.Lag, s.IsLagExact))
	}
	printLine(w, "%s read-only and %d writable, %s, %s%s; %s", ops.FormatCount(s.ReadOnly, "topic"), s.Writable,
		ops.FormatCount(s.Partitions, "partition"), ops.FormatCount(s.Groups, "group"), lag, ops.FormatCount(s.Problems, "problem"))
	printEach(w, "", r.Problems)
	for _, h := range r.Holds {
		printLine(w, "%s", h.Text(r.Name))
	}
	if len(r.Ignored) > 0 {
		printLine(w, "the offsets of groups do not wait for %s", strings.Join(r.Ignored, " "))
	}
	if failedOver := slices.DeleteFunc(r.In(metadata.MirrorWritable), lacksLoss); len(failedOver) > 0 {
		printLine(w, "failed over at %s: %s; %s shows each partition",
			formatTimestamp(failedOver[0].SwitchedMs), describeLoss(failedOver), suggest.Command("barnabas mirror failover %s", r.Name))
	}
	writeSkipped(w, r)
	for _, deleted := range r.Deleted {
		printLine(w, "%s was deleted here, and is not copied", deleted.Name)
	}
	if len(r.Uncopied) > 0 {
		printLine(w, "a failover would lack %s: run %s with the mirror's topics, or with --exclude",
			abbreviateNames(r.Uncopied), suggest.Command("barnabas mirror create %s --replace", r.Name))
	}
	writeLeftOut(w, r)
}

func formatKnownTime(ms int64) string {
	if ms == 0 {
		return "unknown"
	}
	return formatTimestamp(ms)
}

func writeMirrorGroups(w io.Writer, r mirrorapi.Report) {
	t := newTable("GROUP", "OFFSETS OF", "")
	for _, g := range r.GroupStates {
		t.addRow(g.Name, formatKnownTime(g.CopiedMs), groupRemark(g))
	}
	t.writeOr(w)
}

func groupRemark(g mirrorapi.Group) string {
	remark := g.Remark()
	if g.IsShare {
		return strings.TrimSuffix("a share group; "+remark, "; ")
	}
	return remark
}

// writeFences lists the write permissions that the mirror has revoked, with one line for each principal, host and remedy.
func writeFences(w io.Writer, r mirrorapi.Report) {
	type line struct{ principal, remedy string }
	nowMs := time.Now().UnixMilli()
	topics, latestMs := map[line][]string{}, map[line]int64{}
	for _, t := range r.TopicStates {
		for _, f := range t.Fence {
			l := line{f.Principal + " at the host " + f.Host, fenceRemedy(f, cmp.Or(t.SwitchedMs, nowMs))}
			if f.Host == acl.Wildcard {
				l.principal = f.Principal + " at all hosts"
			}
			topics[l] = append(topics[l], t.Name)
			latestMs[l] = max(latestMs[l], f.AtMs)
		}
	}
	inOrder := func(a, b line) int {
		return cmp.Or(cmp.Compare(a.principal, b.principal), cmp.Compare(a.remedy, b.remedy))
	}
	for _, l := range slices.SortedFunc(maps.Keys(topics), inOrder) {
		printLine(w, "warning: as the source did, the mirror has revoked the write permission from %s, last at %s, on %s: %s",
			l.principal, formatTimestamp(latestMs[l]), abbreviateNames(slices.Compact(topics[l])), l.remedy)
	}
}

func fenceRemedy(f metadata.FenceEntry, switchedMs int64) string {
	flag := suggest.Command("--restore-writes %s", f.Principal).Bare() + " gives it back"
	switch {
	case f.IsDeny && f.Operation == acl.All:
		return "that is a DENY of all operations, which only `barnabas acl delete` removes"
	case !f.IsRestorable(switchedMs):
		return "that was more than a day before the switch, so only `barnabas acl` gives it back"
	case f.Operation == acl.All:
		return flag + ", but not the other operations of its ALLOW of all"
	}
	return flag
}

func writePromotion(w io.Writer, r mirrorapi.Report) {
	t := newTable("TOPIC", ">PARTITIONS", ">LAG", "COMPARISON")
	counts := map[string]int{}
	for _, topic := range r.TopicStates {
		comparison := comparisonOf(topic)
		counts[comparison]++
		t.addRow(topic.Name, formatNumber(topic.PartitionCount), formatNumber(topic.Lag()), comparison)
	}
	printLine(w, "%s: %d the same as at the source, %d writable already, %d not ready", ops.FormatCount(len(r.TopicStates), "topic"),
		counts[comparedEqual], counts[alreadyWritable], len(r.TopicStates)-counts[comparedEqual]-counts[alreadyWritable])
	for _, topic := range r.In(metadata.MirrorWritable) {
		if topic.Reason != "" {
			printLine(w, "warning: %s: %s", topic.Name, topic.Reason)
		}
	}
	writeFences(w, r)
	writeLeftOut(w, r)
	t.writeTo(w)
	writeMirrorGroups(w, r)
}

const comparedEqual, alreadyWritable = "equal", "it is writable already"

// comparisonOf describes the result of comparing a topic with the source. It returns "equal" only for a topic in the state Mirroring,
// because a topic in another state was not compared just now.
func comparisonOf(t mirrorapi.Topic) string {
	if t.State == metadata.MirrorWritable {
		return alreadyWritable
	}
	if problem := t.PartitionProblem(); problem != "" {
		return problem
	}
	if t.State != metadata.Mirroring {
		return "its promotion was interrupted, and the command will compare it again"
	}
	return comparedEqual
}

// lacksLoss reports whether a topic has become writable without a failover: by a promotion, or because its failback was given up.
func lacksLoss(t mirrorapi.Topic) bool { return t.IsOpened() && (t.Planned || t.SwitchedMs == 0) }

// describeLoss adds up what a failover loses.
func describeLoss(topics []mirrorapi.Topic) string {
	var missing int64
	var aborted int
	var times []int64
	for _, t := range topics {
		for _, end := range t.CopiedEnds() {
			missing += end.Missing()
			aborted += int(end.Aborted)
			times = append(times, end.CompleteMs)
		}
	}
	since := "it is unknown since when records may be missing"
	if len(times) > 0 && slices.Min(times) > 0 {
		since = "records after " + formatTimestamp(slices.Min(times)) + " may be missing"
	}
	return fmt.Sprintf("%s, %d are confirmed missing; %s aborted", since, missing, ops.FormatCount(aborted, "transaction"))
}

func writeFailover(w io.Writer, r mirrorapi.Report) {
	topics := slices.DeleteFunc(slices.Clone(r.TopicStates), lacksLoss)
	printLine(w, "%s: %s", ops.FormatCount(len(topics), "topic"), describeLoss(topics))
	writeFailoverWarnings(w, r)
	t := newTable("TOPIC", ">PARTITION", ">END", ">KNOWN MISSING", "COMPLETE UNTIL", "ABORTED TRANSACTIONS")
	for _, topic := range topics {
		if topic.State == metadata.MirrorFailed {
			printLine(w, "%s has failed: %s", topic.Name, topic.Reason)
		}
		if problem := topic.PartitionProblem(); topic.State != metadata.MirrorWritable && problem != "" {
			printLine(w, "%s has to wait: %s", topic.Name, problem)
		}
		for _, end := range topic.CopiedEnds() {
			missing, aborted := "-", ""
			if end.SourceEnd >= 0 {
				missing = formatNumber(end.Missing())
			}
			if end.Aborted > 0 {
				aborted = fmt.Sprintf("%d, from offset %d", end.Aborted, end.FirstAborted)
			}
			t.addRow(topic.Name, formatNumber(end.Partition), formatNumber(end.Offset), missing, formatKnownTime(end.CompleteMs), aborted)
		}
	}
	t.writeTo(w)
	groups := newTable("GROUP", "OFFSETS OF", ">REPEATS AT MOST", "")
	for _, g := range r.GroupStates {
		groups.addRow(g.Name, formatKnownTime(g.CopiedMs), formatNumber(g.Unread), groupRemark(g))
	}
	groups.writeOr(w)
}

func writeFailoverWarnings(w io.Writer, r mirrorapi.Report) {
	if r.SourceResponds {
		var copiedMs int64
		for _, t := range r.TopicStates {
			for _, p := range t.Led {
				copiedMs = max(copiedMs, p.CopiedMs)
			}
		}
		last := ""
		if copiedMs > 0 {
			last = fmt.Sprintf(", and its last record came %v ago", max(0, time.Since(time.UnixMilli(copiedMs))).Round(time.Second))
		}
		advice := "`barnabas mirror undo` ends a rehearsal"
		if len(r.Opened()) == 0 {
			advice = "`barnabas mirror promote` instead of this command would wait for all records, and " + advice
		}
		printLine(w, "warning: the source still responds%s: %s", last, advice)
	}
	var unread int64
	var notCopied []string
	for _, g := range r.GroupStates {
		unread += g.Unread
		isUnsure := g.CopiedMs == 0 || g.MayBeAhead || g.LacksOffsets
		if isUnsure || g.InUse || g.HasProblem() {
			notCopied = append(notCopied, g.Name)
		}
	}
	if unread > 0 {
		printLine(w, "warning: groups repeat the work that they did after their offsets were read, at most %d records; "+
			"exactly-once applications then count these twice", unread)
	}
	if len(notCopied) > 0 {
		printLine(w, "warning: check the offsets of these groups before they start, because they may not be the source's: %s",
			abbreviateNames(notCopied))
	}
	if positions := connectorPositions(r); len(positions) > 0 {
		printLine(w, "warning: source connectors resume at earlier positions, which are in %s; a connector whose source cannot go back, "+
			"such as Debezium for PostgreSQL, then skips changes or fails: see docs/guides/second-site.md#restart-debezium-after-a-failover",
			abbreviateNames(positions))
	}
	var stale, shorter []string
	for _, t := range r.TopicStates {
		if t.StaleKeys != "" {
			stale = append(stale, t.Name)
		}
		if t.OlderAtSource() > 0 {
			shorter = append(shorter, t.Name)
		}
	}
	if len(shorter) > 0 {
		printLine(w, "warning: these topics lack older records that the source has: %s", abbreviateNames(shorter))
	}
	if len(stale) > 0 {
		printLine(w, "warning: these compacted topics may have keys that the source has deleted: %s", abbreviateNames(stale))
	}
	if len(r.Ignored) > 0 {
		printLine(w, "warning: the offsets have not waited for %s, so a job that writes there may skip work", strings.Join(r.Ignored, " "))
	}
	writeFences(w, r)
	writeLeftOut(w, r)
}

// connectorPositions returns the topics of a failover in which source connectors may keep their positions.
func connectorPositions(r mirrorapi.Report) (names []string) {
	for _, t := range r.TopicStates {
		// HasPositions also marks the changelogs of Kafka Streams, whose input can be read again.
		isChangelog := strings.HasSuffix(t.Name, "-changelog") && !mirrorapi.Matches(r.Positions, t.Name)
		isPromoted := t.Planned && t.State == metadata.MirrorWritable
		if t.HasPositions && !isChangelog && !isPromoted {
			names = append(names, t.Name)
		}
	}
	return names
}
