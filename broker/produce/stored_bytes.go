package produce

import (
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// checkStoredBytes returns POLICY_VIOLATION if the topic belongs to a tenant that has reached max.stored.bytes.
//
// A batch that the log has already is not rejected. Its producer has lost the first response. After a rejection it would report
// stored records as failed, and could use their sequence numbers for other records, which the log would drop as duplicates.
func (h *Handlers) checkStoredBytes(partition *replication.Partition, records []byte) error {
	rejection := h.FullTenants.Load().Rejection(partition.Topic)
	if rejection == nil {
		return nil
	}
	plog, _, err := partition.Leader(-1)
	if err != nil {
		return err // only the leader knows whether it has the batch
	}
	if batch, err := protocol.ParseRecordBatch(records); err == nil && plog.HasBatch(&batch) {
		return nil
	}
	return rejection
}

// countStoredBytes counts an append for the tenants of its topic, so that they are stopped before the next measurement.
func (h *Handlers) countStoredBytes(partition *replication.Partition, info *log.AppendInfo) {
	growth := h.TenantGrowth.Load()
	if growth == nil || info.Duplicate {
		return
	}
	if _, role, err := partition.Leader(-1); err == nil {
		growth.Add(partition.Topic, int64(info.Size+info.Overhead)*int64(role.Assigned()))
	}
}
