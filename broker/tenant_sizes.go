package broker

import (
	"context"

	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

// MeasureTenants is [Broker.Tenants] with stored bytes that it measures now.
func (b *Broker) MeasureTenants(ctx context.Context) []tenant.Status {
	b.tenants.Measure(ctx)
	return b.tenants.Statuses()
}
