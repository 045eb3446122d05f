// Package segment keeps the files of one log: it opens, writes, scans and verifies them, and lists their damage.
//
// A [Set] is all segments of a log. A [Segment] is a file of batches with its indexes, and has a [Handle] while it is open. A [Scanner]
// walks the headers of batches and believes them. A [Verifier] checks each batch, and is the only judge of what is [Damage]. A [Read]
// uses both to find the [Region] that a fetch gets.
//
// Set.Mu is the log's lock, and [Set] has the order of all locks. Readers do not take it. If a reader gets [ErrGone], it begins again.
//
// Other packages decide when to roll, truncate, sync, compact and repair, and what a start does with the files that it finds.
package segment
