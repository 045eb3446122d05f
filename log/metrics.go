package log

import (
	"maps"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
)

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
	w.Gauge("barnabas_log_dir_total_bytes", "Size of the file system that the directory is on.")
	for _, d := range dirs {
		if d.Total >= 0 {
			w.Int(d.Total, "dir", d.Path)
		}
	}
	w.Gauge("barnabas_log_dir_usable_bytes", "Free space on the file system that the directory is on.")
	for _, d := range dirs {
		if d.Usable >= 0 {
			w.Int(d.Usable, "dir", d.Path)
		}
	}
	sizes := map[string]int64{}
	for l := range m.Logs() {
		sizes[l.DataDir()] += l.Size()
	}
	w.Gauge("barnabas_log_dir_logs_bytes", "Size of all logs in the directory.")
	for _, d := range dirs {
		w.Int(sizes[d.Path], "dir", d.Path)
	}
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
