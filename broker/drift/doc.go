// Package drift compares the settings that decide what is kept and who gets in across the brokers of a cluster.
//
// Each broker reads its own file, so a broker that is added later can lack a setting that the others have. A [Monitor]
// asks the other brokers for their [Settings] with DescribeConfigs, which Apache Kafka's brokers serve too. Its [Report]
// has the differences, and a [Floor]: the longest retention of the other brokers, below which this broker deletes nothing.
// The report also has each broker's machine, which no metadata store keeps. The brokers' clocks give
// [Monitor.ExpiryTime].
//
// Secrets are never read. Of a secret, only whether it is set is compared.
package drift
