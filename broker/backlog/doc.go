// Package backlog finds the first record that a group has not processed, its age, and how near retention is to deleting it. It is
// the one source of the lag in seconds, for metrics, incidents, the console and the command line.
//
// The leader of a partition reads its local log, and caches the result. For offsets that only the object store has, it estimates
// from the metadata: nothing here reads that store. A [Finder] asks the leaders, and is safe for concurrent use.
package backlog
