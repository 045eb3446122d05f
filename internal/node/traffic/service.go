package traffic

import (
	"context"
	"iter"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

const fileName = ".barnabas-topic-use"

// Options of a Service.
type Options struct {
	Clients    *activity.Table
	Image      func() *metadata.Image
	Partitions func() iter.Seq[*replication.Partition]
	FS         env.FS
	Dir        string // for the file
	NoSync     bool
	Logger     *slog.Logger
}

// Service serves the traffic of one broker. It is safe for concurrent use.
type Service struct {
	opts       Options
	saving     sync.WaitGroup
	saveFailed bool // used only by the goroutine that saves

	mu           sync.Mutex
	ledger       *ledger
	version      int64 // of the metadata that the ledger has; -1 before the first
	partitions   map[*replication.Traffic]*partition
	older, newer time.Time // when the previous and the present interval began
}

// partition has earlier values of the counters of a partition that has had traffic.
type partition struct {
	protocol.TopicPartition
	topicID            protocol.UUID
	older, newer, seen counts // seen is as of the last observation
}

type counts struct{ produces, recordsIn, bytesIn, bytesOut int64 }

func countsOf(t *replication.Traffic) counts {
	return counts{t.Produces.Load(), t.MessagesIn.Load(), t.BytesIn.Load(), t.BytesOut.Load()}
}

// Open reads the file. The caller must call Close after the broker has closed its connections.
func Open(opts Options) *Service {
	now := time.Now()
	content, _ := env.ReadFile(opts.FS, filepath.Join(opts.Dir, fileName)) // without it, the use of topics is known from now on
	return &Service{opts: opts, ledger: decodeLedger(content, now.UnixMilli()), version: -1,
		partitions: map[*replication.Traffic]*partition{}, older: now, newer: now}
}

// Run begins an interval every 15 seconds until ctx ends. Only Close waits for the file, so that a disk that hangs does not delay
// the hand-over of partitions.
func (s *Service) Run(ctx context.Context) {
	s.saving.Go(func() { s.keepSaved(ctx) })
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(activity.Interval):
		}
		now := time.Now()
		s.opts.Clients.Advance(now)
		s.mu.Lock()
		s.observeLocked()
		s.older, s.newer = s.newer, now
		for _, p := range s.partitions {
			p.older, p.newer = p.newer, p.seen
		}
		s.mu.Unlock()
	}
}

// keepSaved saves as soon as a client begins to use a topic, so that a crash does not hide the only use in a long time. The pause
// between two writes grows with the size of the file.
func (s *Service) keepSaved(ctx context.Context) {
	for {
		pause := 250*time.Millisecond + time.Duration(s.save(false))*5*time.Microsecond
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		select {
		case <-ctx.Done():
			return
		case <-s.opts.Clients.NewFlows():
		case <-time.After(activity.Interval):
		}
	}
}

// Close saves the exact times. The context of Run must have ended.
func (s *Service) Close() {
	s.saving.Wait()
	s.mu.Lock()
	hasServed := s.version >= 0 // after a failed start, the metadata may be incomplete
	s.mu.Unlock()
	if hasServed {
		s.save(true)
	}
}

// save writes the file if that is due, and returns the number of bytes.
func (s *Service) save(isFinal bool) int {
	var content []byte
	s.mu.Lock()
	s.observeLocked()
	s.ledger.IsFinal = isFinal
	isDue := s.ledger.isDirty || s.saveFailed || (isFinal && len(s.ledger.Topics) > 0)
	if isDue {
		content = s.ledger.encode()
	}
	s.mu.Unlock()
	if !isDue {
		return 0
	}
	path := filepath.Join(s.opts.Dir, fileName)
	err := privatefile.ReplaceOn(s.opts.FS, path, content, privatefile.Options{NoSync: s.opts.NoSync})
	if err != nil {
		_ = s.opts.FS.Remove(path) // the old file would hide a use
		if !s.saveFailed {
			s.opts.Logger.Info("cannot save when topics were last used; a restart would forget it", "reason", incident.Reason(err))
		}
	}
	s.saveFailed = err != nil
	return len(content)
}

