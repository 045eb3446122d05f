// Package produce serves the Produce API. It checks and authorizes the records for each partition,
// appends them, and responds when the batches are replicated and synced as the client and the topic's
// settings require.
//
// Small requests that arrive in one read from a connection and go to the same partition are appended together (a "run"), so
// that a client with many requests in flight costs only one append. A transactional batch is verified with the producer's
// coordinator before it is appended (KIP-890).
package produce
