package group

import (
	"cmp"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

func sortPartitions(list []partitionKey) {
	slices.SortFunc(list, func(a, b partitionKey) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
	})
}

// expireOffsets removes offsets that are past their retention, and empty groups that have no offsets.
func (c *core) expireOffsets(e expireOffsetsEvent) {
	c.findOffsetsToMove(nil)
	c.removeDeletedTopicLeftovers()
	for _, id := range slices.Sorted(maps.Keys(c.groups)) {
		g := c.groups[id]
		expired := c.expiredOffsets(g, e)
		if len(expired) == 0 {
			switch {
			case !g.holdsNothing():
			case g.generation > 0 || g.modernState() != nil: // no members or offsets, but a record in the log
				c.removeOffsets(g, nil, func(*core, protocol.ErrorCode) {})
			default:
				c.dropGroup(id)
			}
			continue
		}
		c.removeOffsets(g, expired, func(c *core, code protocol.ErrorCode) {
			if code == protocol.None {
				c.stats.OffsetExpirations += int64(len(expired))
			}
		})
	}
}

// expiredOffsets lists the offsets whose retention time is over (KIP-211). When that time begins depends on the
// group:
//
//   - an empty group: when it became empty or at the commit, whichever is later;
//   - a stable group of consumers: at the commit, and only for topics to which no member is subscribed;
//   - a group without a protocol type, which only stores offsets: at the commit.
//
// Other groups keep all offsets. An offset with an expiry time of its own, as old clients can set it, expires then.
func (c *core) expiredOffsets(g *group, e expireOffsetsEvent) []partitionKey {
	if len(g.offsets) == 0 {
		return nil
	}
	sinceEmpty, onlyUnsubscribed := false, false
	switch {
	case g.protocolType == "":
	case g.state == stateEmpty:
		sinceEmpty = g.stateTimestampMs >= 0
	case g.state == stateStable && g.protocolType == consumerProtocolType && g.subscribedKnown:
		onlyUnsubscribed = true
	default:
		return nil
	}
	retentionMs := c.cfg.OffsetsRetention.Milliseconds()
	if floor := c.cfg.OffsetsRetentionFloor; floor != nil {
		retentionMs = max(retentionMs, floor().Milliseconds())
	}
	nowMs := c.now.wallMs
	if c.cfg.ExpiryTime != nil {
		nowMs = c.cfg.ExpiryTime().UnixMilli()
	}
	var expired []partitionKey
	for p, o := range g.offsets {
		if (onlyUnsubscribed && g.isSubscribedTo(p.topic)) || g.hasPendingOffset(p) || c.isKept(o.topicID) {
			continue
		}
		if o.expireTimestampMs == mirroredExpiry {
			if (c.cfg.IsMirrored != nil && c.cfg.IsMirrored(p.topic)) || nowMs-o.commitTimestampMs < retentionMs {
				continue
			}
			o.expireTimestampMs = -1
		}
		since := o.commitTimestampMs
		if sinceEmpty {
			since = max(since, g.stateTimestampMs)
		}
		if (o.expireTimestampMs >= 0 && nowMs >= o.expireTimestampMs) ||
			(o.expireTimestampMs < 0 && nowMs-since >= retentionMs && !c.keepsOverdueOffset(g, p.topic, nowMs-since, e)) {
			expired = append(expired, p)
		}
	}
	sortPartitions(expired)
	return expired
}

func contains(set map[string]struct{}, s string) bool {
	_, ok := set[s]
	return ok
}
