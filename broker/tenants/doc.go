// Package tenants measures how many bytes and groups each tenant uses in the whole cluster. A tenant is a prefix of names with its limits;
// see package metadata/tenant. The measurements serve the limits max.stored.bytes and max.groups, and the metrics.
//
// Each broker has a [Monitor], which adds up the partitions that the broker leads and the groups that it coordinates. If every broker
// asked every other broker for these sums, the requests would grow with the square of the cluster's size. So only three brokers, the
// collectors, ask all others, and every other broker asks one collector for the total. The response says when the collector's next round
// begins, so that the brokers ask at the same time and one round serves them all.
//
// Every broker thus knows the total, a few seconds late. It adds what producers have written to it since then. It publishes the tenants
// that have reached their limit in request.Context.FullTenants, which Produce checks.
//
// If no tenant rules are configured, nothing is measured and no broker is asked. Any goroutine may call the methods of a Monitor.
package tenants
