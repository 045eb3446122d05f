// Package limits has the sweep at the limits of the protocol. Its tests send every API that a broker lists, at its oldest
// and newest version, with one string or list at a time at its limit. Then they ask for all that was stored, also after a
// restart.
//
// The cases come from the message structs, so a new API or field is swept without a change here. If plain values do not
// make its request valid, TestPlainRequestsSucceed fails, and the API needs a line in requests_test.go.
package limits
