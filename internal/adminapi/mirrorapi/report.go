// Package mirrorapi defines the requests that control mirrors, and the [Report] in which brokers describe the state of a mirror. A mirror
// copies topics from another cluster. Package mirrorctl sends these requests, and package mirror serves them.
package mirrorapi

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Report is the state of a mirror, as one broker or all of them see it.
type Report struct {
	metadata.Mirror `json:"mirror"`
	TopicStates     []Topic           `json:"topics"`
	GroupStates     []Group           `json:"groups"`
	Skipped         map[string]string `json:"skipped,omitempty"`  // why topics are not created or updated
	LeftOut         []string          `json:"leftOut,omitempty"`  // the topics of the source that the patterns do not select
	Uncopied        []string          `json:"uncopied,omitempty"` // selected topics of the source whose copies were deleted here
	Holds           []Hold            `json:"holds,omitempty"`
	Problems        []string          `json:"problems,omitempty"`    // in the status, they name no topic and no group
	ACLProblems     []string          `json:"aclProblems,omitempty"` // those of Problems that plans show too
	Notes           []string          `json:"notes,omitempty"`
	// Differences is set in the plans and the results of switches and failbacks.
	Differences []Difference `json:"differences,omitempty"`
	// SourceResponds is set in the plan of a failover, if the source has just responded to a request.
	SourceResponds bool `json:"sourceResponds,omitempty"`
	// Coordinators is the number of partitions of __consumer_offsets, and Coordinated are those that a step has
	// covered.
	Coordinators int     `json:"coordinators,omitempty"`
	Coordinated  []int32 `json:"coordinated,omitempty"`
	// These two say the same of __share_group_state, for a step that lowers groups or plans truncations.
	ShareCoordinators int     `json:"shareCoordinators,omitempty"`
	ShareCoordinated  []int32 `json:"shareCoordinated,omitempty"`
}

// AddACLProblems adds problems which say that permissions differ from those at the source.
func (r *Report) AddACLProblems(texts ...string) {
	for _, text := range texts {
		r.Problems, r.ACLProblems = append(r.Problems, "ACLs: "+text), append(r.ACLProblems, "ACLs: "+text)
	}
}

// Hold says that offsets or positions of the source do not count here yet, because a topic lacks records.
type Hold struct {
	What      string `json:"what"`
	Topic     string `json:"topic"` // empty if the caller may not see it
	Reason    string `json:"reason"`
	IsProblem bool   `json:"problem,omitempty"` // it does not end by itself, or has lasted long
}

// Text returns a sentence that names the way out.
func (h Hold) Text(mirror string) string {
	text := fmt.Sprintf("%s wait for %s: %s", h.What, cmp.Or(h.Topic, "a topic"), h.Reason)
	if h.IsProblem {
		text += fmt.Sprintf("; %s leaves it out", suggest.Command("barnabas mirror create %s --replace --ignore %s --execute", mirror, cmp.Or(h.Topic, "TOPIC")))
	}
	return text
}

// Topic is the state of a topic of a mirror.
type Topic struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	metadata.TopicMirror
	Encrypted      bool        `json:"encrypted,omitempty"`
	Tiered         bool        `json:"tiered,omitempty"`       // only in the response to a step
	HasPositions   bool        `json:"hasPositions,omitempty"` // or is a changelog; it is held back like offsets
	Replicas       int         `json:"replicas"`
	PartitionCount int         `json:"partitionCount"`
	Led            []Partition `json:"partitions"`     // those whose leaders have responded; none once the topic is writable
	Ends           []End       `json:"ends,omitempty"` // only while the topic is writable or draining
}

// Partition is the state of a mirror partition at its leader.
type Partition struct {
	Partition     int32 `json:"partition"`
	Leader        int32 `json:"leader"`
	Start         int64 `json:"start"`
	HighWatermark int64 `json:"highWatermark"`
	End           int64 `json:"end"`
	SourceStart   int64 `json:"sourceStart,omitempty"` // only in a comparison, and in the plan of a truncation
	SourceEnd     int64 `json:"sourceEnd"`             // as last seen by this leader, or -1
	IsStale       bool  `json:"stale,omitempty"`       // the source has not responded for some seconds, and may have more
	LagMs         int64 `json:"lagMs"`
	// CaughtUpMs is a time at which the source had nothing that the log lacks now, and CopiedMs is when the last batch
	// came. They are 0 if this leader does not know them.
	CaughtUpMs int64         `json:"caughtUpMs"`
	CopiedMs   int64         `json:"copiedMs,omitempty"`
	Compared   bool          `json:"compared"` // the log is known to be a prefix of the source's
	Problem    string        `json:"problem,omitempty"`
	Open       []Transaction `json:"openTransactions,omitempty"` // at the end of the copied batches, oldest first
	Truncation Truncation    `json:"cut,omitzero"`
	// OlderAtSource counts the offsets below Start that the source has, as after an undelete there. It is 0 if this cluster has a
	// retention of its own for the topic.
	OlderAtSource int64 `json:"olderAtSource,omitempty"`
}

