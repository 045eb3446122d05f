// Package produce serves the Produce API. It checks and authorizes the records for each partition, appends them, and responds when the
// batches are replicated and synced as the client and the topic's settings require.
//
// [Handlers] is shared by all connections, and each connection has a [Connection]. Its handler runs in the goroutine that reads the
// connection (the "reading goroutine"). The requests of one connection are always appended in the order in which they arrived. A request
// need not wait for the response to the previous request.
//
// Most requests are appended at once. There are three exceptions:
//
//   - Small requests that arrive together and write to the same partition form a "run". A run costs only one append (run.go).
//   - A transactional batch may first need a verification by the transaction coordinator (KIP-890). The request then waits in a goroutine
//     of its own, and is called "detached" (transaction.go, detached.go).
//   - If the broker is not sure that it still leads a partition, a request with acks=1 first waits for a proof (confirm.go).
//
// Package replication replicates the records, and package log validates and stores them.
package produce