// observeLocked brings the ledger up to date. The counters of a replica that has moved away stay until its topic is deleted.
func (s *Service) observeLocked() {
	awaited := map[string]bool{}
	for p := range s.opts.Partitions() {
		if !awaited[p.Topic] && p.HasWaitingConsumer() {
			awaited[p.Topic] = true
		}
		if countsOf(p.Traffic) != (counts{}) && s.partitions[p.Traffic] == nil {
			s.partitions[p.Traffic] = &partition{TopicPartition: p.TopicPartition, topicID: p.TopicID}
		}
	}
	image := s.opts.Image()
	s.ledger.setTime(time.Now().UnixMilli())
	if image.Version() != s.version {
		s.version = image.Version()
		s.ledger.setTopics(image.Topics())
	}
	for topic := range awaited {
		s.ledger.noteUse(topic)
	}
	for counters, p := range s.partitions {
		if now := countsOf(counters); now != p.seen {
			p.seen = now
			s.ledger.noteUse(p.Topic)
		}
		t := image.Topic(p.Topic)
		isDeleted := t == nil || (!p.topicID.IsZero() && t.ID != p.topicID)
		if isDeleted {
			delete(s.partitions, counters)
		}
	}
}

// Register adds the methods that report clients and topics.
func (s *Service) Register(mux *adminapi.Mux) {
	adminapi.HandlePaged(mux, adminapi.Clients, s.listClients)
	adminapi.Handle(mux, adminapi.TopicTraffic, s.describeTopics)
}

func (s *Service) listClients(_ context.Context, may adminapi.Filter, _ adminapi.None) ([]trafficapi.Client, error) {
	clients := s.opts.Clients.Clients(time.Now())
	for _, c := range clients {
		if e := c.LastError; e != nil && slices.ContainsFunc(e.Names, func(name acl.Resource) bool { return !may(acl.Describe, name) }) {
			e.Resource, e.Reason = "", ""
		}
	}
	return clients, nil
}

func (s *Service) describeTopics(_ context.Context, may adminapi.Filter, in adminapi.Topics) (map[string]trafficapi.Topic, error) {
	topics := s.topics(in.Names)
	if !may(acl.Describe, acl.Cluster()) {
		return topics, nil
	}
	clients, isPartial := s.opts.Clients.TopicClients(in.Names, time.Now())
	for name, t := range topics {
		t.Clients, t.MoreClients = trafficapi.SumTopicClients(clients[name])
		t.ShowsClients, t.MoreClients = true, t.MoreClients || isPartial
		topics[name] = t
	}
	return topics, nil
}

// topics returns the reports on those of the topics that exist, without their clients.
func (s *Service) topics(names []string) map[string]trafficapi.Topic {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.observeLocked()
	topics := map[string]trafficapi.Topic{}
	for _, name := range names {
		if e := s.ledger.Topics[name]; e != nil {
			t := trafficapi.Topic{ID: e.ID, Partitions: map[int32]trafficapi.Rates{}, Use: e.Use}
			t.Use.Holders = slices.Clone(e.Holders)
			topics[name] = t
		}
	}
	seconds := max(1, time.Since(s.older).Seconds())
	for _, p := range s.partitions {
		if t, isWanted := topics[p.Topic]; isWanted && p.seen != p.older {
			t.Partitions[p.Partition] = trafficapi.Rates{RecordsIn: float64(p.seen.recordsIn-p.older.recordsIn) / seconds,
				BytesIn: float64(p.seen.bytesIn-p.older.bytesIn) / seconds, BytesOut: float64(p.seen.bytesOut-p.older.bytesOut) / seconds}
		}
	}
	return topics
}

// Incidents returns nothing: the watch reads the troubles of clients itself.
func (s *Service) Incidents() []incident.Incident { return nil }
