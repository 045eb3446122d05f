package group

import (
	"sync"

	"github.com/barnabas-broker/barnabas/protocol"
)

// deletedTopicsMax bounds deletedTopics: with more deletions than this, the oldest are forgotten.
const deletedTopicsMax = 16384

// deletedTopics holds the ids of recently deleted topics. An offset commit looks up its topics before it reaches a core. If
// a topic is deleted in between, the core has already removed the offsets of the topic, and must reject this late commit.
// Ids are never reused, so a new topic with the same name is not affected.
//
// Invariant: an id is added before any core is notified of the deletion.
//
// mu is a leaf lock: it may be taken while other locks of the package are held.
type deletedTopics struct {
	mu    sync.RWMutex
	ids   map[protocol.UUID]struct{}
	order []protocol.UUID // the ids in insertion order; used as a ring buffer once it is full
	next  int             // once the ring is full, the index of its oldest entry
}

func (d *deletedTopics) add(id protocol.UUID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.ids[id]; known || id.IsZero() {
		return
	}
	if d.ids == nil {
		d.ids = make(map[protocol.UUID]struct{})
	}
	d.ids[id] = struct{}{}
	if len(d.order) < deletedTopicsMax {
		d.order = append(d.order, id)
		return
	}
	delete(d.ids, d.order[d.next])
	d.order[d.next] = id
	d.next = (d.next + 1) % deletedTopicsMax
}

func (d *deletedTopics) has(id protocol.UUID) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	_, gone := d.ids[id]
	return gone
}

// markRejected sets the given error code on the offsets that belong to deleted topics.
func (d *deletedTopics) markRejected(offsets []partitionOffset, code protocol.ErrorCode) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if len(d.ids) == 0 {
		return
	}
	for i := range offsets {
		o := &offsets[i]
		if _, gone := d.ids[o.topicID]; gone && o.code == protocol.None {
			o.code = code
		}
	}
}
