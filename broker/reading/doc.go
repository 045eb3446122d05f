// Package reading records what consumers fetch. The broker uses that for its notices about consumer groups, for example to report that a
// consumer fetches the same records again and again.
//
// A Fetch request names no group, and a group's coordinator does not see the fetches, which go to other brokers. So each broker records the
// fetches of its connections in a [Table]. The coordinator knows the client id and the host of each consumer from the consumer's [Conn]. It
// asks the brokers of a partition what a client with that id and host has fetched ([Table.Find]).
//
// The package also affects clients in two ways. First, a [Conn] measures how long the broker has made the connection wait, and the session
// timeout of a group member on that connection is extended by that time. Second, package fetch uses a Conn to find out whether a consumer
// that it has redirected is still connected.
//
// [Conn] and [Table] are safe for concurrent use. A fetch takes the lock of its own connection. It takes the lock of the table only for a
// partition that has no entry for that connection yet.
package reading
