// Package undelete brings back deleted topics, and records that were dropped from the object store. Their data is kept for a while; when
// that time is over, or an operator purges the topic, this package removes it. docs/decisions/0013-undelete.md describes the design.
//
// A deleted topic is kept in three places: a [metadata.DeletedTopic] in the metadata, a [log.KeptLog] for each replica on the brokers, and
// its objects in the object store. The metadata decides what stays. Once it no longer lists the topic, the brokers delete their files, and
// garbage collection deletes the objects.
//
// Each broker has a [Service], which serves the operator's commands and is safe for concurrent use. The plan of an undelete is a pure
// function of the metadata and the brokers' reports.
package undelete
