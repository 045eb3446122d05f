// Package metadata holds the state of a cluster: brokers, topics, partitions, configurations, quotas, credentials, ACLs,
// features, and which broker is the controller.
//
// It has four main types. An [Image] is all metadata at one moment. It is immutable, so any goroutine may read it without a lock and keep
// it as long as needed. A [Record] is one change, with a versioned encoding of its own; a sequence of records turns one image into the next
// (see [Draft]). A [Delta] lists what differs between two images, so that replication, config listeners and coordinators can react to a
// change. A [Store] keeps the records, publishes images, and executes admin commands. There are three stores: metadata/raftstore uses the
// embedded Raft log, zkstore uses ZooKeeper, and metadata/kraftstore uses Apache Kafka's KRaft controllers. During a migration,
// metadata/switchstore changes from one store to another.
//
// An image shares with its predecessor everything that a change did not touch: creating one topic among ten thousand
// copies a few hundred bytes.
//
// Slices and maps that an image hands out are part of it and must not be modified.
//
// The decisions (where replicas go, which replica leads, which command is rejected and with which Kafka error message) are made in
// metadata/controller, which does no I/O. Packages raftstore and zkstore share it. With kraftstore, Apache Kafka's controller makes these
// decisions.
package metadata
