package group

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

const day = 24 * time.Hour

func keepsFor(retention time.Duration) Config {
	return Config{OffsetsRetentionCheckInterval: day, TopicRetention: func(string) time.Duration { return retention }}
}

func hasOffset(t *testing.T, c *Coordinator, group string) bool {
	offset, _, _ := fetch(t, c, 7, group, "orders", 0, false)
	return offset == 5
}

func TestOffsetsAreKeptAsLongAsTheirRecords(t *testing.T) {
	for name, tt := range map[string]struct{ topic, kept time.Duration }{"long": {40 * day, 40 * day}, "short": {day, 7 * day}} {
		synctest.Test(t, func(t *testing.T) {
			c := testCoordinator(t, newMemoryStorage(1), keepsFor(tt.topic))
			wantCode(t, "commit", commitCode(t, commit(t, c, 7, "g", "", -1, "orders", 5)), protocol.None)
			time.Sleep(tt.kept - time.Hour)
			isKept := hasOffset(t, c, "g")
			time.Sleep(2 * day)
			if !isKept || hasOffset(t, c, "g") {
				t.Errorf("%s: the offset is not kept for %v", name, tt.kept)
			}
		})
	}
}

func TestFullTenantKeepsNoOverdueOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isFull atomic.Bool
		cfg := keepsFor(365 * day)
		cfg.IsTenantFull = func(group string) bool { return isFull.Load() && group == "shop.g" }
		c := testCoordinator(t, newMemoryStorage(1), cfg)
		for _, group := range []string{"shop.g", "other"} {
			wantCode(t, "commit", commitCode(t, commit(t, c, 7, group, "", -1, "orders", 5)), protocol.None)
		}
		time.Sleep(10*day + time.Hour)
		isFull.Store(true)
		c.cfg.onTenantFull()
		time.Sleep(time.Minute)
		if hasOffset(t, c, "shop.g") || !hasOffset(t, c, "other") {
			t.Error("not only the full tenant has lost its offset")
		}
	})
}

func TestOldestOffsetsGoFirstWhenMemoryIsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := limit.NewBudget(1 << 20)
		c := testCoordinator(t, newMemoryStorage(1), keepsFor(365*day))
		c.startSheddingOverdueOffsets(budget)
		for age, pause := range []time.Duration{90 * day, 9 * day, day + time.Hour} {
			wantCode(t, "commit", commitCode(t, commit(t, c, 7, fmt.Sprint("g", age), "", -1, "orders", 5)), protocol.None)
			time.Sleep(pause)
		}
		other := budget.Open()
		other.Loaded()
		if err := other.Take(limit.Claim{Owner: "other", Bytes: 720 << 10}); err != nil {
			t.Fatal(err)
		}
		// The groups are 100, 10 and 1 days old. The first pass only finds the oldest.
		time.Sleep(sheddingStep * 3 / 2)
		if hasOffset(t, c, "g0") || !hasOffset(t, c, "g1") {
			t.Error("the oldest offset has not gone first")
		}
		time.Sleep(time.Minute)
		if hasOffset(t, c, "g1") || !hasOffset(t, c, "g2") {
			t.Error("not exactly the offsets beyond seven days have gone")
		}
	})
}
