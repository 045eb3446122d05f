// Package traffic reports the traffic of one broker: the rates of clients, which package activity counts, the rates of partitions, and
// when each topic was last used. The [Service] keeps the times of last use in a file, so that they survive a restart. It is safe for
// concurrent use.
//
// Brokers do not exchange any of this. Tools ask each broker, and package trafficapi combines the reports.
package traffic
