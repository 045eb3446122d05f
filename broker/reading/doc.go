// Package reading observes what consumers fetch, for the notices about groups.
//
// Responses depend on it too. A [Conn] measures how long the broker has made its connection wait, and that time extends the session
// of a group's member. Package fetch asks it whether a consumer that was redirected to a follower is still connected.
//
// A fetch names no group, and a group's coordinator sees no fetch. So the coordinator remembers the [Conn] of each consumer, and
// asks the replicas for the fetches of the client with the same id and address. Each broker has them in its [Table].
//
// All methods are safe for concurrent use. A fetch takes only the lock of its own connection.
package reading
