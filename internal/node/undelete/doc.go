// Package undelete brings deleted topics and dropped remote records back, and removes what can no longer come back.
// docs/decisions/0013-undelete.md has the design.
//
// Three places have the parts of a deleted topic: the metadata has its [metadata.DeletedTopic], each broker has its
// [log.KeptLog], and the object store has its objects. The metadata decides: a broker deletes the files that it no longer
// names, and the garbage collection deletes the objects.
//
// A [Service] serves the commands on any broker. The plan of an undelete is a pure function of the metadata and of what the
// brokers report.
package undelete
