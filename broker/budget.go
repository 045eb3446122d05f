package broker

import (
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// budgetUsage returns how much of the coordinators' memory budget each principal uses. State without an owner is listed under the
// anonymous principal.
func (b *Broker) budgetUsage() limit.Usage {
	usage := b.budget.Usage()
	for i := range usage.Owners {
		if o := &usage.Owners[i]; o.Owner == coordinator.NoOwner {
			o.Owner = coordinator.AnonymousPrincipal
		}
	}
	return usage
}

// writeBudgetMetrics writes the metrics of the coordinators' memory budget. They name no principal, because metrics may be readable
// without a login. If the budget runs short, the broker reports an incident to operators, and that report names the principal.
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
