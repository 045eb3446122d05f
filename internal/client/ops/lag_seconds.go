package ops

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// lagRequestsInFlight is the limit for each leader. One after the other, 50,000 offsets would take 400 round trips.
const lagRequestsInFlight = 8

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
	// The error of a leader only leaves its figures unknown.
	var asking sync.WaitGroup
	for leader, positions := range byLeader {
		offsets := slices.Collect(maps.Keys(positions))
		for part := range slices.Chunk(offsets, max(adminapi.MaxLogOffsets, len(offsets)/lagRequestsInFlight+1)) {
			asking.Go(func() { _ = askLagSeconds(ctx, Timed(AtBroker(client, leader), 2*BrokerTimeout), part, positions) })
		}
	}
	asking.Wait()
}

// askLagSeconds fills in the positions at some offsets, until a request fails.
func askLagSeconds(ctx context.Context, leader kmsg.Requestor, all []adminapi.LogOffset, positions map[adminapi.LogOffset][]*Position) (err error) {
	defer fault.Recover(&err)
	for offsets := range slices.Chunk(all, adminapi.MaxLogOffsets) {
		seconds, err := adminapi.LagSeconds.Call(ctx, leader, adminapi.LogOffsets{Offsets: offsets})
		if err != nil || len(seconds) != len(offsets) {
			return err
		}
		for i, o := range offsets {
			for _, p := range positions[o] {
				p.LagSeconds = seconds[i]
			}
		}
	}
	return nil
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
	return FormatDuration(d)
}
