package activity

import (
	"hash/maphash"
	"strings"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
)

const (
	// producerSlots is the size of a hash table in which a transactional id replaces another one, unless that has a streak.
	producerSlots = 512
	// maxTransactionalIDBytes limits the ids that are watched. An id cannot be truncated, because ACLs decide who sees it.
	maxTransactionalIDBytes = 512
)

// producerHistory has the last two producers that have started with a transactional id.
//
// A start alone is normal: applications restart, and some reuse an id for each checkpoint. It counts only with evidence that the
// producer before was still running.
type producerHistory struct {
	id                string
	current, previous producer
	producerID        int64 // with which current has started
	epoch             int16
	isCounted         bool // the start of current
}

type producer struct {
	name     trafficapi.Name
	isClosed *atomic.Bool // of its connection; nil if there is no such producer
}

func (t *Table) slotOf(id string) **producerHistory {
	return &t.producers[maphash.String(t.seed, id)%producerSlots]
}

// NoteProducerStart notes that a new producer on this connection has got a transactional id. c may be nil.
func (c *Conn) NoteProducerStart(id string, producerID int64, epoch int16) {
	if c == nil || c.name.Load() == nil || len(id) > maxTransactionalIDBytes {
		return
	}
	t, next := c.table, producer{*c.name.Load(), c.isClosed}
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	slot := t.slotOf(id)
	h := *slot
	if h == nil || h.id != id {
		if h != nil && t.streaks[Fencing].byKey[streakKey{resource: h.id}] != nil {
			return
		}
		h = &producerHistory{id: strings.Clone(id)}
		*slot = h
	}
	// A producer may learn from another broker that it is fenced. Then the evidence is that it has closed its connection, and comes back
	// while its rival is connected.
	comesBack := h.previous.name == next.name && h.previous.isClosed.Load()
	hasRival := comesBack && h.current.name != next.name && !h.current.isClosed.Load()
	*h = producerHistory{id: h.id, current: next, previous: h.current, producerID: producerID, epoch: epoch}
	if hasRival {
		t.countFencingLocked(h)
	}
}

// NoteFenced notes that a request with this producer id and epoch was rejected as fenced. t may be nil.
func (t *Table) NoteFenced(id string, producerID int64, epoch int16) {
	if t == nil {
		return
	}
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	h := *t.slotOf(id)
	if h == nil || h.id != id || h.isCounted {
		return
	}
	isOfEarlierProducer := producerID == h.producerID && epoch < h.epoch // a timeout fences the current one
	hasOtherConnection := h.previous.isClosed != nil && h.previous.isClosed != h.current.isClosed
	if isOfEarlierProducer && hasOtherConnection {
		t.countFencingLocked(h)
	}
}

func (t *Table) countFencingLocked(h *producerHistory) {
	h.isCounted = true
	event := Trouble{Kind: Fencing, Resource: h.id, Client: h.current.name, Other: h.previous.name}
	t.streaks[Fencing].add(streakKey{resource: h.id}, event.Client.Principal, event, 4)
}
