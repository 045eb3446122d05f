// Package adminapi defines the administration calls that Barnabas adds to Kafka's protocol, for example to list incidents or to undelete a
// topic. All of them are methods of one extra Kafka API, BarnabasAdmin ([protocol.KeyAdmin]), whose requests and responses carry JSON.
//
// [Methods] is the table of these methods. A row gives the method's types, the permissions that it needs, and what the audit log records.
// Dispatch, authorization, the audit log and docs/reference/protocol-support.md all use this table. A tool calls a method with
// [Method.Call]. A broker passes requests to a [Mux]. The handlers are not in this package: each feature registers its own at the Mux.
//
// A response that grows with the cluster is a [Paged] list, and [Paged.All] reads all its pages. The broker keeps no state between two
// pages. So each page is authorized separately, and the pages together are not a consistent snapshot.
//
// The packages below this one define the larger types of requests and responses.
package adminapi
