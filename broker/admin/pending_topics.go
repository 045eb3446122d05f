package admin

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A request such as Metadata, FindCoordinator or StreamsGroupHeartbeat can create a topic as a side effect. Its connection also carries the client's writes
// to other topics, and its heartbeats. If the request waited for a controller that does not respond, all of these would stop. So the
// creation runs in the background, and the request waits only briefly. The client asks again, as it must with Apache Kafka.

const (
	// topicWait is how long after its beginning a creation is overdue. No request waits for it from then on.
	topicWait = 2 * time.Second
	// internalTopicWait is the same for an internal topic, which has many partitions that its coordinator must load.
	internalTopicWait = 4 * time.Second
	// maxPendingWeight limits the creations that clients can leave behind during an outage. A creation weighs weightOfCreation,
	// and 1 for each topic. A topic above the limit is not created until its client asks again. If one client has reached the
	// limit, the others still have a reserve; see [limit.FairShare].
	maxPendingWeight = 20_000
	weightOfCreation = 20
)

// creation is one command that creates topics in the background.
type creation struct {
	began time.Time
	done  chan struct{}
}

// pendingTopics has the creations that are under way.
type pendingTopics struct {
	mu     sync.Mutex // before the locks of quotas
	byName map[string]*creation
	weight limit.FairShare[limit.Client]
}

// CreateInBackground charges the partitions of new topics to the client's quota, and creates and audits the topics. The caller must
// have authorized that. The request waits for at most topicWait. The result has the errors of the topics that were not created. A
// topic has no error if its creation has not ended yet, or was begun by another request.
func (h *Handlers) CreateInBackground(r *network.Request, c metadata.CreateTopics) map[string]error {
	var names []string
	specs, failed := map[string]metadata.NewTopic{}, map[string]error{}
	for _, t := range c.Topics {
		names, specs[t.Name] = append(names, t.Name), t
	}
	admitted := metadata.CreateTopics{OnDemand: c.OnDemand}
	charge := func(name string) bool {
		if !request.MayCreate(r, h.PartitionsOf(new(specs[name]))) {
			failed[name] = errCreationThrottled
			return false
		}
		admitted.Topics = append(admitted.Topics, specs[name])
		return true
	}
	origin := r.Origin()
	var rejected map[string]error // belongs to the creation until that is done
	own, all := h.beginCreation(r.Session.Client(), names, charge, func(names []string) { rejected = h.createAndAudit(origin, admitted, names) })
	h.waitForCreations(r, all, topicWait)
	if own == nil {
		return failed
	}
	select {
	case <-own.done:
		maps.Copy(failed, rejected)
	default:
	}
	return failed
}

// createAndAudit executes a command that creates the named topics, and writes an audit event. It refunds the charge for the topics
// that were not created, and returns their errors.
func (h *Handlers) createAndAudit(r *network.Request, c metadata.CreateTopics, names []string) map[string]error {
	var rejected map[string]error
	if h.Audit.FailClosed() && h.AuditCreation(r, audit.Begun, names) != nil {
		rejected = failAll(c, errCreationUnaudited)
	} else {
		var err error
		rejected, err = h.createOnDemand(request.OnBehalfOf(h.Ctx, r), c)
		if errors.Is(err, protocol.ErrRequestTimedOut) {
			// A controller that was paused may still execute the command. So the charge stays, and the attempt is recorded, as
			// for CreateTopics. Otherwise a topic could appear of which the audit log knows nothing.
			_ = h.AuditCreation(r, audit.Failed, names)
			return rejected
		}
	}
	var created []string
	refund := 0
	for _, t := range c.Topics {
		if rejected[t.Name] == nil {
			created = append(created, t.Name)
		} else {
			refund += h.PartitionsOf(&t)
		}
	}
	request.RefundAutoCreation(r, refund)
	h.NoteCreator(r, created...)
	_ = h.AuditCreation(r, audit.Succeeded, created) // it fails only for audit.Begun
	return rejected
}

// beginCreation calls create in the background, with those of the names that no other creation has, for which the client has room,
// and that admit accepts. It returns that creation, or nil if it has no names, and all creations that have one of the names.
func (h *Handlers) beginCreation(client limit.Client, names []string, admit func(name string) bool, create func(names []string)) (
	own *creation, all map[*creation]bool) {
	p, all := &h.pending, map[*creation]bool{}
	own = &creation{began: time.Now(), done: make(chan struct{})}
	var admitted []string
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range names {
		hasRoom := p.weight.HasRoom(client, weightOfCreation+len(admitted)+1)
		if p.byName[name] == nil && hasRoom && admit(name) {
			p.byName[name] = own
			admitted = append(admitted, name)
		}
		if c := p.byName[name]; c != nil {
			all[c] = true
		}
	}
	if len(admitted) == 0 {
		return nil, all
	}
	weight := weightOfCreation + len(admitted)
	p.weight.Add(client, weight)
	h.wg.Go(func() {
		defer close(own.done)
		create(admitted)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.weight.Add(client, -weight)
		for _, name := range admitted {
			delete(p.byName, name)
		}
	})
	return own, all
}

// waitForCreations lets a request wait until each creation has ended, or has lasted for longest. It does not wait while the
// controller is known to be away.
func (h *Handlers) waitForCreations(r *network.Request, all map[*creation]bool, longest time.Duration) {
	if metadata.IsCutOff(h.Metadata) {
		return
	}
	for c := range all {
		r.Wait(network.ForStore, c.began.Add(longest), func(ctx context.Context) {
			select {
			case <-c.done:
			case <-ctx.Done():
			}
		})
	}
}

// WaitForTopic is [Handlers.EnsureTopic] for a request. If it returns without the topic, the creation may still go on.
func (h *Handlers) WaitForTopic(r *network.Request, name string) {
	if h.Image().Topic(name) != nil {
		return
	}
	// All clients need the topic, so it counts for the node. Otherwise the client that happens to ask first might have no room.
	var node limit.Client
	_, all := h.beginCreation(node, []string{name}, func(string) bool { return true }, func([]string) { _ = h.EnsureTopic(h.Ctx, name) })
	longest := internalTopicWait
	if !h.opts.Clustered { // no other node can be the cause of a delay, and clients of OffsetFetch v0 do not retry
		longest = autoCreateTimeout
	}
	h.waitForCreations(r, all, longest)
}
