package backlog

import (
	"context"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// generationSize limits each of the two generations of the cache. Together they take about 5 MB.
	generationSize = 25_000
	// compactedLife is how long a record of a compacted log is cached. Compaction may have removed it since.
	compactedLife = 2 * time.Minute
)

// cacheKey is the start of a search. Within one leader epoch, no other record can get an offset below the high watermark.
type cacheKey struct {
	topic       string // a topic from an old cluster may have no id
	partition   metadata.PartitionID
	leaderEpoch int32
	offset      int64
}

type cacheEntry struct {
	log.NextRecord
	readMs int64
}

// cache has the results of recent searches, so that a group that stands still costs no read. The zero value is empty.
type cache struct {
	mu         sync.Mutex
	young, old map[cacheKey]cacheEntry
}

// searchedLog is the part of a [log.Log] that the cache uses.
type searchedLog interface {
	Config() *log.Config
	LocalStartOffset() int64
	LastStableOffset() int64
	HighWatermark() int64
	NextRecord(offset int64) (log.NextRecord, error)
}

// nextRecord returns the cached record, or goes on where the last search has ended. It makes no progress if the offset is not
// local, the read fails, or ctx has ended.
func (c *cache) nextRecord(ctx context.Context, plog searchedLog, key cacheKey, now time.Time) log.NextRecord {
	e, ok := c.get(key)
	isStale := e.IsFound && plog.Config().Compact && now.UnixMilli()-e.readMs > compactedLife.Milliseconds()
	if !ok || isStale {
		e.NextRecord = log.NextRecord{Offset: key.offset}
	}
	isLocal := plog.LocalStartOffset() <= e.Offset && e.Offset < plog.HighWatermark()
	if e.IsFound || !isLocal || ctx.Err() != nil {
		return e.NextRecord
	}
	stable := plog.LastStableOffset()
	next, err := plog.NextRecord(e.Offset)
	if err != nil {
		return e.NextRecord
	}
	e = cacheEntry{next, now.UnixMilli()}
	e.IsFound = e.IsFound && e.Offset < stable // its transaction may still be aborted
	c.mu.Lock()
	defer c.mu.Unlock()
	c.putLocked(key, e)
	return next
}

func (c *cache) get(key cacheKey) (cacheEntry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.young[key]; ok {
		return e, true
	}
	e, ok := c.old[key]
	if ok {
		c.putLocked(key, e)
	}
	return e, ok
}

func (c *cache) putLocked(key cacheKey, e cacheEntry) {
	if c.young == nil || len(c.young) >= generationSize {
		c.young, c.old = map[cacheKey]cacheEntry{}, c.young
	}
	c.young[key] = e
}
