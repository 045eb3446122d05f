// Package authtest provides a [Server] for the tests of auth and its sub-packages. The server listens on a TCP port and
// authenticates each connection with an auth.Gate. It imitates just enough of a broker that real Kafka clients can log in.
package authtest
