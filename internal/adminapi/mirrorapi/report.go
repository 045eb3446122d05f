// Package mirrorapi has the requests that control mirrors, and what brokers report of them.
package mirrorapi

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Report is the state of a mirror, as one broker or all of them see it.
type Report struct {
	metadata.Mirror `json:"mirror"`
	TopicStates     []Topic           `json:"topics"`
	GroupStates     []Group           `json:"groups"`
	Skipped         map[string]string `json:"skipped,omitempty"` // why topics are not created or updated
	Problems        []string          `json:"problems,omitempty"`
	Notes           []string          `json:"notes,omitempty"`
	// Coordinators is the number of partitions of __consumer_offsets, and Coordinated are those that a step has covered.
	Coordinators int     `json:"coordinators,omitempty"`
	Coordinated  []int32 `json:"coordinated,omitempty"`
}

// Topic is the state of a topic of a mirror.
type Topic struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	metadata.TopicMirror
	Encrypted      bool        `json:"encrypted,omitempty"`
	PartitionCount int         `json:"partitionCount"`
	Led            []Partition `json:"partitions"` // those whose leaders have answered; none once the topic is writable
}

// Partition is the state of a mirror partition at its leader.
type Partition struct {
	Partition     int32         `json:"partition"`
	Leader        int32         `json:"leader"`
	Start         int64         `json:"start"`
	HighWatermark int64         `json:"highWatermark"`
	End           int64         `json:"end"`
	SourceEnd     int64         `json:"sourceEnd"` // as last seen by this leader, or -1
	LagMs         int64         `json:"lagMs"`
	CurrentMs     int64         `json:"currentMs"` // the log has all that the source had at this time; 0 if this leader does not know one
	Compared      bool          `json:"compared"`  // the log is known to be a prefix of the source's
	Problem       string        `json:"problem,omitempty"`
	Open          []Transaction `json:"openTransactions,omitempty"`
	Cut           Cut           `json:"cut,omitzero"`
}

// Transaction is open in a copied log.
type Transaction struct {
	ProducerID  int64 `json:"producerId"`
	FirstOffset int64 `json:"firstOffset"`
}

// Cut says what a partition gives up in order to follow its source again.
type Cut struct {
	Offset int64 `json:"offset"`          // the new log end offset
	Empty  bool  `json:"empty,omitempty"` // the log also starts there
	Anew   bool  `json:"anew,omitempty"`  // the whole topic is deleted and created again
}

// GivesUpFrom returns the first offset that the cut removes. All up to End follow.
func (p Partition) GivesUpFrom() int64 {
	if p.Cut.Anew || p.Cut.Empty {
		return p.Start
	}
	return p.Cut.Offset
}

// Group is the state of a group's copied offsets.
type Group struct {
	Name     string `json:"name"`
	CopiedMs int64  `json:"copiedMs"`
	Ahead    int64  `json:"ahead"` // offsets that it had read at the source and that were not here yet
	InUse    bool   `json:"inUse"` // it has members or offsets of its own here, which are left alone
}

// Lag returns the number of offsets that the source was last seen to have, and that cannot be read here.
func (t Topic) Lag() (lag int64) {
	for _, p := range t.Led {
		lag += max(0, p.SourceEnd-p.HighWatermark)
	}
	return lag
}

// LagTime returns the time since all partitions were known to have all records of the source.
func (t Topic) LagTime() (lag time.Duration) {
	for _, p := range t.Led {
		lag = max(lag, time.Duration(p.LagMs)*time.Millisecond)
	}
	return lag.Round(100 * time.Millisecond)
}

// HasLag reports whether the lag of all partitions is known.
func (t Topic) HasLag() bool {
	return t.IsComplete() && !slices.ContainsFunc(t.Led, func(p Partition) bool { return p.SourceEnd < 0 })
}

// IsComplete reports whether exactly one leader has answered for each partition.
func (t Topic) IsComplete() bool {
	for i, p := range t.Led {
		if int(p.Partition) != i {
			return false
		}
	}
	return len(t.Led) == t.PartitionCount
}

// Problem says what is wrong with the topic, or returns "".
func (t Topic) Problem() string { return cmp.Or(t.Reason, t.PartitionProblem()) }

// PartitionProblem says what is wrong with a partition of the topic, or returns "".
func (t Topic) PartitionProblem() string {
	if t.State != metadata.MirrorStopped && !t.IsComplete() {
		return "a partition has no leader that answers"
	}
	for _, p := range t.Led {
		if p.Problem != "" {
			return fmt.Sprintf("in partition %d, %s", p.Partition, p.Problem)
		}
	}
	return ""
}

// In returns the topics that are in one of the states.
func (r Report) In(states ...metadata.MirrorState) []Topic {
	return slices.DeleteFunc(slices.Clone(r.TopicStates), func(t Topic) bool { return !slices.Contains(states, t.State) })
}

// FirstProblem returns the first problem of a partition, or nil.
func (r Report) FirstProblem() error {
	for _, t := range r.TopicStates {
		if problem := t.PartitionProblem(); problem != "" {
			return fmt.Errorf("%s: %s", t.Name, problem)
		}
	}
	return nil
}

// Matches reports whether a name matches one of the patterns, and none of those that begin with "!".
func Matches(patterns []string, name string) (matches bool) {
	for _, pattern := range patterns {
		pattern, excludes := strings.CutPrefix(pattern, "!")
		// A slash in the name of a group is a character like any other.
		if ok, _ := path.Match(strings.ReplaceAll(pattern, "/", "\x00"), strings.ReplaceAll(name, "/", "\x00")); ok && excludes {
			return false
		} else if ok {
			matches = true
		}
	}
	return matches
}

// Merge makes one report for each mirror from those of several brokers.
func Merge(reports []Report) (merged []Report) {
	byName := map[string][]Report{}
	for _, r := range reports {
		byName[r.Name] = append(byName[r.Name], r)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		all := Report{Mirror: byName[name][0].Mirror, Skipped: map[string]string{}}
		topics, groups := map[string]Topic{}, map[string]Group{}
		for _, r := range byName[name] {
			for _, t := range r.TopicStates {
				if known := topics[t.Name]; known.Version == t.Version {
					t.Led, t.PartitionCount = append(known.Led, t.Led...), max(known.PartitionCount, t.PartitionCount)
				} else if known.Version > t.Version {
					continue
				}
				slices.SortFunc(t.Led, func(a, b Partition) int { return cmp.Compare(a.Partition, b.Partition) })
				topics[t.Name] = t
			}
			for _, g := range r.GroupStates {
				if g.CopiedMs >= groups[g.Name].CopiedMs {
					groups[g.Name] = g
				}
			}
			maps.Copy(all.Skipped, r.Skipped)
			all.Problems, all.Notes = union(all.Problems, r.Problems), union(all.Notes, r.Notes)
			all.Coordinators, all.Coordinated = max(all.Coordinators, r.Coordinators), union(all.Coordinated, r.Coordinated)
		}
		all.TopicStates = slices.SortedFunc(maps.Values(topics), func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
		all.GroupStates = slices.SortedFunc(maps.Values(groups), func(a, b Group) int { return strings.Compare(a.Name, b.Name) })
		merged = append(merged, all)
	}
	return merged
}

func union[T cmp.Ordered](a, b []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(append(a, b...))))
}
