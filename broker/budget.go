package broker

import (
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// budgetUsage returns the use of the budget, with the name of a principal for each owner.
func (b *Broker) budgetUsage() limit.Usage {
	usage := b.budget.Usage()
	for i := range usage.Owners {
		if o := &usage.Owners[i]; o.Owner == coordinator.NoOwner {
			o.Owner = coordinator.AnonymousPrincipal
		}
	}
	return usage
}

// writeBudgetMetrics names no principal, because the metrics may be readable without a login. The incident does.
func (b *Broker) writeBudgetMetrics(w *exposition.Writer) {
	usage := b.budget.Usage()
	var largest int64
	if len(usage.Owners) > 0 {
		largest = usage.Owners[0].Bytes
	}
	w.Gauge("barnabas_coordinator_memory_limit_bytes",
		"The budget for groups, offsets, share states and transactional ids.", usage.LimitBytes)
	w.Gauge("barnabas_coordinator_memory_bytes", "What counts in that budget, for all principals.", usage.HeldBytes)
	w.Gauge("barnabas_coordinator_memory_largest_principal_bytes",
		"What counts in that budget for the principal that has the most.", largest)
	w.Counter("barnabas_coordinator_memory_refusals_total",
		"Requests that were rejected because their principal had used up its share of that budget.", usage.Rejections)
}
