//go:build nodesim

package history

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
)

// firstBlackoutSeed is the first seed of the short histories whose main fault is a blackout: a power cut of all nodes at once.
//
// A blackout comes at any time, in the middle of a write or a sync, during a stall of the disks, or after all nodes were killed in such a
// stall and have run again on their page caches. A third of the blackouts are followed by another, at a step of a node's start. At times
// a disk is full just for the index entry of an aborted transaction. The files of the journal have 1, 7 or 31 frames.
//
// Package crashfs decides what a disk keeps. A sync covers only the writes that ended before it began. Of the other writes, a file keeps
// none, some first ones, or any of their sectors of 512 bytes. As on ext4, appended bytes have no such holes, and names change in order.
// Half of these histories have disks that promise less: appended bytes can have holes too, and only the sync of a directory makes its
// names durable.
const firstBlackoutSeed = 4_000_000_000_000

var blackout = fault{"blackout", harmsNodes, (*site).blackOut}

// chooseBlackouts gives the shape the default durability, and workloads that are quick to finish. The first of them has consumers
// of records for which no producer waits, or producers that wait only for the leader.
func (s *shape) chooseBlackouts() {
	one, three := layout{1, 1, 1}, layout{3, 3, 3}
	s.East = oneOf(one, one, one, layout{2, 1, 2}, three, three, three, layout{4, 1, 3}, layout{4, 1, 3})
	s.Workloads = append([]string{oneOf("acks-0", "acks-1")}, someOf(oneOf(2, 3), []string{"plain", "idempotent", "offsets", "exactly-once",
		"classic-group", "consumer-group", "share-group", "compaction", "follower-fetching", "tiering"})...)
	s.Racks = s.Racks || s.has("follower-fetching")
	s.Durable, s.HasBlackouts, s.DeposesLeaders = "", true, false
	s.DiskOrder = oneOf(crashfs.PerMount, crashfs.PerDirectory)
}

// blackOut cuts the power of all nodes at once, and at times again while they start. Without the default durability, one node at most
// loses its power, and the others are killed.
func (s *site) blackOut() {
	var down sync.WaitGroup
	defer down.Wait()
	if !s.world.isDurable() {
		for _, m := range s.machines {
			down.Go(func() { m.cutPower(rand.N(5 * time.Second)) })
		}
		return
	}
	if s.world.HasBlackouts && oneIn(2) && s.blackOutWithAbsence() {
		return
	}
	oneOf(func() {}, s.awaitWriteOrSync, s.awaitWriteOrSync, s.stallDisks, s.stallDisks, s.stallDisks, s.killBeforeSyncs)()
	s.cutAllPower(&down)
	for oneIn(3) {
		if m, _ := s.awaitEvent([]string{startEvent}, rand.N(oneOf(5, 30, 100))); m != nil {
			s.world.count("blackouts during a start")
		}
		s.cutAllPower(&down)
	}
}

// cutAllPower also strikes the machines that another fault has taken. That fault then starts their nodes.
func (s *site) cutAllPower(down *sync.WaitGroup) {
	s.world.note("FAULT blackout of %s", s.name)
	s.world.count("blackouts")
	if slices.ContainsFunc(s.machines, (*machine).hasUnsyncedJournal) {
		s.world.count("blackouts with unsynced writes to a journal")
	}
	// If a machine stays down for longer than its session, the others have to go on with what their own disks have.
	late := oneOf(nil, nil, s.anyMachine())
	for _, m := range s.machines {
		d := rand.N(3 * time.Second)
		if m == late && len(s.machines) > 1 {
			d = between(10*time.Second, 15*time.Second)
		}
		connect := m.losePower()
		down.Go(func() {
			m.take("no power at", d, func() { time.Sleep(d) })
			connect()
		})
	}
}

func (m *machine) hasUnsyncedJournal() bool {
	return slices.ContainsFunc(m.disk.Unsynced(), func(c crashfs.Change) bool { return c.Kind == crashfs.Write && strings.Contains(c.Path, "journal") })
}

// awaitWriteOrSync returns when a node is in the middle of a write or a sync.
func (s *site) awaitWriteOrSync() {
	s.awaitEvent([]string{string(crashfs.Write), string(crashfs.Sync), string(crashfs.Sync)}, rand.N(10))
}

// stallDisks holds up the disks of some machines, and returns just before they would go on.
//
// A sync usually ends before a response reaches its client. If all syncs stall, a node that does not wait for its sync has the time to
// show that, and unsynced writes pile up. If only some operations stall, later writes and syncs overtake them.
func (s *site) stallDisks() {
	d := between(100*time.Millisecond, 2*time.Second)
	for _, m := range someOf(1+rand.N(len(s.machines)), s.machines) {
		if oneIn(3) {
			go m.disturbDisk("holds up some operations", &m.someStallUntil, d+time.Millisecond)
		} else {
			go m.disturbDisk("ends no sync", &m.syncsStallUntil, d+time.Millisecond)
		}
	}
	time.Sleep(d)
}

// killBeforeSyncs kills all nodes while they have unsynced records, and lets them run again for a moment. They find these records
// in the page cache, and must not take them for durable.
func (s *site) killBeforeSyncs() {
	s.stallDisks()
	var down sync.WaitGroup
	for _, m := range s.machines {
		down.Go(func() { m.crash(rand.N(time.Second)) })
	}
	down.Wait()
	time.Sleep(rand.N(8 * time.Second))
}
