// Package recovery starts a log: it finds out what the last process and the disk have left, and makes the log ready. [ReadDirFacts] runs once
// for a data directory, and [Load] once for each log in it. No other goroutine uses that log yet, so recovery does not need its lock.
//
// A start has to tell a write that was never synced, which it may cut off, from a loss, which it must not hide. It does so in three steps.
//
// # 1. Gather the facts
//
//	facts.go     how the last process has ended (an [Exit]), what the checkpoints say, and the listing of the log's directory
//	expected.go  which segments should exist, and so whether a gap is allowed
//	reach.go     how far the log had reached, and how far it was synced
//	load.go      which segments must be scanned
//	scan.go      where the intact batches of such a segment end
//
// The scan also writes. It completes the indexes, puts back the batches that the journal has (journal.go), and lists damage that intact
// batches follow. It removes no batch.
//
// # 2. Decide
//
// [logLoad.describeEnd] and [logLoad.judge] reduce the facts about one place to a [finding]: its kind, and whether it lies above the last sync.
// [decide] looks up the finding and the exit in the table [verdicts], and does no I/O. To change what a start does, change a cell of that
// table. The row of [badBatch] also says whether the scan looks for intact batches behind bad bytes, in the last segment too.
//
// # 3. Apply
//
// apply.go carries out the verdict; begin at [logLoad.settleSegmentEnd]. A torn tail is cut off, and kept in .cut files. Damaged or lost
// offsets become a hole, which package repair can fill.
//
// # Example: a short segment after a power cut
//
// The scan first restores what the journal has. Suppose that the segment still ends early. If it ends inside a batch, the results are the same,
// but the findings are [badBatch], [badLastBatch] and [surplusBytes]. Below the recovery point, a reader may be the first to notice.
//
//   - If another segment follows, and nothing explains the gap, the finding is a [forbiddenGap]. Above the last sync it is torn: the later
//     segments are cut off, and the log ends there. Otherwise it is lost: the later segments stay, and the gap becomes a hole.
//   - If it is the last segment, and ends below the last sync, the finding is a [shortLog], which is lost. The missing offsets become a
//     hole, and a new segment begins behind them. If it reaches the last sync, it is a [completeSegment].
//
// Before these steps, compaction.go finishes what a cleaner has left. After them, derived.go loads or rebuilds what is derived from the
// batches. load.go also has the order of it all. The caller syncs the log afterwards.
package recovery
