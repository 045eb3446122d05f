package undelete

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// peerTimeout is how long a broker has for its report.
	peerTimeout = 3 * time.Second
	// commitTimeout bounds the time from the reports to the change of the metadata. holdTime is well above it.
	commitTimeout = 30 * time.Second
	holdTime      = 2 * time.Minute
	// purgeWait is how long a purge waits for the deletion of the objects.
	purgeWait = 3 * time.Second
)

func (s *Service) listDeleted(_ context.Context, may adminapi.Filter, _ adminapi.None) (all []adminapi.DeletedTopic, _ error) {
	if err := s.Store.Supports(metadata.Undelete); err != nil {
		return nil, err
	}
	for d := range s.Store.Image().DeletedTopics() {
		if t := d.Topic; may(acl.Describe, acl.Topic(t.Name)) {
			all = append(all, adminapi.DeletedTopic{Name: t.Name, ID: t.ID.String(), Partitions: len(t.Partitions), DeletionTimes: d.DeletionTimes,
				IsTiered: d.IsTiered(), HasKeys: t.IsEncrypted() || t.ObjectKey != nil})
		}
	}
	return all, nil
}

func parseID(text string) (protocol.UUID, error) {
	id, err := protocol.ParseUUID(text)
	if err != nil || id.IsZero() {
		return id, protocol.Errorf(protocol.ErrInvalidRequest, "%.30q is no topic id.", text)
	}
	return id, nil
}

// reportKeptLogs fails while this broker has not applied the deletion to its logs, because they would seem to be lost.
func (s *Service) reportKeptLogs(_ context.Context, _ adminapi.Filter, in adminapi.KeptLogsQuestion) ([]adminapi.KeptLog, error) {
	id, err := parseID(in.ID)
	if err != nil {
		return nil, err
	}
	if in.Holds {
		s.Logs.HoldKept(id, holdTime)
	}
	image := s.Store.Image()
	isBehind := image.TopicByID(id) != nil
	for l := range s.Logs.Logs() {
		isBehind = isBehind || l.TopicID() == id
	}
	if isBehind {
		return nil, protocol.Errorf(protocol.ErrRequestTimedOut, "This broker has not applied the deletion yet.")
	}
	if image.DeletedTopic(id) == nil {
		s.deleteKeptLogs() // for a purge
		if slices.ContainsFunc(s.Logs.Dirs(), func(d log.DirStatus) bool { return d.Err != nil }) {
			return nil, protocol.Errorf(protocol.ErrKafkaStorageError, "A data directory is offline.")
		}
	}
	logs := []adminapi.KeptLog{}
	for _, k := range s.Logs.KeptLogs() {
		if k.TopicID == id && k.HasFiles() {
			logs = append(logs, adminapi.KeptLog{Partition: k.Partition, LastEpoch: k.LastEpoch, MayBeShort: k.MayBeShort,
				OffsetRange: metadata.OffsetRange{From: k.StartOffset, To: k.EndOffset}})
		}
	}
	return logs, nil
}

// askBrokers returns the reports of the unfenced brokers that respond in time.
func (s *Service) askBrokers(ctx context.Context, question adminapi.KeptLogsQuestion) map[int32][]adminapi.KeptLog {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	type report struct {
		broker int32
		logs   []adminapi.KeptLog
		err    error
	}
	brokers := slices.DeleteFunc(slices.Clone(s.Store.Image().Brokers()), func(b *metadata.Broker) bool { return b.Fenced })
	responses := make(chan report, len(brokers))
	for _, b := range brokers {
		go func() { // it is not waited for, because this broker's own disk may hang
			logs, err := s.askBroker(ctx, b.ID, question)
			responses <- report{broker: b.ID, logs: logs, err: err}
		}()
	}
	reports := map[int32][]adminapi.KeptLog{}
	for range brokers {
		select {
		case r := <-responses:
			if r.err == nil {
				reports[r.broker] = r.logs
			}
		case <-ctx.Done():
			return reports
		}
	}
	return reports
}

