// Package kraftimport reads the metadata log of an Apache Kafka node in KRaft mode, the directory __cluster_metadata-0 with
// its checkpoints and segments. It returns the state of the cluster as records of package metadata: topics with their ids,
// partitions, configurations, brokers, quotas, credentials, ACLs, tokens, features, and the next producer id.
//
// It only reads, through an fs.FS. The files may contain anything, so lengths are checked against the data that is there
// before memory is allocated for them.
//
// The log of a stopped node does not say how much of it was committed. [Read] returns all of it, which is correct if the
// cluster had a single controller. If several controllers replicated the log, the caller must use the newest of their
// copies, as raftstore.Inherited explains. [Metadata] says how recent this copy is, and which nodes kept the other copies.
package kraftimport
