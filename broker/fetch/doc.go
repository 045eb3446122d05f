// Package fetch serves the requests with which consumers and followers read: Fetch, ListOffsets and OffsetForLeaderEpoch. It also serves
// the leader's end of a replica stream, on which records are sent to a follower without requests (stream.go).
//
// A Fetch request reads all its partitions in one pass (read.go). If it finds too few bytes, it is parked: the handler returns, and a
// [replication.Waiter] wakes the request later (wait.go). The request reads again when enough bytes have arrived, when its wait time
// expires or when its connection closes. A request that belongs to a fetch session (KIP-227) reads only the partitions that may have
// something new for the client (active.go).
//
// A leader that was paused or cut off may have been replaced without knowing it. So it reports the end of a partition to a client only
// with a proof that it still leads (confirm.go, withhold.go). A leader can also redirect a consumer to a follower in the consumer's rack
// (redirect.go).
//
// [Handlers] is safe for concurrent use.
package fetch
