package health

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestClientRacksWithoutEffectAreReported(t *testing.T) {
	const selector = "replica.selector.class=" + config.RackAwareSelector
	for settings, want := range map[string]string{
		"": "",
		selector + " barnabas.client.racks=10.1.0.0/16=zone-a": "",
		selector + " barnabas.client.racks=10.1.0.0/16=zone_a": "spelling",
		"barnabas.client.racks=10.1.0.0/16=zone-a":             "selector",
		selector + " barnabas.client.racks.consumers=User:*":   "networks",
	} {
		c, err := config.Load(config.Options{Overrides: strings.Fields(settings)})
		if err != nil {
			t.Fatal(err)
		}
		var keys []string
		for _, found := range findUnusedClientRacks(c.Broker(), []string{"zone-a", "zone-b"}) {
			keys = append(keys, found.Key)
		}
		if got := strings.Join(keys, " "); got != want {
			t.Errorf("%s: %q, want %q", settings, got, want)
		}
	}
}