// Transaction is open in a copied log.
type Transaction struct {
	ProducerID  int64 `json:"producerId"`
	FirstOffset int64 `json:"firstOffset"`
}

// End says where the copied batches of a partition end, and what a failover loses there.
type End struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
	metadata.PartitionLoss
}

// Missing returns the number of offsets that the source is known to have had beyond the end.
func (e End) Missing() int64 { return max(0, e.SourceEnd-e.Offset) }

// Loss returns what a failover would lose of the partition now.
func (p Partition) Loss() metadata.PartitionLoss {
	loss := metadata.PartitionLoss{SourceEnd: p.SourceEnd, CompleteMs: p.CaughtUpMs, Aborted: int32(len(p.Open))}
	if len(p.Open) > 0 {
		loss.FirstAborted = p.Open[0].FirstOffset
	}
	return loss
}

// Truncation says what a partition gives up in order to follow its source again.
type Truncation struct {
	Offset int64 `json:"offset"`          // the new log end offset
	Empty  bool  `json:"empty,omitempty"` // the log also starts there
	Anew   bool  `json:"anew,omitempty"`  // the whole topic is deleted and created again
	// Start is the source's log start offset. The log deletes the records below it when it copies again. It is 0 if the
	// topic keeps its older records.
	Start int64 `json:"start,omitempty"`
	// SourceEpoch is the leader epoch at the source.
	SourceEpoch int32 `json:"sourceEpoch,omitempty"`
	// HasOnlyOlder says that the source may never have had the records below Start, or that this cluster was their source.
	HasOnlyOlder bool `json:"hasOnlyOlder,omitempty"`
	// HasOnlyCopy says that the source may lack records that are given up. The markers of a failover do not count.
	HasOnlyCopy bool   `json:"hasOnlyCopy,omitempty"`
	Rejection   string `json:"rejection,omitempty"` // why the topic cannot follow the source again
}

// Kept returns the offsets that the partition keeps when it follows the source again. The range may be empty.
func (p Partition) Kept() metadata.OffsetRange {
	from, to := max(p.Start, p.Truncation.Start), min(p.End, p.Truncation.Offset)
	if p.Truncation.Anew || p.Truncation.Empty || to <= p.Start {
		return metadata.OffsetRange{From: p.Start, To: p.Start}
	}
	return metadata.OffsetRange{From: min(from, to), To: to}
}

// GivenUp is a range of offsets that a partition gives up.
type GivenUp struct {
	metadata.OffsetRange
	IsOlder  bool // it lies before the kept offsets
	MustSave bool // it may be given up only after it is saved
}

// GivesUp returns what the partition gives up at the start of its log, and at the end.
func (p Partition) GivesUp() (all []GivenUp) {
	kept := p.Kept()
	if p.Start < kept.From {
		older := metadata.OffsetRange{From: p.Start, To: kept.From}
		all = append(all, GivenUp{OffsetRange: older, IsOlder: true, MustSave: p.Truncation.HasOnlyOlder})
	}
	if kept.To < p.End {
		newer := metadata.OffsetRange{From: kept.To, To: p.End}
		all = append(all, GivenUp{OffsetRange: newer, MustSave: p.Truncation.Anew || p.Truncation.HasOnlyCopy})
	}
	return all
}

// Group is the state of a group's copied offsets.
type Group struct {
	Name    string `json:"name"`
	IsShare bool   `json:"share,omitempty"`
	// CopiedMs is when the source had the offsets that the group has here. It is 0 if this coordinator has copied none
	// yet.
	CopiedMs int64 `json:"copiedMs"`
	// InUse says that it has members or offsets of its own here, which are left alone. It is Detached if that concerns
	// a read-only topic.
	InUse    bool `json:"inUse"`
	Detached bool `json:"detached,omitempty"`
	// Topics has those in which the source has offsets, if the group is InUse. Only its coordinator knows them.
	Topics  map[string]bool `json:"-"`
	Problem string          `json:"problem,omitempty"`
	Note    string          `json:"note,omitempty"`
	// Lacks has topics that the group's application seems to need, and that the mirror leaves out.
	Lacks []string `json:"lacks,omitempty"`
	// Unread is set in the plan of a failover: the number of offsets from the group's offsets to the ends of the copied
	// batches.
	Unread int64 `json:"unread,omitempty"`
	// MayBeAhead is set in that plan too: the group's offsets have not waited for the results that a topic has now.
	MayBeAhead bool `json:"mayBeAhead,omitempty"`
	// LacksOffsets is set there too: it has offsets in a topic, but not in all its partitions that have records.
	LacksOffsets bool `json:"lacksOffsets,omitempty"`
}

