package group

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// oversizedMemory is how long a group counts as oversized after its last rejected write. A later assignment does not end that:
	// the error stops Java consumers, and the assignment of the members that are left may fit.
	oversizedMemory = 5 * time.Minute
	// maxOversized limits the groups that one core remembers.
	maxOversized = 4
)

// OversizedGroup is a group whose members and assignment the log has rejected for their size. The members then get
// UNKNOWN_SERVER_ERROR, as from Apache Kafka, which does not tell them the reason.
type OversizedGroup struct {
	Group      string
	Bytes      int // a batch of this size is enough
	LimitBytes int // the largest batch that the log accepts now
	Last       time.Time
}

// noteIfOversized remembers the group of a write of members that was rejected for its size.
func (c *core) noteIfOversized(w *write, code protocol.ErrorCode) {
	isTooLarge := code == protocol.ErrMessageTooLarge || code == protocol.ErrRecordListTooLarge
	if !isTooLarge || len(w.records) == 0 {
		return
	}
	id, isOfOffsets := w.subject()
	if isOfOffsets { // the client gets INVALID_COMMIT_OFFSET_SIZE, which says enough
		return
	}
	found := OversizedGroup{Group: string(id), Bytes: protocol.BatchOverhead + w.sizeBytes, Last: time.UnixMilli(c.now.wallMs)}
	// A smaller write of the group can fail next, for example a part of its state. It must not hide the size that is needed.
	isSameGroup := func(o OversizedGroup) bool { return o.Group == found.Group }
	if i := slices.IndexFunc(c.oversized, isSameGroup); i >= 0 && found.Last.Sub(c.oversized[i].Last) < oversizedMemory {
		found.Bytes = max(found.Bytes, c.oversized[i].Bytes)
	}
	c.oversized = append(slices.DeleteFunc(c.oversized, isSameGroup), found)
	c.oversized = slices.Delete(c.oversized, 0, max(0, len(c.oversized)-maxOversized))
}

// OversizedGroups returns the groups that were recently rejected for their size, unless the log would accept them now.
func (c *Coordinator) OversizedGroups() (all []OversizedGroup) {
	now := c.clock.Now()
	for _, p := range c.Partitions() {
		var recent []OversizedGroup
		_ = p.Inspect(func(s *shard) { // a partition that is loading has none
			for _, o := range s.core.oversized {
				if now.Sub(o.Last) < oversizedMemory && s.core.charges[o.Group] != nil {
					recent = append(recent, o)
				}
			}
		})
		for _, o := range recent {
			o.LimitBytes = c.storage.MaxBatchBytes(p.ID())
			if 0 < o.LimitBytes && o.LimitBytes < o.Bytes {
				all = append(all, o)
			}
		}
	}
	return all
}
