// Package protection describes what keeps clients without a login away from a node's data, and finds what a change takes away.
//
// A [State] is the result of a configuration, whichever settings lead to it. [Check] compares two states. A node calls it with the
// state of its last run, and the Helm chart with that of the present pods. The package is pure.
package protection
