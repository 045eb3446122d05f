// Package claimpath evaluates the JSONPath expressions in the options of Strimzi's OAuth library against the claims of an access
// token. A [Path] selects claims, and a [Filter] tests whether the claims meet a condition.
//
// Strimzi uses the dialect of the Java library Jayway JsonPath, which is older than RFC 9535. The Go library theory/jsonpath
// parses and applies the selectors. This package implements the conditions itself, because the RFC lacks most of Jayway's
// operators and treats a missing value differently.
//
// An evaluation either gives the same result as Jayway JsonPath or returns an error. An error ends the whole evaluation and does
// not count as false, because a negation would otherwise turn it into a match. Values have the types that encoding/json produces,
// with numbers as json.Number. Paths and filters are immutable.
package claimpath
