// Package bearer checks the OAuth access tokens with which clients log in by SASL OAUTHBEARER. A [Validator] checks a signed JSON
// web token (RFC 7515, RFC 7519) against the public keys of the token's issuer. A [KeySource] fetches those keys (JWKS, RFC
// 7517), refreshes them, and keeps them while the issuer is unreachable.
//
// The library go-jose parses tokens and keys, and verifies signatures. This package limits the size of the library's input,
// chooses the algorithms and the keys, and checks the claims.
//
// A Validator works from memory, because the keys are fetched only by [KeySource.Load] and [KeySource.Run]. Any number of
// goroutines may use a Validator.
//
// There are two other validators. A [StrimziValidator] follows the options and the rules of Strimzi's OAuth library instead of
// Apache Kafka's. [Unsecured] accepts tokens without a signature, and is meant for tests.
//
// [Login] is the client's side of OAUTHBEARER. It obtains the tokens with which a node or a tool logs in.
package bearer
