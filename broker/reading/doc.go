// Package reading records what consumers fetch. The broker uses that for its notices about consumer groups, for example to report that a
// consumer fetches the same records again and again.
//
// A Fetch request names no group, and a group's coordinator does not see the fetches, which go to other brokers. So each broker records
// the fetches of its connections in a [Table]. The coordinator remembers the [Conn] of each consumer, and asks the brokers of a partition
// for the fetches of the client with the same client id and host ([Table.Find]).
//
// Two things that clients can see also depend on this package. A [Conn] measures how long the broker has made the connection wait, and
// the session of a group's member is extended by that time. Package fetch uses a Conn to find out whether a consumer that it has
// redirected is still connected.
//
// [Conn] and [Table] are safe for concurrent use. A fetch takes the lock of its own connection. It takes the lock of the table only for a
// partition that has no entry for that connection yet.
package reading
