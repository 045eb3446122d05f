// Package tenants measures what the tenants of package metadata/tenant use, for max.stored.bytes, for max.groups and for the metrics.
//
// Each broker adds up the usage of the partitions that it leads and the groups that it coordinates. Three brokers, called collectors,
// periodically ask all brokers for these figures. Every other broker asks one collector for the sum. The response says when the
// collector's next round begins, so that the brokers ask at that time, and one round serves them all.
//
// So every broker knows the usage of the whole cluster, a few seconds late. It adds the bytes that producers have written to it since. It
// then publishes the tenants that are full in request.Context.FullTenants, which Produce checks. If no tenant rules are configured,
// nothing is measured and no requests are sent.
//
// A broker changes to the next collector if its own fails, is silent for 5 s, or gets no response from most brokers. Without any
// collector, it keeps the last sum and still counts its own part. It asks all brokers itself only if none of the three gives a sum, and
// one of them is an older program.
package tenants
