// Package admin serves the Kafka APIs that describe and change the cluster: Metadata, and the APIs for topics, partitions, brokers, the
// metadata quorum, settings, ACLs, quotas, SCRAM users, delegation tokens and data directories.
//
// [Handlers] has a method for each API, which the broker calls from the goroutines of many connections. A handler checks the client's
// permissions. It serves most reads from the metadata image, and passes changes of the metadata to the metadata store. The rules for such
// a change, for example where replicas are placed, are not here but in metadata/controller.
//
// The package also creates topics automatically, and creates internal topics when they are first needed ([Handlers.EnsureTopic]).
// [Handlers.AuditBegin] and [Handlers.AuditEnd] record administrative requests in the audit log.
package admin
