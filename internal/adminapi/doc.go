// Package adminapi has the calls of Barnabas that Kafka has no request for. Each is a method of one API, BarnabasAdmin
// ([protocol.KeyAdmin]), with JSON as its request and its response.
//
// [Methods] is the one table of them. A row has the method's types, its permissions and what the audit log records. Dispatch,
// authorization, the audit log and docs/reference/protocol-support.md all read it. A tool uses [Method.Call] or [Paged.All]. A
// broker passes requests to a [Mux], at which its parts register their handlers.
//
// A response that grows with the cluster is a [Paged] list. The broker keeps nothing between two pages, so each is authorized
// anew, and shows the state at its own time.
//
// The packages below this one have the larger types of requests and responses.
package adminapi
