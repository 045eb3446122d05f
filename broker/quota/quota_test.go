package quota

import (
	"fmt"
	"maps"
	"math"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

// entity reads "user/client", with - for a part that is not set and * for the default.
func entity(user, client string) metadata.QuotaEntity {
	part := func(s string) metadata.QuotaName {
		switch s {
		case "-":
			return metadata.QuotaName{}
		case "*":
			return byDefault
		default:
			return namedQuota(s)
		}
	}
	return metadata.QuotaEntity{User: part(user), ClientID: part(client)}
}

func limitsOf(key string, bounds map[metadata.QuotaEntity]float64) *Limits {
	quotas := map[metadata.QuotaEntity]map[string]float64{}
	for e, bound := range bounds {
		quotas[e] = map[string]float64{key: bound}
	}
	return NewLimits(maps.All(quotas))
}

// The order of apis.md §8: with all eight entries set, each is found once those before it
// are gone.
func TestTheMostSpecificQuotaCounts(t *testing.T) {
	order := []struct{ entry, shared metadata.QuotaEntity }{
		{entity("u", "c"), entity("u", "c")},
		{entity("u", "*"), entity("u", "c")},
		{entity("u", "-"), entity("u", "-")},
		{entity("*", "c"), entity("u", "c")},
		{entity("*", "*"), entity("u", "c")},
		{entity("*", "-"), entity("u", "-")},
		{entity("-", "c"), entity("-", "c")},
		{entity("-", "*"), entity("-", "c")},
	}
	bounds := map[metadata.QuotaEntity]float64{entity("other", "c"): 1, entity("u", "other"): 1, entity("-", "other"): 1}
	for i := range order {
		bounds[order[i].entry] = float64(100 + i)
	}
	for i := range order {
		bound, shared, ok := limitsOf("producer_byte_rate", bounds).Find(Produce, "u", "c")
		if !ok || bound != float64(100+i) || shared != order[i].shared {
			t.Errorf("place %d: %v for %+v, %v; want %v for %+v", i, bound, shared, ok, 100+i, order[i].shared)
		}
		delete(bounds, order[i].entry)
	}
	if _, _, ok := limitsOf("producer_byte_rate", bounds).Find(Produce, "u", "c"); ok {
		t.Error("the quota of another client was found")
	}
	if _, _, ok := limitsOf("producer_byte_rate", map[metadata.QuotaEntity]float64{entity("-", "*"): 1}).Find(Produce, "u", ""); ok {
		t.Error("a client without an id has a client's quota")
	}
}

// at returns the time ms milliseconds after an arbitrary start.
func at(ms int64) time.Time { return time.UnixMilli(1_000_000 + ms) }

func TestABurstIsDividedByTenSecondsAtLeast(t *testing.T) {
	m := NewManager(Options{})
	m.SetLimits(limitsOf("producer_byte_rate", map[metadata.QuotaEntity]float64{entity("u", "-"): 1000}))
	// 10,000 bytes over the padded ten seconds are just the bound.
	if d := m.Record(Produce, "u", "c", 10_000, at(0)); d != 0 {
		t.Errorf("waits %v at the bound", d)
	}
	// 5,000 more: (1500-1000)/1000 of ten seconds.
	if d := m.Record(Produce, "u", "another client of the user", 5_000, at(0)); d != 5*time.Second {
		t.Errorf("waits %v, want 5s", d)
	}
	// After five seconds the use is still divided by ten seconds.
	if d := m.Record(Produce, "u", "c", 0, at(5000)); d != 5*time.Second {
		t.Errorf("waits %v, want 5s", d)
	}
	// The first sample is forgotten 11 s after its last event.
	if d := m.Record(Produce, "u", "c", 10_000, at(11_000)); d != 0 {
		t.Errorf("waits %v for what is over", d)
	}
}

// Over a long run, a client that waits for its throttle time reaches exactly its bound. The numbers come from Kafka's own
// arithmetic.
func TestAClientThatObeysGetsItsBound(t *testing.T) {
	for _, bound := range []float64{100, 12_345, 1 << 30} {
		t.Run(fmt.Sprint(bound), func(t *testing.T) {
			m := NewManager(Options{})
			m.SetLimits(limitsOf("producer_byte_rate", map[metadata.QuotaEntity]float64{entity("-", "*"): bound}))
			now, sent := int64(0), 0.0
			for now < 600_000 {
				sent += bound / 3
				d := m.Record(Produce, "u", "c", bound/3, at(now))
				now += max(1, d.Milliseconds())
			}
			rate := sent / (float64(now) / 1000)
			if math.Abs(rate-bound)/bound > 0.10 {
				t.Errorf("%.0f bytes a second, the bound is %.0f", rate, bound)
			}
		})
	}
}

func TestARequestWaitsOneWindowAtMost(t *testing.T) {
	m := NewManager(Options{})
	m.SetLimits(limitsOf("request_percentage", map[metadata.QuotaEntity]float64{entity("*", "-"): 1}))
	if d := m.Record(Request, "u", "c", 100_000, at(0)); d != time.Second {
		t.Errorf("waits %v, want 1s", d)
	}
}

func TestAFetchOverItsQuotaIsNotCounted(t *testing.T) {
	m := NewManager(Options{})
	m.SetLimits(limitsOf("consumer_byte_rate", map[metadata.QuotaEntity]float64{entity("u", "c"): 1000}))
	var c Client
	if d := c.Take(m, Fetch, "u", "c", 20_000, at(0)); d != 10*time.Second {
		t.Errorf("waits %v, want 10s", d)
	}
	if d := c.Take(m, Fetch, "u", "c", 10_000, at(0)); d != 0 {
		t.Errorf("waits %v: the first was counted", d)
	}
	if most, ok := c.MaxFetchBytes(m, "u", "c", at(0)); !ok || most != 10_000 {
		t.Errorf("a fetch may carry %d, %v, want 10000", most, ok)
	}
}

func TestControllerMutationsSaveUpAndGoIntoDebt(t *testing.T) {
	m := NewManager(Options{})
	m.SetLimits(limitsOf("controller_mutation_rate", map[metadata.QuotaEntity]float64{entity("u", "-"): 2}))
	var c Client
	// 11 windows of one second at 2 a second are saved up: 22.
	if d, ok := c.Admit(m, "u", "c", 30, at(0)); !ok || d != 4*time.Second {
		t.Errorf("a burst into debt: %v, %v; want 4s, true", d, ok)
	}
	if d, ok := c.Admit(m, "u", "c", 1, at(1000)); ok || d != 3*time.Second {
		t.Errorf("in debt: %v, %v; want 3s, false", d, ok)
	}
	if d := c.Record(m, ControllerMutation, "u", "c", 2, at(1000)); d != 4*time.Second {
		t.Errorf("the lenient way: %v, want 4s", d)
	}
	if d, ok := c.Admit(m, "u", "c", 1, at(6000)); !ok || d != 0 {
		t.Errorf("after the debt: %v, %v; want 0, true", d, ok)
	}
}

func TestConnectionsOfAnAddressOverItsRateAreNotCounted(t *testing.T) {
	m := NewManager(Options{})
	m.SetLimits(NewLimits(maps.All(map[metadata.QuotaEntity]map[string]float64{
		{IP: byDefault}: {"connection_creation_rate": 1}, {IP: namedQuota("10.0.0.1")}: {"connection_creation_rate": 100}})))
	for i := range 10 {
		if d := m.RecordConnection(netip.MustParseAddr("10.0.0.9"), at(0)); d != 0 {
			t.Fatalf("connection %d waits %v", i, d)
		}
	}
	for range 2 {
		if d := m.RecordConnection(netip.MustParseAddr("10.0.0.9"), at(0)); d != time.Second {
			t.Errorf("waits %v, want 1s", d)
		}
	}
	if d := m.RecordConnection(netip.MustParseAddr("10.0.0.1"), at(0)); d != 0 {
		t.Errorf("another address waits %v", d)
	}
}

func TestChangedLimitsCountFromTheNextRecordOn(t *testing.T) {
	m := NewManager(Options{})
	var c Client
	if d := c.Record(m, Produce, "u", "c", 1e9, at(0)); d != 0 {
		t.Errorf("waits %v without a quota", d)
	}
	m.SetLimits(limitsOf("producer_byte_rate", map[metadata.QuotaEntity]float64{entity("u", "-"): 1000}))
	if d := c.Record(m, Produce, "u", "c", 20_000, at(0)); d != 10*time.Second {
		t.Errorf("waits %v, want 10s", d)
	}
	m.SetLimits(limitsOf("producer_byte_rate", map[metadata.QuotaEntity]float64{entity("u", "-"): 2000}))
	if d := c.Record(m, Produce, "u", "c", 0, at(0)); d != 0 {
		t.Errorf("waits %v at the new bound", d)
	}
}

// TestClientIDsOfOneClientLeaveRoomForOthers has clients without authentication, which are all one user.
func TestClientIDsOfOneClientLeaveRoomForOthers(t *testing.T) {
	m := NewManager(Options{MaxSensors: 100})
	m.SetLimits(limitsOf("producer_byte_rate", map[metadata.QuotaEntity]float64{entity("-", "*"): 1000}))
	flood := netip.MustParseAddr("10.0.0.1")
	for i := range 300 {
		c := Client{Address: flood}
		c.Record(m, Produce, "ANONYMOUS", fmt.Sprint("flood", i), 20_000, at(0))
	}
	for i := range 5 {
		c := Client{Address: netip.MustParseAddr("10.0.0.2")}
		if d := c.Record(m, Produce, "ANONYMOUS", fmt.Sprint("honest", i), 10_000, at(0)); d != 0 {
			t.Errorf("client %d of another address waits %v for the flood", i, d)
		}
	}
	c := Client{Address: flood}
	if d := c.Record(m, Produce, "ANONYMOUS", "flood300", 0, at(0)); d == 0 {
		t.Error("the client ids past the bound are not measured")
	}
}

// A client with IPv6 has more addresses than there are sensors.
func TestAddressesOfOneClientLeaveRoomForOthers(t *testing.T) {
	m := NewManager(Options{MaxSensors: 100})
	m.SetLimits(limitsOf("producer_byte_rate", map[metadata.QuotaEntity]float64{entity("-", "*"): 1000}))
	flood := netip.MustParseAddr("2001:db8::1")
	for i := range 1000 {
		c := Client{Address: flood}
		c.Record(m, Produce, "ANONYMOUS", fmt.Sprint("flood", i), 20_000, at(0))
		flood = flood.Next()
	}
	c := Client{Address: netip.MustParseAddr("2001:db8:0:1::1")}
	if d := c.Record(m, Produce, "ANONYMOUS", "honest", 1000, at(0)); d != 0 {
		t.Errorf("a client of another network waits %v for the flood", d)
	}
}

func TestClientsPastTheBoundShareOneMeasureAndTheIdleAreForgotten(t *testing.T) {
	m := NewManager(Options{MaxSensors: 3})
	m.SetLimits(limitsOf("producer_byte_rate", map[metadata.QuotaEntity]float64{entity("-", "*"): 1000}))
	var kept Client
	kept.Record(m, Produce, "u", "c0", 1, at(0))
	for i := range 100 {
		m.Record(Produce, "u", fmt.Sprint("c", i), 200, at(0))
	}
	if n := len(m.sensors); n != 4 {
		t.Errorf("%d measures, want 4", n)
	}
	// 97 clients shared 1,000 bytes a second: 19,400 bytes.
	if d := m.Record(Produce, "u", "c99", 600, at(0)); d != 10*time.Second {
		t.Errorf("waits %v, want 10s", d)
	}
	// Another user's clients are none of these.
	if d := m.Record(Produce, "v", "d", 10_000, at(0)); d != 0 {
		t.Errorf("another user's client waits %v", d)
	}
	if u := m.Usages(at(0)); len(u) != 5 || u[0].Entity != entity("u", "-") || u[0].Throttled == 0 {
		t.Errorf("usages %+v", u)
	}
	// The number of all measures is bounded too.
	for i := range 100 {
		m.Record(Produce, fmt.Sprint("w", i), fmt.Sprint("w", i), 200, at(0))
	}
	if n := len(m.sensors); n != 13 {
		t.Errorf("%d measures, want 13", n)
	}
	if d := m.Record(Produce, "u", "c99", 0, at(0)); d != 10*time.Second {
		t.Errorf("waits %v, want 10s", d)
	}
	hour := time.Hour.Milliseconds()
	m.Record(Produce, "u", "c1", 1, at(hour-1))
	m.Expire(at(hour))
	if n := len(m.sensors); n != 1 {
		t.Errorf("%d measures after an hour, want 1", n)
	}
	if d := kept.Record(m, Produce, "u", "c0", 20_000, at(hour)); d != 10*time.Second {
		t.Errorf("a client whose measure was forgotten waits %v, want 10s", d)
	}
	if n := len(m.sensors); n != 2 {
		t.Errorf("%d measures, want 2", n)
	}
}

func BenchmarkRecord(b *testing.B) {
	m := NewManager(Options{})
	for _, name := range []string{"none", "quota"} {
		b.Run(name, func(b *testing.B) {
			if name == "quota" {
				m.SetLimits(limitsOf("producer_byte_rate", map[metadata.QuotaEntity]float64{entity("-", "*"): 1e12}))
			}
			var c Client
			now := at(0)
			b.ReportAllocs()
			for b.Loop() {
				now = now.Add(time.Millisecond)
				c.Record(m, Produce, "user", "client", 1000, now)
			}
		})
	}
}

// Every spelling of an address is that address.
func TestTheQuotaOfAnAddressIsFoundHoweverItIsSpelt(t *testing.T) {
	for spelt, ip := range map[string]string{"0:0:0:0:0:0:0:1": "::1", "FD00::0001": "fd00::1", "::ffff:10.0.0.1": "10.0.0.1", "10.0.0.2": "10.0.0.2"} {
		l := limitsOf("connection_creation_rate", map[metadata.QuotaEntity]float64{{IP: namedQuota(spelt)}: 5})
		if bound, ok := l.FindIP(ip); !ok || bound != 5 {
			t.Errorf("%s: %v %v for %s", spelt, bound, ok, ip)
		}
	}
}

// A client id may have 32 KB, and there are sensors for thousands of ids, each for an hour.
func TestSensorsKeepNoLongClientIDs(t *testing.T) {
	m, now := NewManager(Options{}), time.Now()
	m.SetLimits(limitsOf("producer_byte_rate", map[metadata.QuotaEntity]float64{entity("-", "*"): 1000}))
	long := strings.Repeat("n", 30_000)
	for _, id := range []string{long + "a", long + "b", long + "a"} {
		m.Record(Produce, "alice", id, 1, now)
	}
	usages := m.Usages(now)
	if len(usages) != 2 {
		t.Errorf("%d sensors for two ids", len(usages))
	}
	for _, u := range usages {
		if n := len(u.Entity.ClientID.Name); n > 1000 {
			t.Errorf("a sensor has %d bytes of its id", n)
		}
	}
}
