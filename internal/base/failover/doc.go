// Package failover chooses among the servers that one DNS name stands for.
//
// Go's dialer takes the first address that accepts a TCP connection. A server that hangs, or that has lost its peers, still
// accepts connections. If the resolver returns the addresses in a fixed order, every attempt would then go to that server.
//
// So a client resolves the name at each attempt with [Rotation.Resolve], connects with [First], and reports each later failure of
// the chosen address with [Rotation.Fail]. The client still uses the name for TLS and Kerberos.
//
// Any number of goroutines may use a [Rotation].
package failover
