//go:build peers

package zkstore_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/zkstore"
)

var securitySeed = flag.Uint64("security.seed", 0, "seed of the random changes of security data; 0 draws one")

// randomSecurityChanges makes random changes of security data.
type randomSecurityChanges struct {
	*rand.Rand
	resources int
}

const randomUsers = 40

func (r randomSecurityChanges) user() string { return fmt.Sprint("user", r.IntN(randomUsers)) }

// change makes one change through a store. Some changes need several transactions.
func (r randomSecurityChanges) change(ctx context.Context, s *zkstore.Store) error {
	user := r.user()
	switch kind := r.IntN(20); {
	case kind < 8:
		count := 1 + r.IntN(3)
		if kind == 0 {
			count = 300
		}
		var acls []metadata.ACL
		for range count {
			acls = append(acls, allowRead(fmt.Sprint("t", r.IntN(r.resources+r.resources/10)), user))
		}
		return second(s.CreateACLs(ctx, acls))
	case kind == 8:
		return second(s.DeleteACLs(ctx, allOf(user)))
	case kind < 13:
		filters := allOf(user)
		filters[0].Principal = nil
		filters[0].ResourceName = new(fmt.Sprint("t", r.IntN(r.resources)))
		return second(s.DeleteACLs(ctx, filters))
	case kind < 15:
		return second(s.AlterUserScramCredentials(ctx, nil, []metadata.ScramUpsertion{password(user, byte(r.Uint32()))}))
	case kind < 16:
		return second(s.AlterUserScramCredentials(ctx, []metadata.ScramDeletion{{User: user, Mechanism: metadata.ScramSHA256}}, nil))
	}
	entity := []metadata.QuotaComponent{{Type: "user", Name: &user}, {Type: "client-id", Name: new("app")}}[:1+r.IntN(2)]
	change := metadata.QuotaChange{Key: "producer_byte_rate", Value: float64(1 + r.IntN(1000)), Remove: r.IntN(3) == 0}
	return second(s.AlterClientQuotas(ctx, []metadata.QuotaAlteration{{Entity: entity, Changes: []metadata.QuotaChange{change}}}, false))
}

// securityDifferences counts the ACLs, credentials and quotas in which two images differ.
func securityDifferences(a, b *metadata.Image) (n int) {
	describe := func(m *metadata.Image) map[string]bool {
		all := map[string]bool{}
		for a := range m.ACLs() {
			all[string(a.ID[:])] = true
		}
		for c := range m.ScramCredentials() {
			all[fmt.Sprint(*c)] = true
		}
		for entity, quotas := range m.AllQuotas() {
			all[fmt.Sprint(entity, quotas)] = true
		}
		return all
	}
	first, other := describe(a), describe(b)
	for key := range first {
		if !other[key] {
			n++
		}
		delete(other, key)
	}
	return n + len(other)
}

// The seed fixes the changes and after how many requests a fault comes, but not the order of concurrent requests.
func TestCachesEqualZooKeeperAfterRandomChangesAndFaults(t *testing.T) {
	t.Parallel()
	testCachesEqualZooKeeper(t, 300, 100)
}

// testCachesEqualZooKeeper begins with four ACLs on each resource.
func testCachesEqualZooKeeper(t *testing.T, resources, changes int) {
	const faultEvery = 20
	seed := *securitySeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("-security.seed %d", seed)
	r := randomSecurityChanges{rand.New(rand.NewPCG(seed, 0)), resources}
	c, relays := newRelayedCluster(t, 3)
	var acls []metadata.ACL
	for i := range 4 * resources {
		acls = append(acls, allowRead(fmt.Sprint("t", i/4), fmt.Sprint("user", i%randomUsers)))
	}
	c.grant(1, acls...)
	var cuts, kills atomic.Int32
	failures := 0
	for i := range changes {
		through, victim := 1+r.Int32N(3), 1+r.Int32N(3)
		if r.IntN(2) == 0 {
			through = max(c.stores[1].Image().ControllerID(), 1) // only the controller changes users
		}
		isFaulty, kill := i%faultEvery == faultEvery/2, r.IntN(3) == 0
		if r.IntN(2) == 0 {
			victim = through
		}
		s, relay := c.stores[victim], relays[victim]
		dead := make(chan struct{})
		var left atomic.Int32 // requests until the fault
		strike := func() {
			relay.isDown.Store(kill) // a killed broker cannot end its session
			relay.cut()
			if !kill {
				cuts.Add(1)
				return
			}
			kills.Add(1)
			go func() {
				s.Close()
				close(dead)
			}()
		}
		if isFaulty {
			left.Store(1 + r.Int32N(6))
			losesResponse := r.IntN(2) == 0
			relay.setFilter(func(_ zkRequest, send func()) bool {
				if left.Add(-1) != 0 {
					return true
				}
				if losesResponse {
					send()
				}
				strike()
				return false
			})
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		if err := r.change(ctx, c.stores[through]); err != nil {
			failures++
		}
		cancel()
		if isFaulty && kill {
			if left.Swap(-1) > 0 {
				strike()
			}
			<-dead
			relay.isDown.Store(false)
			c.deleteZnodesOf(victim)
			c.start(victim)
		}
	}
	for _, relay := range relays {
		relay.filter.Store(nil)
	}
	// A write whose response was lost may still be under way, so ZooKeeper is read anew for each comparison.
	testkit.Eventually(t, "the caches to equal ZooKeeper", func() error {
		stored, err := zkstore.ReadMetadata(t.Context(), zkstore.Options{Connect: c.connect})
		c.must(err)
		differences := 0
		for _, s := range c.stores {
			differences += securityDifferences(stored.Image, s.Image())
		}
		if differences > 0 {
			return fmt.Errorf("%d ACLs, credentials or quotas differ", differences)
		}
		return nil
	}, testkit.Within(2*time.Minute), testkit.Every(100*time.Millisecond))
	t.Logf("%d ACLs on %d resources, %d changes of which %d failed or went to the wrong broker, %d cuts, %d kills",
		len(acls), resources, changes, failures, cuts.Load(), kills.Load())
}
