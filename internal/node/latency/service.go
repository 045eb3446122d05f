package latency

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/replication"
)

// interval is the time between two snapshots. A report begins at the one before the last.
const interval = 30 * time.Second

// Sources have the sums since the start of the broker. All are required.
type Sources struct {
	Requests  func() []network.Totals
	Followers func() map[int32]replication.FollowerDelay
	Disks     func() map[string]log.ProbeTimes
	// Paused returns the recent share of pauses in percent, or nil if the node does not measure them.
	Paused func() *int32
}

// Service serves [adminapi.Latency], and writes the metrics of followers, disks and pauses.
type Service struct {
	sources Sources
	base    atomic.Pointer[snapshot] // where reports begin
}

// New returns the service of a broker that has not served yet.
func New(sources Sources) *Service {
	s := &Service{sources: sources}
	s.base.Store(&snapshot{at: time.Now()})
	return s
}

func (s *Service) takeSnapshot() *snapshot {
	return &snapshot{at: time.Now(), requests: s.sources.Requests(), followers: s.sources.Followers(), disks: s.sources.Disks()}
}

// Run moves the beginning of reports forward until ctx ends.
func (s *Service) Run(ctx context.Context) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	last := s.base.Load()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			s.base.Store(last)
			last = s.takeSnapshot()
		}
	}
}

// Register adds the method that returns the report.
func (s *Service) Register(mux *adminapi.Mux) {
	adminapi.Handle(mux, adminapi.Latency, func(context.Context, adminapi.Filter, adminapi.None) (adminapi.LatencyReport, error) {
		report := reportOf(s.base.Load(), s.takeSnapshot())
		report.PausedPercent = s.sources.Paused()
		return report, nil
	})
}

// Incidents returns nothing. Only the controller can compare a broker with its peers; see package progress.
func (s *Service) Incidents() []incident.Incident { return nil }

// WriteMetrics writes all but the metrics of requests, which the broker has.
func (s *Service) WriteMetrics(w *exposition.Writer, _ bool) {
	w.Summary("barnabas_replication_follower_delay_seconds", "Time from the append of a record here until an in-sync follower has confirmed it.")
	for id, d := range s.sources.Followers() {
		w.Total(d.Records, d.Seconds, "follower", strconv.Itoa(int(id)))
	}
	disks := s.sources.Disks()
	w.Summary("barnabas_log_dir_probe_seconds", "Time of the small synced write that probes the directory once a second.")
	for dir, d := range disks {
		w.Total(d.Count, d.Sum.Seconds(), "dir", dir)
	}
	w.Gauge("barnabas_log_dir_probe_pending_seconds", "Age of the probe that has not ended, or 0. It grows while the disk hangs.")
	for dir, d := range disks {
		w.Float(d.Pending.Seconds(), "dir", dir)
	}
	w.Gauge("barnabas_broker_paused_ratio", "Recent fraction of time, from 0 to 1, in pauses of the process above 250 ms. Only in a cluster.")
	if percent := s.sources.Paused(); percent != nil {
		w.Float(float64(*percent) / 100)
	}
}
