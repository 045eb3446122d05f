package request

import "sync"

// deletedNamesMax bounds DeletedNames: with more deletions than this, the oldest are forgotten.
const deletedNamesMax = 1024

// DeletedNames holds the names of topics that were deleted and have not been created again. It is safe for concurrent use.
//
// A client that requests metadata for such a name most likely knew the old topic, and its request may create a new topic automatically.
// As in Apache Kafka, the first response then still reports UNKNOWN_TOPIC_OR_PARTITION. So the client learns that the old topic is gone
// before it sees the new one.
type DeletedNames struct {
	mu    sync.Mutex
	names map[string]struct{}
	order []string // the same names, oldest first
}

// Add notes that a topic was deleted.
func (d *DeletedNames) Add(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.names[name]; known {
		return
	}
	if d.names == nil {
		d.names = map[string]struct{}{}
	}
	if len(d.order) == deletedNamesMax {
		delete(d.names, d.order[0])
		d.order = append(d.order[:0], d.order[1:]...)
	}
	d.names[name] = struct{}{}
	d.order = append(d.order, name)
}

// Remove notes that a topic of this name exists again.
func (d *DeletedNames) Remove(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.names[name]; !known {
		return
	}
	delete(d.names, name)
	for i, n := range d.order {
		if n == name {
			d.order = append(d.order[:i], d.order[i+1:]...)
			break
		}
	}
}

// Has reports whether the newest topic of this name was deleted.
func (d *DeletedNames) Has(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, known := d.names[name]
	return known
}
