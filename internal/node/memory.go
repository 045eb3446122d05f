package node

import (
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// countMetadata updates the accounts of the metadata and the replicas, so that work borrows only what they do not use.
func (n *Node) countMetadata() {
	image := n.store.Image()
	var bytes int64
	for _, ofShare := range image.Size() {
		bytes += ofShare
	}
	n.memory.Account(mempool.Metadata).Set(bytes)
	n.memory.Account(mempool.Replicas).Set(int64(image.ReplicaCount(n.NodeID())) * metadata.ReplicaBytes(image))
}

// metadataBudget returns the budget of this node.
func (n *Node) metadataBudget(b *config.Broker) metadata.Budget {
	if b.Metadata.MaxBytes > 0 {
		return metadata.Budget(b.Metadata.MaxBytes)
	}
	budget := metadata.Budget(n.memory.MaxOf(mempool.Metadata))
	if b.ZooKeeper.Connect != "" {
		return min(budget, zkstore.MaxDefaultBudget)
	}
	return budget
}
