package controller

import (
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
)

// levelRejectionReason returns the reason to reject an update of [metadata.LevelFeature], or "" if it is allowed. nodes are
// all members of the cluster, also those without a broker, with the levels that they have just reported.
//
// A node that does not respond prevents the update. What it could read earlier proves nothing: it may be down for a downgrade.
func levelRejectionReason(m *metadata.Image, u metadata.FeatureUpdate, nodes []metadata.NodeLevel) string {
	switch current := m.Feature(metadata.LevelFeature); {
	case u.Level < current:
		return "The level cannot be lowered, because the cluster may have data in its formats."
	case u.Level == current:
		return ""
	case u.Upgrade != metadata.FeatureUpgradeOnly:
		return "Can't downgrade to a newer version."
	case len(nodes) == 0:
		return "The levels of the nodes are not known."
	}
	for _, n := range nodes {
		if n.IsSilent {
			return fmt.Sprintf("Node %d does not respond: start it, or remove it from the cluster.", n.Node)
		}
		if n.Newest < metadata.Level(u.Level) {
			return fmt.Sprintf("Node %d can read the levels up to %d: upgrade it first.", n.Node, n.Newest)
		}
	}
	for _, b := range m.Brokers() { // imported metadata has brokers that are no members yet
		if !slices.ContainsFunc(nodes, func(n metadata.NodeLevel) bool { return n.Node == b.ID }) {
			return fmt.Sprintf("Broker %d has not joined the cluster: start it, or remove it from the cluster.", b.ID)
		}
	}
	return ""
}
