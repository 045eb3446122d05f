// Package progress decides which node keeps its roles: a node keeps a role only while it makes progress in it
// (docs/decisions/0012-progress.md).
//
// A [Node] has the observations of one node. [Limits.Diagnose] compares it with its peers and names its fault. [Limits.Decide]
// turns that into the [Verdict] on a broker. The controller calls it at each heartbeat, and package raftstore diagnoses the voters
// with the same function. A [History] collects the observations from a node's reports.
//
// The package has no clock, no goroutine and no I/O.
package progress
