package undelete

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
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
		if k.TopicID == id && s.Logs.HasFiles(k) {
			logs = append(logs, describeKept(k))
		}
	}
	return logs, nil
}

func describeKept(k log.OldLog) adminapi.KeptLog {
	return adminapi.KeptLog{Partition: k.Partition, LastEpoch: k.LastEpoch, MayBeShort: k.MayBeShort,
		OffsetRange: metadata.OffsetRange{From: k.StartOffset, To: k.EndOffset}}
}

// askBrokers returns the reports of the unfenced brokers that respond in time.
func askBrokers[In, Out any](ctx context.Context, s *Service, method adminapi.Method[In, Out], local adminapi.Handler[In, Out], question In) map[int32]Out {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	type report struct {
		broker int32
		logs   Out
		err    error
	}
	brokers := slices.DeleteFunc(slices.Clone(s.Store.Image().Brokers()), func(b *metadata.Broker) bool { return b.Fenced })
	responses := make(chan report, len(brokers))
	for _, b := range brokers {
		go func() { // it is not waited for, because this broker's own disk may hang
			r := report{broker: b.ID}
			if b.ID == s.NodeID {
				r.logs, r.err = local(ctx, nil, question)
			} else {
				r.logs, r.err = method.Call(ctx, s.Peers.Broker(b.ID), question)
			}
			responses <- r
		}()
	}
	reports := map[int32]Out{}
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
	if d == nil || d.Topic.Name != in.Name {
		return plan, protocol.Errorf(protocol.ErrUnknownTopicID, "No deleted topic has this id and name.")
	}
	if err := s.checkProtected(may, acl.Write, in.Name); err != nil {
		return plan, err
	}
	replaces, err := s.checkReplacement(may, in)
	if err != nil {
		return plan, err
	}
	plan = planTopic(d, askBrokers(ctx, s, adminapi.KeptLogs, s.reportKeptLogs, adminapi.KeptLogsQuestion{ID: in.ID, Holds: !in.ValidateOnly}))
	plan.IsCompacted = s.Config().Topic(d.Config).Compact
	command := metadata.UndeleteTopic{ID: id, DeletedMs: d.DeletedMs, Name: in.Name, Replaces: replaces, ValidateOnly: in.ValidateOnly}
	for _, p := range plan.Partitions {
		if !p.IsComplete && !in.AcceptLoss && !in.ValidateOnly {
			return plan, protocol.Errorf(protocol.ErrInvalidRequest, "Partition %d may lack records, and the loss is not accepted.", p.Partition)
		}
		command.InSync = append(command.InSync, p.Brokers)
		command.MayLackRecords = command.MayLackRecords || !p.IsComplete
	}
	plan.AbortsTransactions = command.MayLackRecords || d.HasMarker(metadata.AnyProducer)
	if command.MayLackRecords && !in.ValidateOnly {
		if err := s.clampGroupOffsets(ctx, command, plan.ShortenedEnds(in.ID)); err != nil {
			return plan, err
		}
	}
	return plan, s.Store.UndeleteTopic(ctx, command)
}

// checkReplacement returns the topic that an undelete deletes, or zero. It checks what DeleteTopics does.
func (s *Service) checkReplacement(may adminapi.Filter, in adminapi.TopicUndelete) (none protocol.UUID, _ error) {
	switch {
	case in.Replaces == "":
		return none, nil
	case !may(acl.Delete, acl.Topic(in.Name)):
		return none, protocol.Errorf(protocol.ErrTopicAuthorizationFailed, "Another topic has the name, and this user lacks Delete on it.")
	case !s.Config().Broker().Topics.DeleteEnable:
		return none, protocol.Errorf(protocol.ErrTopicDeletionDisabled, "Another topic has the name, and delete.topic.enable is false.")
	}
	return parseID(in.Replaces)
}

// undeleteRecords brings back what a tiered topic has dropped, unless its retention would drop it again.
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
		return plan, protocol.Errorf(protocol.ErrUnknownTopicOrPartition, "No topic has this name.")
	}
	if !image.IsTiered(t.Name) {
		return plan, protocol.Errorf(protocol.ErrInvalidRequest, "The topic is not tiered, so no dropped record can come back.")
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
	if len(dropped) == 0 || in.ValidateOnly {
		return plan, nil
	}
	if len(plan.Settings) > 0 {
		return plan, protocol.Errorf(protocol.ErrPolicyViolation, "The retention of the topic would drop these records again.")
	}
	extensions, err := s.Tiering.PrepareExtensions(ctx, dropped)
	if err != nil {
		return plan, err
	}
	return plan, s.Store.UndeleteRecords(ctx, extensions)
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
	d, expired := before.DeletedTopic(id), before.ExpiredTopic(id)
	if (d != nil && d.Topic.Name != in.Name) || (expired != nil && expired.Name != in.Name) {
		return result, protocol.Errorf(protocol.ErrInvalidRequest, "The deleted topic with this id has another name.")
	}
	if err := s.Store.PurgeTopics(ctx, metadata.PurgeTopics{IDs: []protocol.UUID{id}, Reason: metadata.PurgeRequested}); err != nil {
		return result, err
	}
	result = adminapi.PurgeResult{AbsentBrokers: []int32{}, UsesStore: before.BucketOwnership().State != metadata.BucketUnclaimed}
	reports := askBrokers(ctx, s, adminapi.KeptLogs, s.reportKeptLogs, adminapi.KeptLogsQuestion{ID: in.ID})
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
