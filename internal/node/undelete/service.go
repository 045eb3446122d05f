package undelete

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/share"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/positions"
	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	checkInterval = time.Second
	retryInterval = 30 * time.Second
	// maxExpiredAtOnce bounds one command of the controller.
	maxExpiredAtOnce = 1000
	// The store is asked for the objects of an expired topic after uploadWait, when no upload is under way, and then in each listInterval.
	uploadWait, listInterval = time.Minute, time.Hour
)

// Service is the work of one broker. All fields are required, and constant. Any goroutine may call its methods.
type Service struct {
	NodeID      int32
	Store       metadata.Store
	Logs        *log.Manager
	Config      func() *config.Config
	Clients     *activity.Table
	Creators    *sync.Map // of trafficapi.Creator, by topic id
	Groups      *group.Coordinator
	Positions   positions.Coordinators
	Shares      *share.Handlers
	Tiering     *tiering.Manager
	Peers       *brokerclient.Pool
	TopicConfig func(overrides map[string]string) *log.Config
	// ProtectedTopics are those whose content brokers trust.
	ProtectedTopics []string
	InCharge        func() bool // whether this broker does the work for the whole cluster
	Now             func() time.Time
	Logger          *slog.Logger

	deleting sync.Mutex // held while kept logs are deleted, so that a report comes after their files are gone

	listAt map[protocol.UUID]time.Time // when each expired topic is due; only forgetNames uses it
}

// Register adds the handlers of the service's methods.
func (s *Service) Register(mux *adminapi.Mux) {
	adminapi.HandlePaged(mux, adminapi.DeletedTopics, s.listDeleted)
	adminapi.HandlePaged(mux, adminapi.PurgeableTopics, s.listPurgeable)
	adminapi.Handle(mux, adminapi.KeptLogs, s.reportKeptLogs)
	adminapi.Handle(mux, adminapi.AllKeptLogs, s.reportAllKeptLogs)
	adminapi.HandlePaged(mux, adminapi.KeptPositions, s.reportPositions)
	adminapi.Handle(mux, adminapi.LowerKeptPositions, s.lowerGroups)
	adminapi.HandlePaged(mux, adminapi.GroupsBeyondEnds, s.Positions.Plan)
	adminapi.Handle(mux, adminapi.UsersOfTopics, s.reportUsers)
	adminapi.Handle(mux, adminapi.UndeleteTopic, s.undeleteTopic)
	adminapi.Handle(mux, adminapi.UndeleteRecords, s.undeleteRecords)
	adminapi.Handle(mux, adminapi.PurgeTopic, s.purgeTopic)
}

// Incidents returns nothing: a store that fails has an incident of its own.
func (s *Service) Incidents() []incident.Incident { return nil }

// WriteMetrics writes nothing.
func (s *Service) WriteMetrics(*exposition.Writer, bool) {}

// Run removes what has expired or was purged, until ctx ends. Each kind has a goroutine, so that a hanging disk or store holds up
// no other.
func (s *Service) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	tasks.Go(func() { s.repeat(ctx, "expiry", checkInterval, s.forgetExpired) })
	tasks.Go(func() { s.repeat(ctx, "purge of objects", checkInterval, s.deletePurgedObjects) })
	tasks.Go(func() { s.repeat(ctx, "expiry of names", retryInterval, s.forgetNames) })
	for pace.Sleep(ctx, pace.Coarse(checkInterval)) == nil {
		s.deleteKeptLogs()
	}
	tasks.Wait()
}

// repeat runs a task whenever this broker is in charge.
func (s *Service) repeat(ctx context.Context, name string, interval time.Duration, task func(context.Context) error) {
	pause := interval
	for pace.Sleep(ctx, pace.Coarse(pause)) == nil {
		pause = interval
		if !s.InCharge() {
			continue
		}
		if err := task(ctx); err != nil && ctx.Err() == nil {
			s.Logger.Warn("the cleanup of deleted topics has failed", "task", name, "err", err)
			pause = retryInterval
		}
	}
}

// expiryTime returns the time by which deleted topics expire. A test that advances the clock of the logs does not move it.
func (s *Service) expiryTime() time.Time {
	return time.UnixMilli(min(s.Now().UnixMilli(), s.Logs.ExpiryTime().UnixMilli()))
}

func (s *Service) forgetExpired(ctx context.Context) error {
	var ids []protocol.UUID
	nowMs := s.expiryTime().UnixMilli()
	for d := range s.Store.Image().DeletedTopics() {
		if nowMs >= d.ExpiryMs && len(ids) < maxExpiredAtOnce {
			ids = append(ids, d.Topic.ID)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, retryInterval)
	defer cancel()
	return s.Store.PurgeTopics(ctx, metadata.PurgeTopics{IDs: ids, Reason: metadata.PurgeExpired})
}

// forgetNames removes the expired topics that have no object in the store.
func (s *Service) forgetNames(ctx context.Context) error {
	now, listAt := s.Now(), map[protocol.UUID]time.Time{}
	var due []protocol.UUID
	for _, t := range s.Store.Image().ExpiredTopics() {
		at, isKnown := s.listAt[t.ID]
		if !isKnown {
			at = now.Add(uploadWait)
		} else if now.After(at) && len(due) < maxExpiredAtOnce {
			at, due = now.Add(listInterval), append(due, t.ID)
		}
		listAt[t.ID] = at
	}
	s.listAt = listAt
	if len(due) == 0 {
		return nil
	}
	empty, err := s.Tiering.TopicsWithoutObjects(ctx, due)
	if len(empty) == 0 {
		return err
	}
	return s.Store.PurgeTopics(ctx, metadata.PurgeTopics{IDs: empty, Reason: metadata.PurgeObjectsDeleted})
}

// deletePurgedObjects ends the purge of a topic only after a list without objects, because an upload may have been under way.
func (s *Service) deletePurgedObjects(ctx context.Context) (last error) {
	image := s.Store.Image()
	for _, id := range image.PurgedTopics() {
		isDone, err := s.Tiering.DeleteObjectsOf(ctx, id, image.Version())
		if isDone {
			err = s.Store.PurgeTopics(ctx, metadata.PurgeTopics{IDs: []protocol.UUID{id}, Reason: metadata.PurgeObjectsDeleted})
		}
		if err != nil {
			last = err
		}
	}
	return last
}

// deleteKeptLogs deletes the files that the metadata no longer needs. It reads the image after the list, so the image is never
// from before a topic existed.
func (s *Service) deleteKeptLogs() {
	s.deleting.Lock()
	defer s.deleting.Unlock()
	kept := s.Logs.KeptLogs()
	image, now := s.Store.Image(), s.expiryTime()
	byVerdict := map[keptFilesVerdict][]log.OldLog{}
	for _, k := range kept {
		isInService := false
		if t := image.TopicByID(k.TopicID); t != nil {
			l := s.Logs.Get(protocol.TopicPartition{Topic: t.Name, Partition: k.Partition})
			isInService = l != nil && l.TopicID() == k.TopicID
		}
		verdict := judgeKeptFiles(image, metadata.PartitionID{TopicID: k.TopicID, Partition: k.Partition}, s.NodeID, isInService, now)
		byVerdict[verdict] = append(byVerdict[verdict], k)
	}
	expired := s.Logs.DeleteKept(byVerdict[filesExpired], false)
	unneeded := s.Logs.DeleteKept(byVerdict[filesUnneeded], true)
	if expired+unneeded > 0 {
		s.Logger.Info("removed logs of deleted topics", "count", expired+unneeded)
	}
}
