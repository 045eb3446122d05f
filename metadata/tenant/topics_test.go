package tenant_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

func TestTopicsOfATenantAreThoseWithItsRules(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	randomName := func(maxLength int) string {
		name := pick(r, "a", "b", "_")
		for range r.IntN(maxLength) {
			name += pick(r, "a", "A", "-", ".", "_")
		}
		return name
	}
	c := newCluster(t)
	for range 300 {
		c.create(randomName(6), 1, 1) // a name that collides with an earlier one is rejected
	}
	prefixes := []string{tenant.AllTopics}
	for range 100 {
		prefixes = append(prefixes, randomName(5))
	}
	settings := settingsOf(t)
	for _, prefix := range prefixes {
		rules, err := tenant.Parse(prefix+" max.topics=9", settings)
		if err != nil {
			t.Fatal(err)
		}
		want := slices.DeleteFunc(slices.Collect(c.image.Topics()), func(topic *metadata.Topic) bool { return len(rules.Of(topic.Name)) == 0 })
		if got := rules.Topics(c.image, rules.Tenants[0]); !slices.Equal(got, want) {
			t.Errorf("prefix %s has %d topics, want %d in the order of their names", prefix, len(got), len(want))
		}
	}
}

// Metrics and the console list the topics of every tenant. Finding the rules of a topic costs an allocation.
func TestTopicsOfATenantAreFoundWithoutReadingTheOthers(t *testing.T) {
	const teams = 300
	c := newCluster(t)
	for n := range teams {
		if err := c.create(fmt.Sprintf("prod.team%d.orders", n), 1, 1); err != nil {
			t.Fatal(err)
		}
	}
	rules, err := tenant.Parse("prod.team7. max.topics=9, * min.replicas=1", settingsOf(t))
	if err != nil {
		t.Fatal(err)
	}
	var found []*metadata.Topic
	allocations := testing.AllocsPerRun(5, func() { found = rules.Topics(c.image, rules.Tenants[0]) })
	if len(found) != 1 || allocations > teams/3 {
		t.Errorf("%d of %d topics are found with %v allocations", len(found), teams, allocations)
	}
}
