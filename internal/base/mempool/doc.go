// Package mempool divides the memory limit of a node among pools, one for each purpose, such as incoming requests or producer ids. table.go
// lists them. The code that uses a pool has an [Account] in the node's [Budget]. An account is only a counter, and allocates nothing. The
// code adds the bytes that it has in use, without a safety margin, and asks the account how many it may use at the moment. Package limit
// divides a pool further among clients.
//
// A fixed base and the headroom for the garbage collector are subtracted from the memory limit first. The rest goes to four
// classes of pools, in this order:
//
//  1. Fixed pools, for metadata and replicas, have constant limits, because the controller enforces these for the whole cluster.
//  2. Lasting pools, for stored state such as groups, share a fixed part of the remaining memory. So a peak of requests never causes a
//     group to be rejected.
//  3. Work pools, for requests and tasks, borrow all memory that the first two classes are not using. If those classes grow, a work pool
//     gets no further memory until it is within its limit again.
//  4. Caches borrow only while plenty of memory is free, and shrink before work has to wait.
//
// Most pools also have a reserve, which is never lent to another pool. Work in one pool often waits for work in another: for
// example, a write waits for the fetch of a follower. Without reserves, the writes could take the memory that this fetch needs.
//
// The package reads no statistics of the Go runtime, so several nodes can run in one process. TestOverload in
// tests/faults/overload checks that a node stays within its limit when all pools are full.
//
// No pool counts these, or bounds them:
//
//   - The buffers of followers that use Fetch. Each is bounded by replica.fetch.response.max.bytes, or by one batch. The buffers of
//     replica streams are counted, and reduce what clients may borrow, but never wait.
//   - The memory of HTTP listeners, apart from REST records and responses to GET. Only the limit on concurrent requests bounds it.
//   - A scrape. It holds one batch of lags, the offsets of one group, an end offset for each partition, and the positions of all share
//     groups.
//   - The checks for incidents. They keep about 220 bytes for each group, and 110 for each offset with a consumer. That grows to 1,000
//     while a record waits at the offset without a commit.
//   - Producers with an open transaction, which can exceed their pool because a broker never forgets them. A leader makes further ones
//     wait by its own memory, and does not consider what its followers hold.
//   - An administrator's Deny ACLs, the lists of remote segments, the keys of topics, and all that Apache Kafka's controllers or other
//     clients of ZooKeeper write.
package mempool
