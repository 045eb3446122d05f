// Package claimpath reads the JSONPath of Strimzi's OAuth: a [Path] selects claims, and a [Filter] tests them.
//
// Strimzi has the dialect of Jayway JsonPath, which is older than RFC 9535. The library theory/jsonpath parses and applies
// the selectors. The conditions are ours, because the RFC lacks most of their operators and treats an absent value otherwise.
//
// A result is either that of Jayway JsonPath or an error. An error ends the whole evaluation, so no negation can turn it
// into a match. Values are those of encoding/json, with numbers as json.Number. Paths and filters are immutable.
package claimpath
