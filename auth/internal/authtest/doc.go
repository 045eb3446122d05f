// Package authtest provides a [Server] for the tests of auth and its sub-packages. It is a Gate on a TCP port, with just
// enough of a broker behind it to satisfy real clients.
package authtest
