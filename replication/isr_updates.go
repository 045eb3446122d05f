package replication

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Controller decides on the ISR changes that leaders propose. [metadata.Store] implements it.
type Controller interface {
	AlterPartition(ctx context.Context, c metadata.AlterPartition) ([]metadata.AlterPartitionResult, error)
}

// isrUpdates sends the controller the ISR changes proposed for partitions that this broker leads. Only one request is in
// flight at a time. Proposals made during a request are sent with the next one.
type isrUpdates struct {
	manager *Manager
	wake    chan struct{} // holds one token while proposals are pending

	mu      sync.Mutex
	pending map[*Partition]isrUpdate // proposals not yet sent; at most one per partition

	shrinks, expands atomic.Int64 // ISR changes that the controller has accepted
	failures         atomic.Int64
}

// ISRChanges returns the number of ISR shrinks and expansions made by partition leaders on this broker.
func (m *Manager) ISRChanges() (shrinks, expands int64) {
	return m.isrs.shrinks.Load(), m.isrs.expands.Load()
}

// FailedISRChanges returns the number of ISR changes for which the controller has returned an error.
func (m *Manager) FailedISRChanges() int64 { return m.isrs.failures.Load() }

type isrUpdate struct {
	leaderEpoch int32
	proposal    *isrProposal
}

func newISRUpdates(m *Manager) *isrUpdates {
	return &isrUpdates{manager: m, wake: make(chan struct{}, 1), pending: map[*Partition]isrUpdate{}}
}

func (u *isrUpdates) enqueue(p *Partition, leaderEpoch int32, isrChange *isrProposal) {
	u.mu.Lock()
	u.pending[p] = isrUpdate{leaderEpoch, isrChange}
	u.mu.Unlock()
	select {
	case u.wake <- struct{}{}:
	default:
	}
}

// The backoff before a failed request to the controller is retried, and the timeout of each request.
const (
	isrRetryBackoff   = 50 * time.Millisecond
	isrRequestTimeout = 10 * time.Second
)

// run sends proposals to the controller until ctx ends.
func (u *isrUpdates) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-u.wake:
		}
		backoff := pace.Backoff{First: isrRetryBackoff, Max: 20 * isrRetryBackoff}
		for failures := 1; !u.sendPending(ctx); failures++ {
			if pace.Sleep(ctx, backoff.After(failures)) != nil {
				return
			}
		}
	}
}

// sendPending sends the pending proposals. It returns false if any proposal must be retried or has been postponed.
func (u *isrUpdates) sendPending(ctx context.Context) (done bool) {
	r, waits := u.nextRequest()
	if r == nil {
		return !waits
	}
	ctx, cancel := context.WithTimeout(ctx, isrRequestTimeout)
	defer cancel()
	return r.HandleResponse(u.manager.opts.Controller.AlterPartition(ctx, r.AlterPartition)) && !waits
}

// ISRRequest is an AlterPartition request with the ISR changes that this broker's partition leaders propose.
type ISRRequest struct {
	metadata.AlterPartition
	updates *isrUpdates
	asked   []*Partition // the partitions in the request, in the same order
	pending map[*Partition]isrUpdate
}

// nextRequest returns the request to send now, or nil if there is none. If it has postponed a proposal, waits is true, and the caller
// must try again later.
//
// A proposal is postponed in three cases:
//
//   - The leader's log has failed. Its followers cannot fetch, but they must stay in the ISR, because one of them has to take
//     over.
//   - The proposal removes a follower while a disk of this broker stalls. That follower may soon be needed as the leader.
//   - A metadata change is held up on this broker, so the replica's role or settings may be out of date (Options.IsOutdated).
//
// A postponed proposal must not be discarded. The leader makes no other proposal until this one has a response, so it could not change
// the ISR after it has recovered. Also, an earlier attempt may have reached the controller, and only its response was lost.
func (u *isrUpdates) nextRequest() (r *ISRRequest, waits bool) {
	u.mu.Lock()
	pending := u.pending
	u.pending = map[*Partition]isrUpdate{}
	u.mu.Unlock()
	r = &ISRRequest{updates: u, pending: pending}
	needsSuccessors := u.manager.opts.HasStalledDisk != nil && u.manager.opts.HasStalledDisk()
	for p, update := range pending {
		switch {
		case !p.isOutdated() && !p.awaitsResponseTo(update): // obsolete, so it is dropped
		case p.isOutdated(), p.Err() != nil, needsSuccessors && !update.proposal.isExpansion:
			u.requeue(pending, p)
			waits = true
		default:
			r.asked = append(r.asked, p)
		}
	}
	if len(r.asked) == 0 {
		return nil, waits
	}
	slices.SortFunc(r.asked, func(p, q *Partition) int {
		return cmp.Or(strings.Compare(p.Topic, q.Topic), cmp.Compare(p.Partition, q.Partition))
	})
	r.Broker, r.Epoch = u.manager.opts.BrokerID, u.manager.opts.BrokerEpoch()
	for _, p := range r.asked {
		update := pending[p]
		change := metadata.ISRChange{
			TopicID: p.TopicID, Partition: p.Partition, LeaderEpoch: update.leaderEpoch, PartitionEpoch: update.proposal.partitionEpoch,
			ISR: make([]metadata.ISRMember, len(update.proposal.isr)), IsAfterDataLoss: update.proposal.isAfterDataLoss,
		}
		if p.TopicID.IsZero() {
			change.TopicID = metadata.IDOfName(p.Topic)
		}
		for i, broker := range update.proposal.isr {
			change.ISR[i] = metadata.ISRMember{Broker: broker, Epoch: update.proposal.brokerEpochs[i]}
			if broker == r.Broker {
				change.ISR[i].Epoch = r.Epoch
			}
		}
		r.Partitions = append(r.Partitions, change)
	}
	return r, waits
}

