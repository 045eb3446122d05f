package broker

import (
	"slices"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// featureOf maps each API that can create a consumer (KIP-848), streams or share group to the feature that this kind of
// group needs.
var featureOf = map[int16]string{
	protocol.KeyConsumerGroupHeartbeat: "group.version", protocol.KeyStreamsGroupHeartbeat: "streams.version",
	protocol.KeyShareGroupHeartbeat: "share.version", protocol.KeyAlterShareGroupOffsets: "share.version",
}

// requireFeatures makes the broker reject groups of a newer kind until the cluster has finalized the matching feature. It
// is for clusters that Apache Kafka can join, in which the next coordinator may be a broker that does not support such
// groups. Versions before 3.4.1 cannot even load their partition of __consumer_offsets, and would lose the offsets of all other
// groups in it. A cluster of only Barnabas nodes serves them at feature level 0 too, also right after the move to our controllers.
func (h *handlers) requireFeatures() {
	h.mayGainAPIs = true
	for i := range h.table {
		feature := featureOf[h.table[i].Key]
		if feature == "" {
			continue
		}
		handle := h.table[i].handle
		h.table[i].handle = func(h *handlers, r *network.Request) {
			if h.Image().Feature(feature) > 0 || h.Metadata.Supports(metadata.UnfinalizedGroups) == nil {
				handle(h, r)
				return
			}
			h.rejectAsUnsupported(r)
		}
	}
}

// rejectDisabledProtocols makes the broker reject the members of consumer and streams groups if the operator has left their
// protocol out of group.coordinator.rebalance.protocols.
func (h *handlers) rejectDisabledProtocols() {
	disabled := h.Config().RejectedGroupProtocols()
	protocols := map[int16]string{protocol.KeyConsumerGroupHeartbeat: "consumer", protocol.KeyStreamsGroupHeartbeat: "streams"}
	for i := range h.table {
		if slices.Contains(disabled, protocols[h.table[i].Key]) {
			h.table[i].handle = (*handlers).rejectAsUnsupported
		}
	}
}

func (*handlers) rejectAsUnsupported(r *network.Request) {
	resp := r.Msg.ResponseKind()
	setErrorCode(resp, protocol.ErrUnsupportedVersion)
	r.Reply(resp)
}
