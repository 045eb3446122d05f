// Package progress detects nodes that are half broken: they still send heartbeats, but make no progress, for example because a disk hangs.
// Such a node is demoted, which means that it loses its roles to healthy nodes. docs/decisions/0012-progress.md describes the design.
//
// A [History] collects the reports of one node, and a [Node] holds the observations at one moment. [Limits.Diagnose] compares a node with
// its peers, and names its fault if it has one. [Limits.Decide] turns the diagnosis into a [Verdict], which says which roles a broker
// keeps. The controller calls Decide at each heartbeat. Package raftstore uses Diagnose for the Raft voters.
//
// The package has no clock, no goroutine and no I/O.
package progress
