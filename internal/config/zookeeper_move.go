package config

import "slices"

// PreparesToLeaveZooKeeper reports whether a broker has both zookeeper.connect and the settings of a controller quorum. It then
// uses ZooKeeper until `barnabas migrate leave`, and the quorum afterwards.
func (b *Broker) PreparesToLeaveZooKeeper() bool {
	hasQuorum := b.Metadata.NoController || slices.ContainsFunc(b.Listeners, func(l Listener) bool { return l.Controller })
	return b.ZooKeeper.Connect != "" && hasQuorum && !b.Metadata.NoBroker
}
