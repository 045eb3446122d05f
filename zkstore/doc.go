// Package zkstore implements [metadata.Store] on ZooKeeper. It uses the znodes and formats of Apache Kafka 2.8 to 3.9, so that Kafka's
// tools and other programs that read them continue to work.
//
// One broker of a cluster is the controller. If it is this broker, the [Store] makes decisions with metadata/controller, writes the
// changes as one ZooKeeper transaction that is fenced by the controller epoch, and then publishes the new metadata image. If another
// broker is the controller, the controller sends this broker the state of brokers and partitions, and commands for its replicas; this
// broker in turn sends requests such as ISR changes to the controller. Every broker writes settings, users, quotas, ACLs and tokens
// itself, and uses watches to notice the changes that other brokers make.
//
// ACLs, users, quotas and tokens are called security data here. They have a lock and goroutines of their own, so that work on topics never
// delays the removal of a permission or a password; see [securityCache].
//
// If all brokers of a cluster run Barnabas, the cluster can be closed, which means that brokers of Apache Kafka can no longer join it. A
// closed cluster supports more features; see [isClosedCluster].
//
// A ZooKeeper server can lag behind the others, and a read from it can then miss an acknowledged write. So before the store reads znodes
// for a decision, it waits until its server has caught up; see [session.barrier].
//
// A Store outlives its ZooKeeper sessions. A write that was meant for an ended session is never sent in the next one.
//
// All methods may be called from any goroutine.
package zkstore
