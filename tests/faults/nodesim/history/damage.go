//go:build nodesim

package history

import (
	"bytes"
	"cmp"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// firstDamageSeed is the first seed of the short histories in which disks damage logs.
//
// A disk flips a bit, zeroes a block, makes a range unreadable, or shortens, empties or removes a file. That hits any topic, also the
// internal ones, and one replica or all of them. Each batch keeps one good copy; see hasGoodCopy. Without the default durability there
// are no power cuts, which could take that copy, and disks are rarely full.
//
// With compaction, one cleaner is several passes ahead of the others. The topic "ledger" has aborted transactions across small segments,
// and is damaged beside aborted batches that only other replicas still have. In half of these histories, uploaded records of the topic
// "archive" are damaged on all replicas, so the object store has their one good copy.
const firstDamageSeed = 6_000_000_000_000

// cacheTime is how long bytes stay in the page cache after a node has read or written them. Damage on the disk cannot show before that. A
// node trusts bytes for two of its periods, which overlay_test.go shortens to a second.
const cacheTime = 2100 * time.Millisecond

var (
	damageOfRunningNode = fault{"damage at a running node", harmsNodes, (*site).damageRunningNode}
	damageOfStoppedNode = fault{"damage at a stopped node", harmsNodes, (*site).damageStoppedNode}
	damageOfAllReplicas = fault{"damage at all replicas", harmsNodes, (*site).damageAllReplicas}
)

// chooseDamage gives the shape several replicas, and workloads whose records must all survive.
func (s *shape) chooseDamage() {
	three := layout{3, 3, 3}
	s.East, s.Replicas = oneOf(layout{2, 1, 2}, layout{3, 1, 3}, layout{3, 1, 3}, three, three, layout{4, 1, 4}), 3
	s.Workloads = append(someOf(1, []string{"compaction", "exactly-once"}), someOf(oneOf(1, 2), []string{"plain", "idempotent", "classic-group",
		"consumer-group", "share-group", "follower-fetching"})...)
	s.Racks = s.Racks || s.has("follower-fetching")
	s.Durable, s.HasDamage, s.DeposesLeaders = oneOf("", "", "", "off"), true, false
}

// wound is a range of offsets that damage has hit on one replica. It counts for the rest of the history, whether it is repaired or not.
type wound struct {
	machine   *machine
	partition protocol.TopicPartition
	log.OffsetRange
}

// fileAccess is a read or a write of a segment by a node.
type fileAccess struct {
	crashfs.Op
	at time.Time
}

func (m *machine) noteAccess(op crashfs.Op) {
	if m.site.world.HasDamage && op.Size > 0 && strings.Contains(op.Path, ".log") {
		for len(m.accesses) > 0 && time.Since(m.accesses[0].at) > cacheTime {
			m.accesses = m.accesses[1:]
		}
		m.accesses = append(m.accesses, fileAccess{op, time.Now()})
	}
}

// isCached reports whether the machine's node has some of these bytes in the page cache.
func (m *machine) isCached(file string, from, to int64) bool {
	return m.node.state != killed && slices.ContainsFunc(m.accesses, func(a fileAccess) bool {
		return time.Since(a.at) <= cacheTime && strings.HasPrefix(a.Path, file) && a.Pos < to && from < a.Pos+a.Size
	})
}

// syncNoteTime is how long a sync note may take to reach the journal. overlay_test.go shortens the pause between notes.
const syncNoteTime = 60 * time.Millisecond

// lacksSyncNote reports whether the node was killed right after it had written some of these bytes, and the journal lacks the segment's
// last batch. Nothing on the disk then shows that they were synced, so no start can tell damage there from a torn write.
func (m *machine) lacksSyncNote(s *storedSegment, from, to int64) bool {
	isFresh := m.node.state == killed && slices.ContainsFunc(m.accesses, func(a fileAccess) bool {
		return a.Changes && m.killedAt.Sub(a.at) <= syncNoteTime && a.Path == s.file && a.Pos < to && from < a.Pos+a.Size
	})
	if !isFresh {
		return false
	}
	journal := path.Join(path.Dir(path.Dir(s.file)), log.JournalDirName)
	files, _ := m.disk.ReadDir(journal)
	return !slices.ContainsFunc(files, func(f fs.DirEntry) bool {
		return !f.IsDir() && bytes.Contains(m.readFile(path.Join(journal, f.Name())), s.batches[len(s.batches)-1].bytes)
	})
}

// storedBatch is an intact batch in a segment's file.
type storedBatch struct {
	protocol.RecordBatch
	pos   int64
	bytes []byte
}

// storedSegment is a segment as a machine's disk has it.
type storedSegment struct {
	file       string
	base, next int64 // the base offsets of this segment and of the next one, which may be math.MaxInt64
	size       int64
	batches    []storedBatch // up to the first damage
	isIntact   bool
}

// readSegments reads the files of a replica without its node.
func (m *machine) readSegments(tp protocol.TopicPartition) (segments []*storedSegment) {
	dirs := m.site.world.dataDirs()
	if l := m.logOf(tp); l != nil { // after a move on a full disk, the other directory may still have the old log
		dirs = []string{l.DataDir()}
	}
	for _, dir := range dirs {
		entries, _ := m.disk.ReadDir(path.Join(dir, tp.String()))
		for _, e := range entries {
			s := &storedSegment{file: path.Join(dir, tp.String(), e.Name()), next: math.MaxInt64}
			if _, err := fmt.Sscanf(e.Name(), "%d.log", &s.base); err == nil && strings.HasSuffix(s.file, ".log") {
				segments = append(segments, s)
			}
		}
	}
	slices.SortFunc(segments, func(a, b *storedSegment) int { return cmp.Compare(a.base, b.base) })
	for i, s := range segments {
		if i+1 < len(segments) {
			s.next = segments[i+1].base
		}
		s.parse(m.readFile(s.file), m.site.isCompacted(tp.Topic))
	}
	return segments
}

func (s *storedSegment) parse(content []byte, mayHaveGaps bool) {
	s.size = int64(len(content))
	next, rest := s.base, content
	for len(rest) > 0 {
		h, err := protocol.ParseRecordBatch(rest)
		_, _, size, _ := protocol.PeekBatch(rest)
		if err != nil || size > len(rest) || protocol.CheckCRC(rest[:size]) != nil {
			return
		}
		if h.BaseOffset < next || (h.BaseOffset > next && !mayHaveGaps) || h.LastOffset() >= s.next {
			return
		}
		s.batches = append(s.batches, storedBatch{h, s.size - int64(len(rest)), rest[:size]})
		next, rest = h.NextOffset(), rest[size:]
	}
	s.isIntact = mayHaveGaps || next == s.next || s.next == math.MaxInt64
}

func (s *site) isCompacted(topic string) bool {
	for _, m := range s.brokers {
		if l := m.logOf(protocol.TopicPartition{Topic: topic}); l != nil {
			return l.Config().Compact
		}
	}
	return true
}

func (m *machine) readFile(name string) []byte {
	f, err := m.disk.OpenFile(name, os.O_RDONLY, 0)
	m.site.world.must(err)
	info, _ := f.Stat()
	content := make([]byte, info.Size())
	f.ReadAt(content, 0)
	return content
}

// changeFile changes a file on the disk and in the page cache.
func (m *machine) changeFile(name string, change func(crashfs.File)) {
	if f, err := m.disk.OpenFile(name, os.O_RDWR, 0); err == nil {
		change(f)
		f.Sync()
	}
}

func (m *machine) removeFiles(segment string, suffixes ...string) {
	for _, suffix := range suffixes {
		m.disk.Remove(strings.TrimSuffix(segment, ".log") + suffix)
	}
	m.disk.SyncDir(path.Dir(segment))
}

// injury is one way to damage a segment.
type injury struct {
	name     string
	from, to int64 // the bytes that change
	inflict  func()
}

// chooseInjury returns a change at the batch b of the segment s.
//
// No checksum covers a base offset or the list of files. So in a compacted log, a node cannot tell a lost segment from a gap, or notice a
// base offset that has moved within a gap. After a crash, the same holds for the last batch of any log. Such damage is left out.
func (m *machine) chooseInjury(s *storedSegment, b storedBatch, isCompacted bool) injury {
	flip := func(name string, pos int64) injury {
		return injury{name, pos, pos + 1, func() {
			m.changeFile(s.file, func(f crashfs.File) { f.WriteAt([]byte{b.bytes[pos-b.pos] ^ 1<<rand.N(8)}, pos) })
		}}
	}
	inHeader, inside := rand.N[int64](protocol.BatchOverhead), b.pos+1+rand.N(int64(len(b.bytes)-1))
	if oneIn(2) {
		inHeader = rand.N[int64](protocol.BatchMagicPos + 1)
	}
	isLast := s.next == math.MaxInt64 && b.pos+int64(len(b.bytes)) == s.size
	if (isCompacted || isLast) && inHeader < 8 {
		inHeader = rand.N[int64](4)
	}
	// If two neighbors contradict the leader epochs, a node takes its epochs for incomplete. So a file gets only one wrong epoch.
	if isEpoch := 12 <= inHeader && inHeader < 16; isEpoch && slices.Contains(m.filesWithWrongEpoch, s.file) {
		inHeader = protocol.BatchMagicPos
	} else if isEpoch {
		m.filesWithWrongEpoch = append(m.filesWithWrongEpoch, s.file)
	}
	zeroFrom := inside / 512 * 512
	zeroTo := min(zeroFrom+oneOf[int64](512, 512, 4096), s.size)
	indexes := someOf(oneOf(1, 2), []string{".index", ".timeindex"})
	badFrom, badTo := unreadableRange(inside, s.size)
	unreadable := injury{"unreadable ranges", badFrom, badTo, func() { m.disk.MakeUnreadable(s.file, badFrom, badTo-badFrom) }}
	choices := []injury{
		unreadable,
		unreadable,
		{"emptied segments", 0, s.size, func() { m.changeFile(s.file, func(f crashfs.File) { f.Truncate(0) }) }},
		flip("flipped bits in records", b.pos+int64(len(b.bytes))-1-rand.N(max(int64(len(b.bytes))-protocol.BatchOverhead, 1))),
		flip("flipped bits in headers", b.pos+inHeader),
		flip("flipped bits in headers", b.pos+inHeader),
		{"zeroed blocks", zeroFrom, zeroTo, func() {
			m.changeFile(s.file, func(f crashfs.File) { f.WriteAt(make([]byte, zeroTo-zeroFrom), zeroFrom) })
		}},
		{"short segments", inside, s.size, func() { m.changeFile(s.file, func(f crashfs.File) { f.Truncate(inside) }) }},
		oneOf(injury{"missing indexes", 0, 0, func() { m.removeFiles(s.file, indexes...) }},
			injury{"short indexes", 0, 0, func() {
				m.changeFile(strings.TrimSuffix(s.file, ".log")+indexes[0], func(f crashfs.File) {
					info, _ := f.Stat()
					f.Truncate(rand.N(info.Size() + 1))
				})
			}}),
	}
	if !isCompacted {
		all := oneOf([]string{".log"}, []string{".log", ".index", ".timeindex", ".txnindex"})
		choices = append(choices, injury{"missing segments", 0, s.size, func() { m.removeFiles(s.file, all...) }},
			injury{"short segments", b.pos, s.size, func() { m.changeFile(s.file, func(f crashfs.File) { f.Truncate(b.pos) }) }})
	}
	return oneOf(choices...)
}

// offsetsOf returns the offsets of the batches that have some of the bytes [from, to), and of the gaps around them.
func (s *storedSegment) offsetsOf(from, to int64) log.OffsetRange {
	r := log.OffsetRange{From: s.base, To: s.next}
	for _, b := range slices.Backward(s.batches) {
		if b.pos >= to {
			r.To = b.BaseOffset
		} else if b.pos+int64(len(b.bytes)) <= from {
			r.From = b.NextOffset()
			break
		}
	}
	if r.To == math.MaxInt64 && s.isIntact {
		r.To = s.batches[len(s.batches)-1].NextOffset()
	}
	return r
}

// damage tries to damage the machine's replica of a partition, and reports whether it has.
func (m *machine) damage(tp protocol.TopicPartition) bool {
	w := m.site.world
	// Without syncs, nothing records a log's end at once. After a kill, damage there looks like a write that has not happened.
	segments := slices.DeleteFunc(m.readSegments(tp), func(s *storedSegment) bool {
		return len(s.batches) == 0 || (!w.isDurable() && s.next == math.MaxInt64)
	})
	for try := 0; try < 5 && len(segments) > 0; try++ {
		s := oneOf(segments...)
		// After a start without recovery points, a node no longer knows that its older segments have never been compacted.
		hurt := m.chooseInjury(s, oneOf(s.batches...), m.site.isCompacted(tp.Topic) || m.hasLostRecoveryPoints)
		if hurt.from < hurt.to {
			lost := wound{m, tp, s.offsetsOf(hurt.from, hurt.to)}
			if m.isCached(s.file, hurt.from, hurt.to) || m.lacksSyncNote(s, hurt.from, hurt.to) || !m.site.hasGoodCopy(lost) {
				continue
			}
			w.wounds = append(w.wounds, lost)
		}
		w.note("FAULT damage at %s: %s in %s, bytes %d to %d of %d, offsets %v", m, hurt.name, s.file, hurt.from, hurt.to, s.size, s.offsetsOf(hurt.from, hurt.to))
		w.count("damage: " + hurt.name)
		hurt.inflict()
		return true
	}
	return false
}

// hasGoodCopy reports whether another in-sync replica has committed the offsets of a wound, and has never been damaged there. The
// wounded replica must also be able to notice the damage.
func (s *site) hasGoodCopy(lost wound) bool {
	state := s.image().Partition(lost.partition)
	if state == nil || state.IsReassigning() || !lost.machine.canNoticeDamage(lost.partition) {
		return false
	}
	return slices.ContainsFunc(state.ISR, func(id int32) bool {
		other := s.machine(id)
		l := other.logOf(lost.partition)
		return other != lost.machine && l != nil && l.HighWatermark() >= lost.To && !slices.ContainsFunc(s.world.wounds, func(earlier wound) bool {
			return earlier.machine == other && earlier.partition == lost.partition && earlier.From < lost.To && lost.From < earlier.To
		})
	})
}

// logOf returns the log that the machine's last node has or had, or nil.
func (m *machine) logOf(tp protocol.TopicPartition) *log.Log {
	if b := m.node.broker; b != nil {
		if p := b.Replicas.Get(tp.Topic, tp.Partition); p != nil {
			l, _ := p.Log()
			return l
		}
	}
	return nil
}

func (s *site) partitions() (all []protocol.TopicPartition) {
	for t := range s.image().Topics() {
		for i := range t.Partitions {
			all = append(all, protocol.TopicPartition{Topic: t.Name, Partition: int32(i)})
		}
	}
	return all
}

func (m *machine) damageSomeLogs() {
	if oneIn(5) {
		m.loseRecoveryPoints()
	}
	for _, tp := range someOf(oneOf(1, 3, 8), m.site.partitions()) {
		for range oneOf(1, 1, 3) {
			m.damage(tp)
		}
	}
	for _, tp := range someOf(oneOf(0, 1, 3, 8), m.site.partitions()) {
		m.loseFileOfLog(tp)
	}
	if oneIn(2) {
		m.loseFileOfDirectory()
	}
	if m.node.state == killed && oneIn(3) {
		m.loseFileOfJournal()
	}
}

func (s *site) damageRunningNode() {
	if m := oneOf(s.brokers...); m.node.isReady() {
		m.damageSomeLogs()
	}
	if oneIn(3) { // a repair writes, syncs and renames
		s.aimAtStep()
	}
}

// whileDown ends the node in one of three ways, and calls do before it starts again.
func (m *machine) whileDown(do func()) {
	d := oneOf(rand.N(time.Second), rand.N(12*time.Second))
	m.take("damage while down:", d, func() {
		switch {
		case oneIn(3):
			m.kill()
		case oneIn(2) && m.site.world.isDurable():
			defer m.losePower()()
		default:
			m.stopCleanly()
		}
		do()
		time.Sleep(d)
	})
}

func (s *site) damageStoppedNode() {
	m := oneOf(s.brokers...)
	m.whileDown(m.damageSomeLogs)
}

// damageAllReplicas damages each replica of some partitions at the same moment, in different places.
func (s *site) damageAllReplicas() {
	chosen := someOf(oneOf(2, 8), s.partitions())
	damageAll := func() {
		for range oneOf(1, 3) {
			for _, m := range someOf(len(s.brokers), s.brokers) {
				for _, tp := range chosen {
					if m.node.isReady() || m.node.state == killed {
						m.damage(tp)
					}
				}
			}
		}
	}
	if oneIn(2) {
		damageAll()
	} else {
		oneOf(s.brokers...).whileDown(damageAll)
	}
}
