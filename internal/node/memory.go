package node

import (
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// poolBytes returns the value of a setting if the operator has set it, and else the size of its pool.
func poolBytes(c *config.Config, key string, value int64, pool mempool.Pool) int64 {
	if c.IsSet(key) {
		return value
	}
	return pool.Bytes()
}

// metadataBudget returns the budget of this node.
func metadataBudget(b *config.Broker) metadata.Budget {
	if b.Metadata.MaxBytes > 0 {
		return metadata.Budget(b.Metadata.MaxBytes)
	}
	budget := metadata.Budget(mempool.Metadata.Bytes())
	if b.ZooKeeper.Connect != "" {
		return min(budget, zkstore.MaxDefaultBudget)
	}
	return budget
}