// HasProblem reports whether the group's offsets or settings do not follow the source although they should.
func (g Group) HasProblem() bool { return g.Detached || g.Problem != "" }

// Remark says what an operator should know of the group, or returns "".
func (g Group) Remark() string {
	switch {
	case g.Problem != "":
		return g.Problem
	case g.Detached:
		return "it is in use here: it follows again when its members are gone, or if it has committed here, after `barnabas group delete`"
	case g.InUse:
		return "it is in use here"
	case g.MayBeAhead:
		return "a topic is new, was truncated or ignored, or has got a hole since these offsets were read, " +
			"and may lack their results"
	case g.LacksOffsets:
		return "it has no offset in a partition with records, and starts there by its auto.offset.reset"
	case g.CopiedMs == 0:
		return "its offsets have not been copied since its coordinator began"
	}
	return g.Note
}

// Lag returns the number of offsets that the source was last seen to have, and that cannot be read here.
func (t Topic) Lag() (lag int64) {
	for _, p := range t.Led {
		lag += max(0, p.SourceEnd-p.HighWatermark)
	}
	return lag
}

// LagTime returns the time since all partitions were known to have all records of the source. It grows while the source
// does not respond.
func (t Topic) LagTime() (lag time.Duration) {
	for _, p := range t.Led {
		lag = max(lag, time.Duration(p.LagMs)*time.Millisecond)
	}
	return lag.Round(100 * time.Millisecond)
}

// IsLagExact reports whether the source has recently sent the end offsets of all partitions. If not, [Topic.Lag] is only the
// least.
func (t Topic) IsLagExact() bool {
	return t.IsComplete() && !slices.ContainsFunc(t.Led, func(p Partition) bool { return p.SourceEnd < 0 || p.IsStale })
}

// IsComplete reports whether exactly one leader has responded for each partition.
func (t Topic) IsComplete() bool { return t.firstWithoutLeader() < 0 }

func (t Topic) firstWithoutLeader() int {
	for i, p := range t.Led {
		if int(p.Partition) != i {
			return min(i, int(p.Partition)) // the latter has two
		}
	}
	if len(t.Led) < t.PartitionCount {
		return len(t.Led)
	}
	return -1
}

// Problem says what is wrong with the topic, or returns "".
func (t Topic) Problem() string {
	if t.State == metadata.MirrorWritable {
		return t.Reason
	}
	problem := cmp.Or(t.Reason, t.PartitionProblem(), t.StaleKeys, t.OlderProblem())
	if problem == "" && t.State == metadata.MirrorSwitching {
		return "a promotion or a failover has not ended"
	}
	return problem
}

// OlderAtSource returns the sum of [Partition.OlderAtSource].
func (t Topic) OlderAtSource() (count int64) {
	for _, p := range t.Led {
		count += p.OlderAtSource
	}
	return count
}

// OlderProblem says how to get the older records that only the source has, or returns "".
func (t Topic) OlderProblem() string {
	if t.OlderAtSource() == 0 {
		return ""
	}
	return fmt.Sprintf("the source has %d older offsets that were deleted here: %s copies the topic anew",
		t.OlderAtSource(), suggest.Command("barnabas mirror undo %s %s", t.Mirror, t.Name))
}

// PartitionProblem says what is wrong with a partition of the topic, or returns "".
func (t Topic) PartitionProblem() string {
	if n := t.firstWithoutLeader(); n >= 0 {
		return fmt.Sprintf("partition %d has no leader that responds", n)
	}
	for _, p := range t.Led {
		if p.Problem != "" {
			return fmt.Sprintf("in partition %d, %s", p.Partition, p.Problem)
		}
	}
	return ""
}

// CopiedEnds returns the ends of the partitions: those that a switch has noted, or else those that it would note now.
func (t Topic) CopiedEnds() []End {
	if t.IsOpened() {
		return t.Ends
	}
	var ends []End
	for _, p := range t.Led {
		ends = append(ends, End{Partition: p.Partition, Offset: p.End, PartitionLoss: p.Loss()})
	}
	return ends
}

// In returns the topics that are in one of the states.
func (r Report) In(states ...metadata.MirrorState) []Topic {
	return slices.DeleteFunc(slices.Clone(r.TopicStates), func(t Topic) bool { return !slices.Contains(states, t.State) })
}

// ReadOnly returns the topics that take no writes.
func (r Report) ReadOnly() []Topic {
	return r.In(metadata.Mirroring, metadata.MirrorFailed, metadata.MirrorSwitching, metadata.MirrorDraining)
}

