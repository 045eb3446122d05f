//go:build nodesim

package history

import (
	"bytes"
	"io/fs"
	"math/rand/v2"
	"path"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// pageSize is the unit in which a disk of package crashfs fails a read.
const pageSize = 4096

// unreadableRange chooses the bytes of a file that one fault takes: 512 bytes to 1 MiB around pos, in whole pages.
func unreadableRange(pos, fileSize int64) (from, to int64) {
	size := oneOf[int64](512, 512, pageSize, 16<<10, 128<<10, 1<<20)
	from = pos / size * size
	return from / pageSize * pageSize, min((from+size+pageSize-1)/pageSize*pageSize, fileSize)
}

// loseFile removes a file, empties it, or makes a range of it unreadable.
func (m *machine) loseFile(name, kind string) {
	info, err := m.disk.Stat(name)
	if err != nil {
		return
	}
	how := oneOf("removed", "emptied", "unreadable")
	switch how {
	case "removed":
		m.disk.Remove(name)
		m.disk.SyncDir(path.Dir(name))
	case "emptied":
		m.changeFile(name, func(f crashfs.File) { f.Truncate(0) })
	default:
		from, to := unreadableRange(rand.N(info.Size()+1), info.Size())
		m.disk.MakeUnreadable(name, from, to-from)
	}
	m.site.world.note("FAULT damage at %s: %s is %s", m, name, how)
	m.site.world.count("damage: " + how + " files")
	m.site.world.count("damage: lost " + kind)
}

// filesIn returns the files of a directory, apart from those that a node is writing or deleting.
func (m *machine) filesIn(dir string) (names []string) {
	entries, _ := m.disk.ReadDir(dir)
	for _, e := range slices.DeleteFunc(entries, fs.DirEntry.IsDir) {
		if !slices.Contains([]string{".tmp", ".cleaned", ".swap", ".deleted"}, path.Ext(e.Name())) {
			names = append(names, path.Join(dir, e.Name()))
		}
	}
	return names
}

// kindOf returns a file's name without the numbers in it.
func kindOf(name string) string {
	return strings.Trim(path.Base(name), "0123456789-")
}

// loseOneOf chooses a kind of file first. Otherwise the files of many segments would hide those that exist once. It returns the file.
func (m *machine) loseOneOf(names []string) string {
	if len(names) == 0 {
		return ""
	}
	kinds := make([]string, len(names))
	for i, name := range names {
		kinds[i] = kindOf(name)
	}
	slices.Sort(kinds)
	kind := oneOf(slices.Compact(kinds)...)
	name := oneOf(slices.DeleteFunc(names, func(name string) bool { return kindOf(name) != kind })...)
	m.loseFile(name, kind)
	return name
}

// Two files are the only evidence of other losses. The recovery point checkpoint shows lost ends, segments, aborts and topic ids. A log's
// leader epochs show a lost first segment, and a wrong epoch in a header. No start can notice a loss whose evidence is gone too, so these
// pairs of faults are left out.
const epochsFile = "leader-epoch-checkpoint"

// hasRecoveryPoints reports whether each data directory has an intact recovery point checkpoint.
func (m *machine) hasRecoveryPoints() bool {
	return !m.hasLostRecoveryPoints || !slices.ContainsFunc(m.site.world.dataDirs(), func(dir string) bool {
		name := path.Join(dir, log.RecoveryPointCheckpointName)
		_, err := m.disk.Stat(name)
		return err != nil || !bytes.Contains(m.readFile(name), []byte("checksum"))
	})
}

func (m *machine) canNoticeDamage(tp protocol.TopicPartition) bool {
	return m.hasRecoveryPoints() && !slices.Contains(m.lostEpochs, tp)
}

func (m *machine) isWounded(matches func(wound) bool) bool {
	return slices.ContainsFunc(m.site.world.wounds, func(w wound) bool { return w.machine == m && matches(w) })
}

// loseFileOfLog hits one of the files beside the segments of a replica. None of them has records, so no good copy is needed.
func (m *machine) loseFileOfLog(tp protocol.TopicPartition) {
	needsEpochs := m.isWounded(func(w wound) bool { return w.partition == tp })
	for _, dir := range m.site.world.dataDirs() {
		name := m.loseOneOf(slices.DeleteFunc(m.filesIn(path.Join(dir, tp.String())), func(name string) bool {
			return path.Ext(name) == ".log" || (needsEpochs && path.Base(name) == epochsFile) || !m.hasRecoveryPoints()
		}))
		m.needsRecoveryPoints = m.needsRecoveryPoints || path.Ext(name) == ".txnindex" || path.Base(name) == log.PartitionMetadataName
		if path.Base(name) == epochsFile {
			m.lostEpochs = append(m.lostEpochs, tp)
		}
	}
}

// loseFileOfDirectory hits a checkpoint or another file of a data directory. A node without its identity stops, so that file is left out.
// So is one copy of the settings of the last run, because a broker without both deletes no more records. Without syncs, only the progress
// file shows that a kill was no power cut, after which damage to the newer segments is a torn tail.
func (m *machine) loseFileOfDirectory() {
	m.loseOneOf(slices.DeleteFunc(m.filesIn(oneOf(m.site.world.dataDirs()...)), func(name string) bool {
		spared := []string{".barnabas-protection", ".barnabas-protection-copy"}[m.id%2]
		isEvidence := !m.site.world.isDurable() && path.Base(name) == ".barnabas-progress"
		return isEvidence || slices.Contains([]string{"meta.properties", log.RecoveryPointCheckpointName, spared}, path.Base(name))
	}))
}

// loseRecoveryPoints hits that checkpoint, unless it may be the evidence of an earlier loss.
func (m *machine) loseRecoveryPoints() {
	if !m.needsRecoveryPoints && !m.isWounded(func(wound) bool { return true }) {
		m.hasLostRecoveryPoints = true
		m.loseFile(path.Join(oneOf(m.site.world.dataDirs()...), log.RecoveryPointCheckpointName), log.RecoveryPointCheckpointName)
	}
}

// loseFileOfJournal hits the journal of a node that is down. That can cost all records that the segments have not synced, so other replicas
// must have those that are committed.
func (m *machine) loseFileOfJournal() {
	var wounds []wound
	for _, tp := range m.site.partitions() {
		lost := wound{m, tp, log.OffsetRange{From: m.syncedEndOf(tp)}}
		if !m.site.image().Partition(tp).HasReplica(m.id) {
			continue
		}
		for _, other := range m.site.brokers {
			if l := other.logOf(tp); l != nil {
				lost.To = max(lost.To, l.HighWatermark())
			}
		}
		// After a start, a high watermark can be below records whose other copies are damaged already.
		for _, earlier := range m.site.world.wounds {
			if earlier.partition == tp && earlier.machine != m {
				lost.To = max(lost.To, earlier.To)
			}
		}
		if lost.From >= lost.To {
			continue
		}
		if !m.site.hasGoodCopy(lost) {
			return
		}
		wounds = append(wounds, lost)
	}
	if names := m.filesIn(path.Join(oneOf(m.site.world.dataDirs()...), log.JournalDirName)); len(names) > 0 {
		m.site.world.wounds = append(m.site.world.wounds, wounds...)
		m.loseFile(oneOf(names...), "files of the journal")
	}
}

// syncedEndOf returns the offset up to which the segments of a replica would outlast a power cut without the journal.
func (m *machine) syncedEndOf(tp protocol.TopicPartition) (end int64) {
	synced := machine{site: m.site, node: m.node, disk: m.disk.Synced()}
	for _, s := range synced.readSegments(tp) {
		if n := len(s.batches); n > 0 {
			end = s.batches[n-1].NextOffset()
		}
		if !s.isIntact {
			break
		}
	}
	return end
}
