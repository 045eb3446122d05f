// Package damage shows operators the damaged records of a broker's replicas, and lets them give up those of which no replica has a good
// copy. Package log finds the damage, and package replication repairs it. Any goroutine may call a [Service].
package damage

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// Service has the incidents, the metrics and the methods about damage. All fields are required.
type Service struct {
	NodeID   int32
	Logs     *log.Manager
	Replicas *replication.Manager
	Now      func() time.Time // the clock of the logs
	Logger   *slog.Logger
}

// Run returns at once, because the service has no background work.
func (s *Service) Run(context.Context) {}

// Register adds the methods of `barnabas topic accept-loss`.
func (s *Service) Register(mux *adminapi.Mux) {
	adminapi.HandlePaged(mux, adminapi.ListDamage, s.list)
	adminapi.Handle(mux, adminapi.InspectLoss, s.inspect)
	adminapi.Handle(mux, adminapi.AcceptLoss, s.accept)
}

// WriteMetrics writes how much is damaged now, and how much has been.
func (s *Service) WriteMetrics(w *exposition.Writer, _ bool) {
	var offsets int64
	for _, d := range s.Logs.Damage() {
		offsets += d.To - d.From
	}
	w.Gauge("barnabas_log_damaged_offsets", "Offsets that this broker's replicas cannot serve, because their records are damaged.", offsets)
	w.Counter("barnabas_log_damaged_offsets_found_total", "Offsets that were found damaged since the start, including those that are repaired.",
		s.Logs.DamageHistory().FoundOffsets)
}

var stateNames = map[replication.RepairState]string{
	replication.Repairing:          adminapi.DamageIsRepairing,
	replication.WaitingForReplicas: adminapi.DamageIsWaiting,
	replication.NoGoodCopy:         adminapi.DamageIsLost,
	replication.Blocked:            adminapi.DamageIsBlocked,
}

