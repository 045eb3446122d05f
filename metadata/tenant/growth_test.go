package tenant_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

func TestGrowthAlarmsAtItsPartAndAtTheLimit(t *testing.T) {
	rules, err := tenant.Parse("shop. max.stored.bytes=1000, * max.topics=9", settingsOf(t))
	if err != nil {
		t.Fatal(err)
	}
	meter := &tenant.Meter{}
	var alarms []tenant.Estimate
	review := func() { alarms = append(alarms, meter.Review(1000, 400, 0, 3)) }
	growth := tenant.Growth{Rules: rules, Meters: map[string]*tenant.Meter{"shop.": meter}, OnAlarm: review}
	review()
	for range 100 {
		growth.Add("shop_orders", 10)
		growth.Add("other", 10)
	}
	want := [...]tenant.Estimate{{Stored: 400}, {Stored: 600, IsDue: true}, {Stored: 1000, IsDue: true}}
	if len(alarms) != len(want) || [3]tenant.Estimate(alarms) != want {
		t.Errorf("%v, want %v", alarms, want)
	}
	if n := testing.AllocsPerRun(10, func() { growth.Add("shop.orders.of.a.rather.long.name.with.many.dots", 1) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