// HandleResponse processes the controller's response. It reports false if a proposal must be sent again.
func (r *ISRRequest) HandleResponse(results []metadata.AlterPartitionResult, err error) (done bool) {
	if err != nil || len(results) != len(r.asked) {
		r.updates.manager.opts.Logger.Warn("the controller did not respond to an ISR change, will try again", "partitions", len(r.asked), "err", err)
		r.updates.requeue(r.pending, r.asked...)
		return false
	}
	done = true
	grown, shrunk := 0, 0
	for i, result := range results {
		p := r.asked[i]
		update := r.pending[p]
		if !p.handleISRResponse(update, result) {
			r.updates.requeue(r.pending, p)
			done = false
		}
		switch {
		case !update.isApplied(result), update.proposal.isRelease:
		case update.proposal.isExpansion:
			grown++
		default:
			shrunk++
		}
	}
	if grown+shrunk > 0 {
		r.updates.manager.opts.Logger.Info("in-sync replicas changed", "partitionsWithMore", grown, "partitionsWithFewer", shrunk)
	}
	return done
}

// requeue puts back the updates of the given partitions, except where a newer update is already queued.
func (u *isrUpdates) requeue(updates map[*Partition]isrUpdate, partitions ...*Partition) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, p := range partitions {
		if _, newer := u.pending[p]; !newer {
			u.pending[p] = updates[p]
		}
	}
}

// awaitsResponseTo reports whether the leader still waits for the response to an update.
func (p *Partition) awaitsResponseTo(u isrUpdate) bool {
	p.leaderMu.Lock()
	defer p.leaderMu.Unlock()
	return p.leader != nil && p.role.Load().LeaderEpoch == u.leaderEpoch && p.leader.proposed != nil &&
		p.leader.partitionEpoch == u.proposal.partitionEpoch
}

// isApplied reports whether the controller has applied the update.
func (u *isrUpdate) isApplied(r metadata.AlterPartitionResult) bool {
	return r.Err == nil && r.State != nil && r.State.PartitionEpoch > u.proposal.partitionEpoch
}

// handleISRResponse processes the controller's response for one partition. It reports false if the update must be sent again.
func (p *Partition) handleISRResponse(u isrUpdate, r metadata.AlterPartitionResult) bool {
	logger := p.manager.opts.Logger.With("topic", p.Topic, "partition", p.Partition, "isr", u.proposal.isr)
	rejected := event{kind: proposalRejected, partitionEpoch: u.proposal.partitionEpoch}
	if r.Err != nil {
		p.manager.isrs.failures.Add(1)
	}
	var code protocol.ErrorCode
	switch {
	case u.isApplied(r):
		logger.Debug("in-sync replicas changed", "leaderEpoch", r.State.LeaderEpoch, "partitionEpoch", r.State.PartitionEpoch)
		if u.proposal.isExpansion {
			p.manager.isrs.expands.Add(1)
		} else if !u.proposal.isRelease {
			p.manager.isrs.shrinks.Add(1)
		}
		p.adoptISR(r.State)
	case r.Err == nil:
		p.stepLeader(u.leaderEpoch, rejected, 0) // the controller already had that ISR
	case !errors.As(r.Err, &code):
		return false
	case code == protocol.ErrIneligibleReplica, code == protocol.ErrOperationNotAttempted:
		logger.Info("the controller rejected a change of in-sync replicas", "err", r.Err)
		p.stepLeader(u.leaderEpoch, rejected, 0)
	case code == protocol.ErrNotController, code == protocol.ErrRequestTimedOut, code == protocol.ErrUnknownServerError:
		return false
	default:
		// The controller has a newer partition state, which will arrive as a command. Until then the high watermark waits
		// for the members of both the old and the proposed ISR, because the change may have been applied.
		logger.Info("the controller rejected a change of in-sync replicas; waiting for its newer partition state", "err", r.Err)
	}
	return true
}

// adoptISR applies the partition state from the controller's response.
func (p *Partition) adoptISR(state *metadata.Partition) {
	isDirected := p.manager.opts.GetsCommandsByRequest != nil && p.manager.opts.GetsCommandsByRequest()
	if p.isOutdated() && !isDirected {
		// A metadata change is held up on this broker, so the topic's settings here, such as min.insync.replicas, may be older than the
		// ISR in the response. The leader must not combine a new ISR with old settings. So ignore the response: a command will bring
		// both. (On ZooKeeper, where isDirected is true, that command may never come.)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	role := *p.role.Load()
	if role.LeaderEpoch != state.LeaderEpoch || role.Leader != state.Leader || role.PartitionEpoch >= state.PartitionEpoch {
		return // a command has already delivered this state, or one with a new leader epoch is on its way
	}
	role.PartitionEpoch, role.ISR, role.Replicas = state.PartitionEpoch, state.ISR, state.Replicas
	role.isHeld = state.Eligible.HoldsCommits() && !role.hasForeignEligible
	// The response does not say whether a reassignment has ended, so Adding may be out of date. The minimum therefore falls only by a
	// command. Otherwise the leader could commit with fewer replicas than the controller relies on.
	role.MinISR = min(max(role.MinISR, role.requiredInSync()), len(role.Replicas))
	_ = p.setRole(&role) // the leader epoch is the same, so there is nothing that can fail
}
