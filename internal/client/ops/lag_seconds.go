package ops

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// ReadLagSeconds sets LagSeconds in the positions that [ReadLag] has filled in. The figure stays unknown where the leader does not
// respond, or is Apache Kafka or an earlier version.
func ReadLagSeconds(ctx context.Context, client Client, groups ...*GroupOffsets) {
	byLeader := map[int32]map[adminapi.LogOffset][]*Position{}
	for _, g := range groups {
		for i := range g.Positions {
			switch p := &g.Positions[i]; {
			case p.Lag == 0:
				p.LagSeconds = 0
			case p.Lag > 0 && p.Err == nil:
				if byLeader[p.leader] == nil {
					byLeader[p.leader] = map[adminapi.LogOffset][]*Position{}
				}
				o := adminapi.LogOffset{TopicPartition: p.TopicPartition, Offset: p.Committed}
				if g.Group.Type == ShareGroup {
					o = adminapi.SharedLogOffset(g.Group.ID, p.TopicPartition, p.Committed, max(0, p.End-p.Lag-p.Committed))
				}
				byLeader[p.leader][o] = append(byLeader[p.leader][o], p)
			}
		}
	}
	for leader, positions := range byLeader {
		for offsets := range slices.Chunk(slices.Collect(maps.Keys(positions)), adminapi.MaxLogOffsets) {
			seconds, err := adminapi.LagSeconds.Call(ctx, timedRequestor{client, leader, 2 * BrokerTimeout}, adminapi.LogOffsets{Offsets: offsets})
			if err != nil || len(seconds) != len(offsets) {
				break
			}
			for i, o := range offsets {
				for _, p := range positions[o] {
					p.LagSeconds = seconds[i]
				}
			}
		}
	}
}

// FormatLagSeconds writes a lag in seconds with its two largest units, such as 3m20s or 2d5h, and "-" if it is not known.
func FormatLagSeconds(seconds int64) string {
	d := time.Duration(seconds) * time.Second
	switch {
	case d < 0:
		return "-"
	case d >= 24*time.Hour:
		d = d.Truncate(time.Hour)
	case d >= time.Hour:
		d = d.Truncate(time.Minute)
	}
	return shortDuration(d)
}
