package tiering

import (
	"math"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Readers do not cache manifests, of which a consumer of many partitions would need too many at a time. One download
// walks from a root to the next remote segments, and only that window is kept.

const (
	segmentsPerWindow = 32
	maxWindows        = 2048 // about 10 MB
	windowSize        = segmentsPerWindow * 160
)

// window is a part of what a manifest reaches. It is immutable.
type window struct {
	// The offsets from from to below passed have too old timestamps, or are accepted losses.
	from, passed int64
	segments     []*metadata.RemoteObject // the next ones
	to           int64                    // where they end, or the manifest if there are none
	later        int64                    // the largest timestamp from there on; -1 if there is none
}

// entries returns objects that stand for the manifest: the window's segments between two parts of the manifest itself.
// The part before them has the lowest timestamp, so a search passes over it. The part after them is a manifest again,
// and gets its own window when a reader comes to it.
func (w *window) entries(manifest *metadata.RemoteObject) (objects []*metadata.RemoteObject) {
	appendPart := func(from, to, maxTimestamp int64) {
		if part := manifest.Cut(from, to); part != nil {
			part = new(*part)
			part.MaxTimestamp = maxTimestamp
			objects = append(objects, part)
		}
	}
	appendPart(w.from, w.passed, math.MinInt64)
	objects = append(objects, sliceObjects(w.segments, manifest.BaseOffset, manifest.EndOffset)...)
	appendPart(w.to, manifest.EndOffset, w.later)
	return objects
}

// expand returns the objects that take the place of a manifest from an offset on.
//
// The window of a consumer is also kept in a windowCache, where any of its offsets finds it. The cache of indexes finds
// it only by the offset of its download, and makes readers share that download.
func (r *reader) expand(manifest *metadata.RemoteObject, offset int64) ([]*metadata.RemoteObject, error) {
	ref := r.store.refOf(manifest)
	if r.isConsumer() {
		if w := r.m.windows.find(ref, offset); w != nil {
			return w.entries(manifest), nil
		}
	}
	id := frameID{object: ref, pos: offset, minTimestamp: r.minTimestamp, end: manifest.EndOffset}
	e, err := r.m.indexes.get(r.download(id, windowSize, func([]byte) (frame, error) {
		w, err := r.readWindow(manifest, offset)
		if err == nil && r.isConsumer() {
			r.m.windows.add(ref, w)
		}
		return frame{window: w}, err
	}))
	if err != nil {
		return nil, err
	}
	defer r.m.indexes.release(e, true)
	return e.window.entries(manifest), nil
}

// readWindow downloads the manifests on the way to the first remote segment that ends above offset and has the wanted
// timestamp.
// It runs as a download, so it may wait for the store. It needs one request for each height, as a rule.
func (r *reader) readWindow(manifest *metadata.RemoteObject, offset int64) (*window, error) {
	w := &window{from: offset, passed: offset, to: manifest.EndOffset, later: -1}
	c := &cursor{remote: r.remote, from: offset}
	c.push([]*metadata.RemoteObject{manifest})
	o := c.next()
	for ; o != nil; o = c.next() {
		if o.MaxTimestamp < r.minTimestamp {
			w.passed = o.EndOffset
			continue
		}
		if !o.IsManifest() {
			break
		}
		content, err := r.readFrame(o, 0, make([]byte, o.ObjectSize))
		if err != nil {
			return nil, err
		}
		children, err := parseManifest(content, o)
		if err != nil {
			return nil, err
		}
		c.push(children)
	}
	// The window ends before the next manifest, which would cost another request.
	isSegment := func(o *metadata.RemoteObject) bool { return o != nil && !o.IsManifest() }
	for ; isSegment(o) && len(w.segments) < segmentsPerWindow; o = c.next() {
		w.segments = append(w.segments, o)
		w.to = o.EndOffset
	}
	if o != nil {
		w.later = max(o.MaxTimestamp, maxTimestamp(nil, c.rest()))
	}
	return w, nil
}

// windowCache has the windows of consumers, so that they need no manifest for most fetches. Any goroutine may use it.
// Manifests never change, so a window is removed only to make room.
type windowCache struct {
	mu         sync.Mutex
	byManifest map[objectRef][]*window // the oldest first
	order      []objectRef             // an entry for each window, the oldest first
}

// find returns nil if no window has the offset.
func (c *windowCache) find(manifest objectRef, offset int64) *window {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.byManifest[manifest] {
		if w.from <= offset && offset < w.to {
			return w
		}
	}
	return nil
}

func (c *windowCache) add(manifest objectRef, w *window) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byManifest == nil {
		c.byManifest = map[objectRef][]*window{}
	}
	c.byManifest[manifest] = append(c.byManifest[manifest], w)
	c.order = append(c.order, manifest)
	if len(c.order) <= maxWindows {
		return
	}
	oldest := c.order[0]
	c.order = c.order[1:]
	c.byManifest[oldest] = slices.Delete(c.byManifest[oldest], 0, 1)
	if len(c.byManifest[oldest]) == 0 {
		delete(c.byManifest, oldest)
	}
}
