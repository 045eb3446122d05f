// Package bearer checks access tokens for OAUTHBEARER. Its main types are the [Validator], which checks signed JSON web
// tokens (RFC 7515, RFC 7519), and the [KeySource], which caches and refreshes the issuer's keys (JWKS, RFC 7517) and keeps
// them during outages.
//
// The library go-jose reads tokens and keys and verifies signatures. This package bounds its input, chooses the algorithms
// and the keys, and checks the claims.
//
// A Validator works from memory and may be used by any number of goroutines; only a
// KeySource's Load and Run read files or the network. [Unsecured] accepts tokens without a
// signature and is for tests.
//
// A [StrimziValidator] has the options and the rules of Strimzi's OAuth in place of Apache Kafka's.
//
// [Login] is the other side: it gets the tokens with which a node or a tool logs in.
package bearer
