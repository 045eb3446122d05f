// Package drift finds settings that differ between the brokers of a cluster. It compares the settings that decide how long data is kept
// and which clients get access.
//
// Each broker reads its own configuration file, so a broker that is added later can lack a setting that the others have. If that setting
// is a long retention, the new broker would delete records that the others keep. The [Report] of a [Monitor] therefore lists the
// differences, and contains a [Floor]: the longest retention of the other brokers. This broker deletes nothing that the floor keeps. A
// clock that runs ahead would also delete records too early, so the monitor compares the brokers' clocks too; see [Monitor.ExpiryTime].
// The report also says on which machine each broker runs.
//
// The monitor avoids asking every broker. A broker registers with a digest of its file, and the dynamic settings are in the metadata. So
// the monitor knows which brokers have equal [Settings], and asks only one broker for each digest that it does not know. On ZooKeeper and
// under Apache Kafka's controllers, it asks each broker for the digest, once for each registration. Brokers of Apache Kafka have no
// digest, and are asked with DescribeConfigs. Each round repeats at most eight earlier requests, however large the cluster is.
//
// The value of a secret is never compared, only whether the secret is set. Any number of goroutines may use a Monitor.
package drift
