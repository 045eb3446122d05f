package log

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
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

// WriteMetrics writes the metrics of the data directories and of compaction.
func (m *Manager) WriteMetrics(w *exposition.Writer) {
	dirs := m.Dirs()
	offline := int64(0)
	w.Gauge("kafka_log_logmanager_logdirectoryoffline", "1 if the directory failed and is not used.")
	for _, d := range dirs {
		if d.Err != nil {
			offline++
		}
		w.Bool(d.Err != nil, "logDirectory", d.Path)
	}
	w.Gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that failed.", offline)
	w.Gauge("barnabas_log_dir_full", "1 if the directory rejects writes because too little disk space is free.")
	for _, d := range dirs {
		w.Bool(d.Full != nil, "dir", d.Path)
	}
	sizes := map[string]int64{}
	for l := range m.Logs() {
		sizes[l.DataDir()] += l.Size()
	}
	writeKnown := func(valueOf func(DirStatus) int64) {
		for _, d := range dirs {
			if value := valueOf(d); value >= 0 {
				w.Int(value, "dir", d.Path)
			}
		}
	}
	w.Gauge("barnabas_log_dir_total_bytes", "Size of the file system that the directory is on.")
	writeKnown(func(d DirStatus) int64 { return d.Total })
	w.Gauge("barnabas_log_dir_usable_bytes", "Free space on the file system that the directory is on.")
	writeKnown(func(d DirStatus) int64 { return d.Usable })
	w.Gauge("barnabas_log_dir_logs_bytes", "Size of all logs in the directory.")
	writeKnown(func(d DirStatus) int64 { return sizes[d.Path] })
	w.Gauge("barnabas_log_logs", "Logs open.", int64(m.Count()))
	if cleaner := m.Cleaner(); cleaner != nil {
		writeCleanerMetrics(w, cleaner.Status())
		w.Gauge("barnabas_log_cleaner_held_records", "Expired tombstones and transaction markers that are kept for the replicas on a broker.")
		held := cleaner.HeldRecords()
		for _, id := range slices.Sorted(maps.Keys(held)) {
			w.Int(held[id], "replica", strconv.Itoa(int(id)))
		}
	}
	w.Gauge("barnabas_log_stale_logs", "Old logs that are kept while their compacted partitions are copied again.", int64(len(m.StaleLogs())))
}

func writeCleanerMetrics(w *exposition.Writer, s cleaner.Status) {
	w.Gauge("kafka_log_logcleanermanager_uncleanable_partitions_count", "Logs that cannot be compacted because of an error.", int64(s.UncleanableCount))
	w.Gauge("kafka_log_logcleanermanager_max_dirty_percent", "Uncompacted fraction of the dirtiest log at the last check.")
	w.Float(s.MaxDirtyRatio * 100)
	w.Gauge("kafka_log_logcleaner_max_compaction_delay_secs", "Longest time by which a log has exceeded max.compaction.lag.ms.")
	w.Float(s.MaxOverdue.Seconds())
	w.Gauge("kafka_log_logcleaner_max_clean_time_secs", "How long the last compaction took.")
	w.Float(s.LastPassDuration.Seconds())
	w.Gauge("kafka_log_logcleaner_max_buffer_utilization_percent", "How full the offset map of the last compaction was.")
	w.Float(s.LastMapUtilization * 100)
}
