// Package auth finds out which principal a connection belongs to. Its main types are the [Principal], the [Mechanism] that
// authenticates one, and the [Gate] that a SASL listener puts in front of each of its connections: no request passes the
// gate before a mechanism has authenticated the client.
//
// The authentication logic does no I/O of its own. An [Exchange] takes the client's tokens and returns the server's, and a
// Gate takes frames and returns a [Verdict]; neither reads a socket or starts a goroutine. Principals, identities, secrets
// and mechanisms are immutable and may be shared by any number of goroutines. An Exchange or a Gate belongs to one
// connection and is used by one goroutine at a time.
//
// PLAIN, SCRAM, OAUTHBEARER's messages and the secrets of delegation tokens are here.
// Package bearer checks access tokens, package kerberos accepts GSSAPI, package tlsconf
// makes TLS settings from key stores.
package auth