func (s *Service) askBroker(ctx context.Context, id int32, question adminapi.KeptLogsQuestion) ([]adminapi.KeptLog, error) {
	if id == s.NodeID {
		return s.reportKeptLogs(ctx, nil, question)
	}
	return adminapi.KeptLogs.Call(ctx, s.Peers.Broker(id), question)
}

// catchUp makes the image as new as the controller's, because a command has no second try.
func (s *Service) catchUp(ctx context.Context) (*metadata.Image, error) {
	err := s.Store.Supports(metadata.Undelete)
	if err == nil {
		err = s.Store.CatchUp(ctx)
	}
	return s.Store.Image(), err
}

// checkProtected requires a permission on a topic whose content brokers trust, or whose name collides with that of such a topic.
func (s *Service) checkProtected(may adminapi.Filter, op acl.Operation, topic string) error {
	for _, protected := range s.ProtectedTopics {
		collides := strings.ReplaceAll(protected, ".", "_") == strings.ReplaceAll(topic, ".", "_")
		if collides && !may(op, acl.Topic(protected)) {
			return protocol.Errorf(protocol.ErrTopicAuthorizationFailed, "This user lacks %s on the protected topic '%s'.", op.Name(), protected)
		}
	}
	return nil
}

func (s *Service) undeleteTopic(ctx context.Context, may adminapi.Filter, in adminapi.TopicUndelete) (plan adminapi.UndeletePlan, _ error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	id, err := parseID(in.ID)
	if err != nil {
		return plan, err
	}
	image, err := s.catchUp(ctx)
	if err != nil {
		return plan, err
	}
	d := image.DeletedTopic(id)
	if d == nil || d.Topic.Name != in.DeletedName {
		return plan, protocol.Errorf(protocol.ErrUnknownTopicID, "No deleted topic has this id and name.")
	}
	if err := cmp.Or(s.checkProtected(may, acl.Write, in.Name), s.checkProtected(may, acl.Write, in.DeletedName)); err != nil {
		return plan, err
	}
	plan = planTopic(d, s.askBrokers(ctx, adminapi.KeptLogsQuestion{ID: in.ID, Holds: !in.ValidateOnly}))
	command := metadata.UndeleteTopic{ID: id, DeletedMs: d.DeletedMs, Name: in.Name, ValidateOnly: in.ValidateOnly}
	for _, p := range plan.Partitions {
		if !p.IsComplete && !in.AcceptLoss && !in.ValidateOnly {
			return plan, protocol.Errorf(protocol.ErrInvalidRequest, "Partition %d may lack records, and the loss is not accepted.", p.Partition)
		}
		command.InSync = append(command.InSync, p.Brokers)
	}
	return plan, s.Store.UndeleteTopic(ctx, command)
}

// undeleteRecords brings back what a tiered topic has dropped, and lifts the retention that would drop it again.
func (s *Service) undeleteRecords(ctx context.Context, may adminapi.Filter, in adminapi.RecordsUndelete) (plan adminapi.RecordsUndeletePlan, _ error) {
	if err := s.checkProtected(may, acl.AlterConfigs, in.Topic); err != nil {
		return plan, err
	}
	image, err := s.catchUp(ctx)
	if err != nil {
		return plan, err
	}
	t := image.Topic(in.Topic)
	if t == nil {
		return plan, protocol.Errorf(protocol.ErrUnknownTopicOrPartition, "No topic and no deleted topic has this name.")
	}
	if !image.IsTiered(t.Name) {
		return plan, protocol.Errorf(protocol.ErrInvalidRequest, "The topic exists and is not tiered, so no dropped record can come back.")
	}
	dropped, err := s.Tiering.FindDropped(ctx, t, in.SinceMs)
	if err != nil {
		return plan, err
	}
	plan = adminapi.RecordsUndeletePlan{Ranges: []adminapi.UndeletedRange{}, Settings: map[string]string{}}
	cfg := s.TopicConfig(image.Config(metadata.TopicResource, t.Name))
	for _, d := range dropped {
		r := d.Describe()
		plan.Ranges = append(plan.Ranges, r)
		maps.Copy(plan.Settings, unlimitedRetention(cfg, time.UnixMilli(r.OldestMs), d.TotalSize(), s.Now()))
	}
	if len(dropped) == 0 {
		return plan, nil
	}
	settings := plan.Settings
	if in.KeepsRetention {
		settings = nil
	}
	if in.ValidateOnly {
		return plan, s.setSettings(ctx, t.Name, settings, true)
	}
	return plan, s.extend(ctx, t.Name, settings, func() ([]metadata.RemoteLogExtension, error) { return s.Tiering.PrepareExtensions(ctx, dropped) })
}

