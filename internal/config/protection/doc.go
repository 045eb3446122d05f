// Package protection describes what keeps clients without a login, and people with a Deny, away from a node's data. It finds what a
// change takes away.
//
// A [State] is the result of a configuration, whichever settings lead to it. [Check] is the one comparison. A start, doctor and
// can-restart call it with the state of the node's last run, and the job of the Helm chart with that of the present pods. The package
// is pure.
package protection
