package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/metadata"
)

// isNearlyFull reports whether more than four fifths of a limit are used.
func isNearlyFull(used, most int64) bool { return used > most-most/5 }

// checkMetadataBudget finds the shares of the metadata budget that are nearly full.
func (w *Watch) checkMetadataBudget() (found []incident.Incident) {
	budget := metadata.BudgetOf(w.Store)
	if budget == 0 {
		return nil
	}
	size := w.Store.Image().Size()
	for share := range metadata.ShareCount {
		if most := budget.Limit(share); isNearlyFull(size[share], most) {
			found = append(found, incident.Incident{Kind: incident.KindMetadataBudget, Key: share.Label(),
				Headline: "The metadata budget is nearly used up",
				Detail:   fmt.Sprintf("%s take %d of %d KiB", share, size[share]>>10, most>>10),
				Advice:   "delete those that are not needed, or give all nodes more memory; " + metadata.BudgetKey + " overrides the size of the budget"})
		}
	}
	return found
}

// checkReplicaCount reports that the controller will soon give this broker no new partitions.
func (w *Watch) checkReplicaCount() []incident.Incident {
	image, budget := w.Store.Image(), metadata.BudgetOf(w.Store)
	self := image.Broker(w.NodeID)
	if budget == 0 || self == nil {
		return nil
	}
	count, most := int64(image.ReplicaCount(w.NodeID)), cmp.Or(self.Budget, budget).MaxReplicas(image)
	if !isNearlyFull(count, most) {
		return nil
	}
	return []incident.Incident{{Kind: incident.KindMetadataBudget, Key: "replicas",
		Headline: "The memory for replicas is nearly used up",
		Detail:   fmt.Sprintf("the broker hosts %d replicas, and new partitions are rejected above %d", count, most),
		Advice:   "delete topics that are not needed, move replicas to further brokers, or give the broker more memory"}}
}

// lastingPools are the pools of lasting state that have no check of their own.
var lastingPools = []struct {
	pool                mempool.Pool
	percent             int64 // of its limit, from which the effect begins
	key, effect, advice string
}{
	{pool: mempool.Schemas, percent: 75, key: "schemas", effect: "new schemas can be rejected", advice: "give all brokers more memory"},
	{pool: mempool.Segments, percent: 100, key: "segments", effect: "small segments are not rolled, so retention can be late",
		advice: "give the broker more memory, or raise segment.ms and segment.bytes of topics with many segments"},
	{pool: mempool.DirectoryLogins, percent: 100, key: "ldap", effect: "the least recently used login ends",
		advice: "let barnabas.ldap.group.filter select fewer groups; below 32 MiB, more memory for the broker helps too"},
}

func (w *Watch) checkLastingPools() (found []incident.Incident) {
	if w.Memory == nil {
		return nil
	}
	for _, p := range lastingPools {
		for _, account := range w.Memory.Accounts(p.pool) {
			if held, most := account.Held(), account.Limit()/100*p.percent; isNearlyFull(held, most) {
				found = append(found, incident.Incident{Kind: incident.KindMemory, Key: p.key, Advice: p.advice,
					Headline: fmt.Sprintf("The memory for %s is nearly used up", p.pool),
					Detail:   fmt.Sprintf("they take %d KiB. Above %d KiB, %s%s", held>>10, most>>10, p.effect, w.describeLargerPools(p.pool, held))})
				break
			}
		}
	}
	return found
}

// describeLargerPools names the other pools that take more of the memory for lasting state than own does.
func (w *Watch) describeLargerPools(own mempool.Pool, ownBytes int64) (text string) {
	for _, p := range []mempool.Pool{mempool.Groups, mempool.Producers, mempool.Schemas} {
		if other := w.Memory.Account(p); p != own && other.Held() > max(ownBytes, other.Reserve()) {
			text += fmt.Sprintf("; %s take %d MiB", p, other.Held()>>20)
		}
	}
	return text
}

// checkBudget finds the principals whose groups or transactional ids are rejected for lack of memory, or soon will be. It names the
// one that holds the most, so that many principals make one incident.
func (w *Watch) checkBudget() []incident.Incident {
	if w.Budget == nil {
		return nil
	}
	usage := w.Budget()
	headline := "A principal has used up its share of the memory for groups and transactions"
	affected := slices.DeleteFunc(slices.Clone(usage.Owners), func(o limit.Holding) bool { return !o.IsRejected })
	effect := incident.Count(len(affected), "principal is", "principals are") + " rejected"
	if len(affected) == 0 {
		headline = "A principal has nearly used up its share of the memory for groups and transactions"
		affected = slices.DeleteFunc(slices.Clone(usage.Owners), func(o limit.Holding) bool {
			return !isNearlyFull(o.Bytes-o.TakenOverBytes, o.ShareBytes-o.TakenOverBytes)
		})
		effect = "New ones are rejected above that"
	}
	if len(affected) == 0 {
		return nil
	}
	describe := func(o limit.Holding) string {
		return fmt.Sprintf("%q holds %d MiB in groups and %d MiB in transactional ids", o.Owner, (o.Bytes-o.TransactionBytes)>>20, o.TransactionBytes>>20)
	}
	owner, largest := affected[0], usage.Owners[0]
	detail := fmt.Sprintf("%s, and its share is %d MiB. %s", describe(owner), owner.ShareBytes>>20, effect)
	if largest.Owner != owner.Owner {
		detail += "; " + describe(largest)
	}
	advice := "stop the client if it makes ever new groups; `barnabas group list` shows the groups, and `barnabas group delete GROUP` frees one"
	if largest.TransactionBytes > largest.Bytes/2 {
		advice = "let the client reuse its transactional ids, or restart the brokers with a lower transactional.id.expiration.ms, " +
			"which must stay above the longest pause of a transactional producer"
	}
	return []incident.Incident{{Kind: incident.KindBudget, Headline: headline, Detail: detail + w.describeLargerPools(mempool.Groups, usage.HeldBytes),
		Advice: advice + "; or give the broker more memory"}}
}
