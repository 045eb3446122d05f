// Package repair ends the damage of a log, which it sees as a [Target]. [Target.Repair] replaces a damaged range of offsets with the batches of
// a source: another replica, or the object store. It has these steps:
//
//  1. It copies the batches into a temporary file, and checks that they are intact and from this log's history (copy.go).
//  2. It finds the bytes that they replace (install.go), and fits the copy to the compaction around them (compaction.go).
//  3. If the copy is what those bytes once were, it overwrites them in place. Otherwise it writes new segments (install.go).
//  4. It corrects the transaction indexes and the producer state (producers.go).
//  5. It takes the range off the list of damage.
//
// Appends go on during all steps: a repair holds Target.RepairMu throughout, but the log's lock only for short steps. The list of damage is
// on the disk, so a repair that a crash has interrupted is done again. docs/decisions/0020-repair.md has the reasons.
//
// check.go verifies segments on the disk, and salvages what that disk still has. If no source has the offsets, an operator can accept their
// loss (accept_loss.go). Package segment keeps the list of damage, and package replication chooses the sources.
package repair
