package log

import (
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DiskProgress describes how the disks of the data directories keep up.
type DiskProgress struct {
	// Stall is the age of the oldest probe that has not ended, and StalledDir is its directory.
	Stall      time.Duration
	StalledDir string
	// Delay is the percentage of the last ManagerOptions.DelayWindow that was spent in slow probes. It is measured for each directory.
	// Delay is the highest result, and SlowDir is its directory.
	Delay   int32
	SlowDir string
}

// DiskProgress returns the results of the probes. It does no I/O, and waits for none.
func (m *Manager) DiskProgress() (p DiskProgress) {
	now := time.Now()
	for _, d := range m.onlineDirs() {
		if age := d.Probe.Writes.Oldest(); age > p.Stall {
			p.Stall, p.StalledDir = age, d.Path
		}
		if delay := d.Probe.Delays.Percent(now); delay > p.Delay {
			p.Delay, p.SlowDir = delay, d.Path
		}
	}
	return p
}

// ProbeTimes are the times of the probes of one data directory.
type ProbeTimes struct {
	Count   int64         // probes that have finished since the broker started
	Sum     time.Duration // their total duration
	Pending time.Duration // how long the current probe has been running, or 0
}

// ProbeTimes returns the times of the online directories that have been probed, by path. It does no I/O, and waits for none.
func (m *Manager) ProbeTimes() map[string]ProbeTimes {
	all := map[string]ProbeTimes{}
	for _, d := range m.onlineDirs() {
		times := ProbeTimes{Count: d.Probe.Count.Load(), Sum: time.Duration(d.Probe.Nanos.Load()), Pending: d.Probe.Writes.Oldest()}
		if times != (ProbeTimes{}) {
			all[d.Path] = times
		}
	}
	return all
}

// RunSpaceCheck checks the free bytes and inodes of the data directories. The logs of deleted topics may still be on the disks, so that the
// topics can be undeleted. If so, it first calls [Manager.EvictKept], which deletes such logs if space is short. The background loop calls
// it every second.
func (m *Manager) RunSpaceCheck() {
	if m.node.OldLogs.Has(datadir.Kept) {
		m.EvictKept()
	}
	for _, d := range m.onlineDirs() {
		d.CheckSpace()
	}
}

// StartSyncs begins the syncs that [Log.QueueSync] has queued. It costs almost nothing if there are none.
func (m *Manager) StartSyncs() {
	for _, d := range m.dirs {
		d.Syncer.Start()
	}
}

// DirStatus describes one data directory.
type DirStatus struct {
	Path       string // as configured
	ID         protocol.UUID
	Err        error // why the directory is offline, or nil
	Full       error // a [DiskFullError] if the directory is online but too full for appends, else nil
	IsCordoned bool  // see Manager.Cordon
	Total      int64 // size of the directory's file system in bytes, -1 if unknown
	Usable     int64 // free bytes in that file system, -1 if unknown

	Inodes, FreeInodes int64 // of that file system, -1 if unknown
}

// Dirs describes the data directories, in the order configured.
func (m *Manager) Dirs() []DirStatus {
	list := make([]DirStatus, len(m.dirs))
	for i, d := range m.dirs {
		list[i] = DirStatus{Path: d.Path, ID: d.id, Err: d.Err(), IsCordoned: m.IsCordoned(d.Path), Total: -1, Usable: -1, Inodes: -1, FreeInodes: -1}
		if list[i].Err != nil {
			continue
		}
		list[i].Total, list[i].Usable = d.TotalAndFreeBytes()
		list[i].Inodes, list[i].FreeInodes = d.TotalAndFreeInodes()
		if full := d.Space.FullErr.Load(); full != nil {
			list[i].Full = full
		}
	}
	return list
}

// DirError reports whether path is a data directory, and returns the failure that took it offline, if any.
func (m *Manager) DirError(path string) (known bool, err error) {
	if d := m.dirAt(path); d != nil {
		return true, d.Err()
	}
	return false, nil
}

// FailDir takes a data directory offline, as an I/O error in it does.
func (m *Manager) FailDir(path string, err error) {
	if d := m.dirAt(path); d != nil {
		_ = d.Fail("use", err)
	}
}

// onlineDirs returns the directories that are not offline.
func (m *Manager) onlineDirs() []*dataDir {
	return slices.DeleteFunc(slices.Clone(m.dirs), func(d *dataDir) bool { return d.Err() != nil })
}

// Cordon sets the data directories that get a new log only if no other is online (KIP-1066). Their logs stay.
func (m *Manager) Cordon(paths []string) { m.cordoned.Store(&paths) }

// IsCordoned reports whether the last call of Cordon has named a data directory.
func (m *Manager) IsCordoned(path string) bool {
	paths := m.cordoned.Load()
	return paths != nil && slices.Contains(*paths, path)
}

// chooseDirForNewLog chooses the directory of a new log: the one that hint names by path or id, or
// the one with the fewest logs among those that are not cordoned and have room.
func (m *Manager) chooseDirForNewLog(hint string) (*dataDir, error) {
	live := m.onlineDirs()
	if len(live) == 0 {
		return nil, m.dirs[0].Err()
	}
	if hint == "" {
		if open := slices.DeleteFunc(slices.Clone(live), func(d *dataDir) bool { return m.IsCordoned(d.Path) }); len(open) > 0 {
			live = open
		}
		return slices.MinFunc(live, func(a, b *dataDir) int {
			if aFull, bFull := a.Space.FullErr.Load() != nil, b.Space.FullErr.Load() != nil; aFull != bFull {
				if aFull {
					return 1
				}
				return -1
			}
			return cmp.Compare(a.logCount.Load(), b.logCount.Load())
		}), nil
	}
	for _, d := range m.dirs {
		if d.Path == hint || (!d.id.IsZero() && d.id.String() == hint) {
			return d, d.Err()
		}
	}
	return nil, protocol.Errorf(protocol.ErrLogDirNotFound, "there is no data directory %s", hint)
}

// dirAt returns the data directory with a path, as it was configured, or nil.
func (m *Manager) dirAt(path string) *dataDir {
	if i := slices.IndexFunc(m.dirs, func(d *dataDir) bool { return d.Path == path }); i >= 0 {
		return m.dirs[i]
	}
	return nil
}

func (m *Manager) dirOf(l *Log) *dataDir { return m.dirAt(l.DataDir()) }

func (m *Manager) onDirFailure(d *datadir.Dir) {
	if m.node.Cleaner != nil {
		m.node.Cleaner.DropDir(d.Path)
	}
	if m.opts.OnDirFailure != nil {
		m.opts.OnDirFailure(d.Path, d.Err(), len(m.onlineDirs()))
	}
}
