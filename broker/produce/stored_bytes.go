package produce

import (
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// checkStoredBytes returns POLICY_VIOLATION if the topic belongs to a tenant that has reached max.stored.bytes.
//
// A batch that is already in the log is not rejected. Such a batch is a retry by a producer that did not get the first response. After a
// rejection, the producer would report stored records as failed. It could also use their sequence numbers for other records, which the
// log would then drop as duplicates.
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

// countStoredBytes adds the size of an append, multiplied by the number of replicas, to the usage of the topic's tenants. The stored bytes
// are measured only at intervals. Without this count, a tenant could go on writing beyond its limit until the next measurement.
func (h *Handlers) countStoredBytes(partition *replication.Partition, info *log.AppendInfo) {
	growth := h.TenantGrowth.Load()
	if growth == nil || info.Duplicate {
		return
	}
	if _, role, err := partition.Leader(-1); err == nil {
		growth.Add(partition.Topic, int64(info.Size+info.Overhead)*int64(role.Assigned()))
	}
}