// extend uploads the manifests, changes the settings, and then adds the records. So a store that fails changes nothing, and each
// leader has the longer retention before it has the records. A change that has timed out may still add them, so the settings stay.
func (s *Service) extend(ctx context.Context, topic string, settings map[string]string, upload func() ([]metadata.RemoteLogExtension, error)) error {
	extensions, err := upload()
	if err != nil {
		return err
	}
	if err := s.setSettings(ctx, topic, settings, false); err != nil {
		return err
	}
	err = s.Store.UndeleteRecords(ctx, extensions)
	if err == nil || len(settings) == 0 {
		return err
	}
	cause := cmp.Or(request.MessageOf(err), new("The records may not have come back."))
	changed := strings.Join(slices.Sorted(maps.Keys(settings)), " and ")
	return protocol.Errorf(request.CodeOf(err), "%s The command has already changed %s, and the topic keeps that longer retention.", *cause, changed)
}

func (s *Service) setSettings(ctx context.Context, topic string, settings map[string]string, validateOnly bool) error {
	if len(settings) == 0 {
		return nil
	}
	alteration := metadata.ConfigAlteration{Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: topic}}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		alteration.Changes = append(alteration.Changes, metadata.ConfigChange{Name: key, Value: new(settings[key])})
	}
	results, err := s.Store.IncrementalAlterConfigs(ctx,
		metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{alteration}, ValidateOnly: validateOnly})
	if err != nil {
		return err
	}
	return results[0].Err
}

// purgeTopic returns when the running brokers have deleted the files. It can be repeated.
func (s *Service) purgeTopic(ctx context.Context, may adminapi.Filter, in adminapi.TopicPurge) (result adminapi.PurgeResult, _ error) {
	if err := s.checkProtected(may, acl.Delete, in.Name); err != nil {
		return result, err
	}
	id, err := parseID(in.ID)
	if err != nil {
		return result, err
	}
	before, err := s.catchUp(ctx)
	if err != nil {
		return result, err
	}
	d := before.DeletedTopic(id)
	if d != nil && d.Topic.Name != in.Name {
		return result, protocol.Errorf(protocol.ErrInvalidRequest, "The deleted topic with this id has another name.")
	}
	if err := s.Store.PurgeTopics(ctx, metadata.PurgeTopics{IDs: []protocol.UUID{id}, Reason: metadata.PurgeRequested}); err != nil {
		return result, err
	}
	result = adminapi.PurgeResult{AbsentBrokers: []int32{}, UsesStore: before.BucketOwnership().State != metadata.BucketUnclaimed}
	reports := s.askBrokers(ctx, adminapi.KeptLogsQuestion{ID: in.ID})
	for _, b := range s.Store.Image().Brokers() {
		if logs, hasResponded := reports[b.ID]; !hasResponded || len(logs) > 0 {
			result.AbsentBrokers = append(result.AbsentBrokers, b.ID)
		}
	}
	if in.AwaitsObjects {
		s.awaitObjectDeletion(ctx)
	}
	result.AwaitsStore = len(s.Store.Image().PurgedTopics()) > 0
	return result, nil
}

// awaitObjectDeletion waits until the objects of all purged topics are gone, but at most for purgeWait.
func (s *Service) awaitObjectDeletion(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, purgeWait)
	defer cancel()
	for len(s.Store.Image().PurgedTopics()) > 0 {
		if pace.Sleep(ctx, checkInterval/10) != nil {
			return
		}
	}
}
