// Package network is the socket server. It accepts connections, authenticates their clients, reads Kafka requests, and writes the
// responses. It also limits the connections and the memory that clients can use.
//
// The package does not import the broker. A [Handler] processes the requests, and an [Authenticator] defines how the clients of a listener
// must authenticate.
//
// # Goroutines of a connection
//
// Each listener has a goroutine that accepts connections. Each [Conn] has one goroutine of its own, the reading goroutine. That goroutine
// performs the TLS handshake and the SASL login, and then reads frames. A frame is a size of four bytes, followed by that many bytes. The
// reading goroutine decodes each request and calls [ConnHandler.Handle] itself. There is no pool of request threads as in Apache Kafka.
//
// A handler can respond before it returns. It can also park the request ([Request.Park]) and return, for example if a fetch must wait for
// records. Another goroutine then responds later. A handler that needs a result before it can continue blocks in [Request.Wait].
//
// A connection has no permanent goroutine for writing. The reading goroutine handles all requests that have arrived, and then writes the
// responses that are ready together. If another goroutine completes a response, the connection starts a temporary goroutine to write it, so
// that a slow client cannot block the goroutine that responds. At most one goroutine writes to a connection at a time.
//
// One more goroutine of the [Server] runs sweepLoop. It closes connections that are idle or too slow, and connections that keep memory
// which other clients need.
//
// # Order of responses
//
// Kafka clients expect responses in the order of their requests, and expect a request to see the effects of all earlier requests. So a
// request normally starts only when all earlier requests of its connection have their responses. There are two exceptions:
//
//   - Consecutive requests of one [API.Pipelined] API overlap. For example, the broker appends the next Produce request while the previous
//     one waits for followers. A response that is ready early waits in the connection's queue for the earlier responses.
//   - Another broker can ask for a multiplexed connection ([Conn.Multiplex]). Requests of [API.Multiplexed] APIs then overlap, and each of
//     their responses is sent as soon as it is ready.
//
// # Memory
//
// A client chooses the size of its requests, and how fast it sends requests and reads responses. So each stage of a request has a limit on
// memory:
//
//  1. The connection reads into a buffer of 64 KiB from bufferPool. A request that does not fit gets a larger buffer, which counts in an
//     incomingPool.
//  2. The decoded request counts in a [MemoryPool] until the request has its response. A small request needs no reservation.
//  3. A large response counts in responseMemory until it has been written.
//  4. Records normally go from a log file to the socket without being stored in the response. Records that must be in memory, for example
//     because they were decrypted, count in convertedMemory.
//
// The pools are separate, so that a client that does not read its responses does not block the requests of other clients. One client (see
// [Session.Client]) gets only a share of each pool, except for bufferPool. In the first two stages, requests between nodes have their own
// pools, because a client's request may hold memory while it waits for a request between nodes. Clients that have not authenticated yet
// have the stricter limits of unauthenticatedClients. docs/internals/memory.md describes what a client sees when a pool is full.
package network
