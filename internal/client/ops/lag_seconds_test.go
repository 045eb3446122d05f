package ops

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

const roundTrip = 80 * time.Millisecond

// distantLeaders report each offset as its age.
type distantLeaders struct{ Client }

func (distantLeaders) RequestBroker(_ context.Context, _ int32, req kmsg.Request) (kmsg.Response, error) {
	<-time.After(roundTrip)
	var in adminapi.LogOffsets
	if err := json.Unmarshal(req.(*protocol.AdminRequest).Body, &in); err != nil {
		return nil, err
	}
	var seconds []int64
	for _, o := range in.Offsets {
		seconds = append(seconds, o.Offset)
	}
	body, err := json.Marshal(seconds)
	return &protocol.AdminResponse{Body: body}, err
}

func TestLagSecondsTakeFewRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &GroupOffsets{Group: new(Group)}
		for i := range int64(6000) {
			g.Positions = append(g.Positions, Position{Committed: i, Lag: 1, leader: int32(i % 3)})
		}
		began := time.Now()
		ReadLagSeconds(t.Context(), distantLeaders{}, g)
		if trips := int(time.Since(began) / roundTrip); trips > 2 {
			t.Errorf("%d round trips", trips)
		}
		for _, p := range g.Positions {
			if p.LagSeconds != p.Committed {
				t.Fatalf("%+v", p)
			}
		}
	})
}