// Opened returns the topics for which [metadata.TopicMirror.IsOpened] holds.
func (r Report) Opened() []Topic { return r.In(metadata.MirrorWritable, metadata.MirrorDraining) }

// Summary has the sums of a [Report].
type Summary struct {
	Name       string `json:"name"`
	From       string `json:"from"`
	Paused     bool   `json:"paused"`
	ReadOnly   int    `json:"readOnlyTopics"`
	Writable   int    `json:"writableTopics"`
	Partitions int    `json:"partitions"`
	Groups     int    `json:"groups"`
	Lag        int64  `json:"lagRecords"`
	IsLagExact bool   `json:"lagIsExact"`
	LagMs      int64  `json:"lagMs"`
	Problems   int    `json:"problems"`
}

// LagTime returns LagMs as a duration.
func (s Summary) LagTime() time.Duration { return time.Duration(s.LagMs) * time.Millisecond }

// Summary adds up a report of all brokers.
func (r Report) Summary() Summary {
	s := Summary{Name: r.Name, From: r.From, Paused: r.Paused, Groups: len(r.GroupStates), IsLagExact: true}
	s.Problems = r.CountOtherProblems()
	for _, t := range r.TopicStates {
		s.Partitions += t.PartitionCount
		if t.Problem() != "" {
			s.Problems++
		}
		if t.State == metadata.MirrorWritable {
			s.Writable++
			continue
		}
		s.ReadOnly++
		s.Lag += t.Lag()
		s.LagMs = max(s.LagMs, t.LagTime().Milliseconds())
		s.IsLagExact = s.IsLagExact && t.IsLagExact()
	}
	return s
}

// CountOtherProblems counts the problems that are not those of one topic.
func (r Report) CountOtherProblems() int {
	count := len(r.Problems) + len(r.Uncopied)
	for _, h := range r.Holds {
		if h.IsProblem {
			count++
		}
	}
	for _, g := range r.GroupStates {
		if g.HasProblem() {
			count++
		}
	}
	return count
}

// Merge makes one report for each mirror from those of several brokers.
func Merge(reports []Report) (merged []Report) {
	byName := map[string][]Report{}
	for _, r := range reports {
		byName[r.Name] = append(byName[r.Name], r)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		merged = append(merged, mergeOne(byName[name]))
	}
	return merged
}

func mergeOne(reports []Report) Report {
	all := Report{Mirror: reports[0].Mirror, Skipped: map[string]string{}}
	topics, groups, holds := map[string]Topic{}, map[string]Group{}, map[string]Hold{}
	for _, r := range reports {
		if r.LastCommand.Version > all.LastCommand.Version {
			all.Mirror = r.Mirror // the other brokers are behind
		}
		all.Differences = append(all.Differences, r.Differences...)
		for _, t := range r.TopicStates {
			known := topics[t.Name]
			if known.Version > t.Version {
				continue // this broker is behind
			}
			if known.Version == t.Version {
				t.Led = append(known.Led, t.Led...)
				t.PartitionCount = max(known.PartitionCount, t.PartitionCount)
			}
			slices.SortFunc(t.Led, func(a, b Partition) int { return cmp.Compare(a.Partition, b.Partition) })
			topics[t.Name] = t
		}
		for _, g := range r.GroupStates {
			if g.CopiedMs >= groups[g.Name].CopiedMs {
				groups[g.Name] = g
			}
		}
		for _, h := range r.Holds {
			if !holds[h.What].IsProblem {
				holds[h.What] = h
			}
		}
		maps.Copy(all.Skipped, r.Skipped)
		all.LeftOut = union(all.LeftOut, r.LeftOut)
		all.Uncopied = union(all.Uncopied, r.Uncopied)
		all.Problems = union(all.Problems, r.Problems)
		all.ACLProblems = union(all.ACLProblems, r.ACLProblems)
		all.Notes = union(all.Notes, r.Notes)
		all.Coordinators = max(all.Coordinators, r.Coordinators)
		all.Coordinated = union(all.Coordinated, r.Coordinated)
		all.ShareCoordinators = max(all.ShareCoordinators, r.ShareCoordinators)
		all.ShareCoordinated = union(all.ShareCoordinated, r.ShareCoordinated)
	}
	all.Differences = inOrder(all.Differences)
	all.TopicStates = slices.SortedFunc(maps.Values(topics), func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
	all.GroupStates = slices.SortedFunc(maps.Values(groups), func(a, b Group) int { return strings.Compare(a.Name, b.Name) })
	all.Holds = slices.SortedFunc(maps.Values(holds), func(a, b Hold) int { return strings.Compare(a.What, b.What) })
	return all
}

func union[T cmp.Ordered](a, b []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(append(a, b...))))
}
