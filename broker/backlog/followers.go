package backlog

import (
	"math"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// AfterAll is an offset that no record follows. With it, [Finder.Fill] finds only the fetches of a reader or the jobs of a share group.
const AfterAll = math.MaxInt64

// maxFetchesWait is how long [Finder.FetchedBy] waits for the leaders, and then for the followers. A tool may wait for it.
const maxFetchesWait = 200 * time.Millisecond

// FetchedBy stores, for each key of the map, the offset up to which the open connections of a reader have fetched. It leaves an
// entry unchanged if the reader has none, or the replicas do not respond soon.
func (f *Finder) FetchedBy(reader uint64, next map[protocol.TopicPartition]int64) {
	backlogs := map[adminapi.LogOffset]adminapi.Backlog{}
	for tp := range next {
		backlogs[adminapi.LogOffset{TopicPartition: tp, Offset: AfterAll, Reader: reader}] = adminapi.Backlog{}
	}
	short := WaitBudget{total: maxTotalWait - maxFetchesWait}
	f.Fill(&Waits{leaders: short, followers: short}, backlogs)
	for o, b := range backlogs {
		if b.Fetches.IsOpen {
			next[o.TopicPartition] = b.Fetches.OpenNext
		}
	}
}

// addFollowerFetches adds what readers have fetched from followers (KIP-392), unless the leader knows that they lack nothing.
func (f *Finder) addFollowerFetches(waits *WaitBudget, backlogs map[adminapi.LogOffset]adminapi.Backlog, image *metadata.Image) {
	questions, missing := map[int32][]adminapi.LogOffset{}, map[adminapi.LogOffset]int{}
	for o, b := range backlogs {
		p := image.Partition(o.TopicPartition)
		isOfInterest := b.State == adminapi.BacklogReadable || o.Offset == AfterAll
		if p == nil || o.Reader == 0 || b.Fetches.IsWaiting || !isOfInterest {
			continue
		}
		for _, id := range p.ISR {
			if id != p.Leader {
				questions[id] = append(questions[id], o)
				missing[o]++
			}
		}
	}
	f.ask(waits, questions, f.findLocal, func(o adminapi.LogOffset, found adminapi.Backlog) {
		b := backlogs[o]
		b.Fetches = mergeFetches(b.Fetches, found.Fetches, o.Offset)
		backlogs[o] = b
		missing[o]--
	})
	for o, count := range missing {
		b := backlogs[o]
		b.Fetches.IsHidden = b.Fetches.IsHidden || count > 0
		backlogs[o] = b
	}
}

// mergeFetches combines what two replicas have seen of a client. A run from the group's offset comes first, and then the newer one.
func mergeFetches(a, b adminapi.Fetches, offset int64) adminapi.Fetches {
	isAtOffset := func(f adminapi.Fetches) bool { return f.StartedMs != 0 && f.Start == offset }
	takesB := b.StartedMs > a.StartedMs
	if isAtOffset(a) != isAtOffset(b) {
		takesB = isAtOffset(b)
	}
	if takesB {
		a, b = b, a
	}
	isObserved := (a.IsSeen && !a.IsHidden) || (b.IsSeen && !b.IsHidden)
	from := min(a.From, b.From)
	if !a.IsSeen || !b.IsSeen {
		from = max(a.From, b.From)
	}
	return adminapi.Fetches{
		IsSeen: a.IsSeen || b.IsSeen, IsHidden: (a.IsHidden || b.IsHidden) && !isObserved, IsWaiting: a.IsWaiting || b.IsWaiting,
		Next: max(a.Next, b.Next), AdvancedMs: max(a.AdvancedMs, b.AdvancedMs), From: from, Start: a.Start, StartedMs: a.StartedMs,
		IsOpen: a.IsOpen || b.IsOpen, OpenNext: max(a.OpenNext, b.OpenNext), RanMs: a.RanMs, Passed: a.Passed + b.Passed,
	}
}