// joinAdjacent joins adjacent ranges in one state. Each replica has found its damage in other pieces, and a tool must see that they
// are the same offsets.
func joinAdjacent(repairs []replication.Repair) (joined []replication.Repair) {
	for _, r := range repairs {
		if n := len(joined) - 1; n >= 0 && joined[n].Partition == r.Partition && joined[n].To == r.From && joined[n].State == r.State {
			joined[n].To = r.To
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

func (s *Service) list(_ context.Context, _ adminapi.Filter, topics adminapi.Topics) (all []adminapi.Damage, _ error) {
	for _, r := range joinAdjacent(s.Replicas.Repairs()) {
		l := s.Logs.Get(r.Partition)
		if l != nil && slices.Contains(topics.Names, r.Partition.Topic) {
			all = append(all, adminapi.Damage{DamagedPartition: nameOf(l), OffsetRange: metadata.OffsetRange{From: r.From, To: r.To},
				State: stateNames[r.State], WaitingFor: r.WaitingFor, Problem: r.Problem})
		}
	}
	return all, nil
}

func nameOf(l *log.Log) adminapi.DamagedPartition {
	name := adminapi.DamagedPartition{Topic: l.Partition().Topic, Partition: l.Partition().Partition}
	if id := l.TopicID(); !id.IsZero() {
		name.TopicID = id.String()
	}
	return name
}

func (s *Service) logOf(name adminapi.DamagedPartition) (*log.Log, error) {
	l := s.Logs.Get(protocol.TopicPartition{Topic: name.Topic, Partition: name.Partition})
	if l == nil || nameOf(l) != name {
		return nil, protocol.Errorf(protocol.ErrUnknownTopicOrPartition, "this broker has no such replica")
	}
	return l, nil
}

func (s *Service) inspect(ctx context.Context, _ adminapi.Filter, name adminapi.DamagedPartition) (losses []adminapi.Loss, _ error) {
	l, err := s.logOf(name)
	if err != nil {
		return nil, err
	}
	s.Replicas.RetryRepairs(ctx, l)
	var lost []log.OffsetRange
	for _, r := range joinAdjacent(s.Replicas.RepairsOf(l)) {
		if r.State == replication.NoGoodCopy {
			lost = append(lost, log.OffsetRange{From: r.From, To: r.To})
		}
	}
	inspected, err := l.InspectLosses(lost)
	if errors.Is(err, log.ErrTooManyMarkers) {
		return nil, protocol.Errorf(protocol.ErrInvalidTxnState, "%v; only the deletion of all records up to the damage lets readers go on", err)
	} else if errors.Is(err, log.ErrDamaged) {
		return nil, protocol.Errorf(protocol.ErrKafkaStorageError, "more damage was found, so run the command again: %v", err)
	} else if err != nil {
		return nil, protocol.Errorf(protocol.ErrKafkaStorageError, "the records around the damage cannot be read: %v", err)
	}
	for _, r := range inspected {
		loss := adminapi.Loss{DamagedPartition: name, OffsetRange: metadata.OffsetRange(r.OffsetRange), MayHoldMarker: r.MayHoldMarker,
			MayHoldTombstone: l.Config().Compact}
		for _, m := range r.Markers {
			loss.Markers = append(loss.Markers, adminapi.LostMarker(m))
		}
		losses = append(losses, loss)
	}
	return losses, nil
}

var errNotLost = protocol.Errorf(protocol.ErrInvalidRequest, "these offsets are not known to be lost: another replica or the object store may have them")

// A request waits for a repair of its offsets that is under way, at most repairChecks times for repairPause.
const (
	repairChecks = 100
	repairPause  = 100 * time.Millisecond
)

// accept gives up what is still damaged among the offsets of a request. It does not trust the tool's plan: this broker asks all
// sources again, and each must respond that it has no good copy.
//
// The tool calls one replica after the other. As soon as the first has written its markers, the repair here can copy them. So some
// or all of the offsets may be intact again, or that copy may be under way. Neither is an error.
func (s *Service) accept(ctx context.Context, _ adminapi.Filter, loss adminapi.Loss) (none adminapi.None, _ error) {
	markers, err := checkMarkers(loss)
	if err != nil {
		return none, err
	}
	l, err := s.logOf(loss.DamagedPartition)
	if err != nil {
		return none, err
	}
	s.Replicas.RetryRepairs(ctx, l)
	for checks := 0; checks < repairChecks && ctx.Err() == nil; {
		left := slices.DeleteFunc(joinAdjacent(s.Replicas.RepairsOf(l)), func(r replication.Repair) bool { return r.To <= loss.From || loss.To <= r.From })
		if len(left) == 0 {
			return none, nil
		}
		mayHaveCopy := func(r replication.Repair) bool {
			return r.State == replication.WaitingForReplicas || r.State == replication.Blocked
		}
		if slices.ContainsFunc(left, mayHaveCopy) {
			break
		}
		err := log.ErrRepairOutdated
		if r := left[0]; r.State == replication.NoGoodCopy {
			err = s.giveUp(l, log.OffsetRange{From: max(r.From, loss.From), To: min(r.To, loss.To)}, markers)
		}
		if errors.Is(err, log.ErrRepairOutdated) {
			checks++
			_ = pace.Sleep(ctx, repairPause) // the loop checks ctx
		} else if err != nil {
			return none, protocol.Errorf(protocol.ErrKafkaStorageError, "%v", err)
		}
	}
	return none, cmp.Or(ctx.Err(), error(errNotLost))
}

// giveUp gives up a range with those of the markers that belong into it.
func (s *Service) giveUp(l *log.Log, lost log.OffsetRange, markers []log.LostMarker) error {
	markers = slices.DeleteFunc(slices.Clone(markers), func(m log.LostMarker) bool { return m.Offset < lost.From || m.Offset >= lost.To })
	if err := l.AcceptLoss(lost, markers); err != nil {
		return err
	}
	s.Logger.Warn("an operator has given up damaged records, and readers now pass them", "partition", l.Partition(),
		"firstOffset", lost.From, "lastOffset", lost.To-1, "markersWritten", len(markers))
	return nil
}

// checkMarkers returns the markers of a request, or an error if the log could not store them.
func checkMarkers(loss adminapi.Loss) (markers []log.LostMarker, _ error) {
	if loss.From >= loss.To {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "%d to %d is no range of offsets", loss.From, loss.To)
	}
	next := loss.From
	for _, m := range loss.Markers {
		isInOrder := next <= m.Offset && m.Offset < loss.To
		hasOutcome := slices.Contains([]string{log.Committed, log.Aborted, log.UnknownOutcome}, m.Outcome)
		if !isInOrder || !hasOutcome || m.ProducerID < 0 || m.ProducerEpoch < 0 {
			return nil, protocol.Errorf(protocol.ErrInvalidRequest, "the marker for offset %d is invalid, or is out of order", m.Offset)
		}
		markers, next = append(markers, log.LostMarker(m)), m.Offset+1
	}
	return markers, nil
}
