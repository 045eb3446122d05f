// Package search finds the records of a topic that match a query, for `barnabas consume` and the web console.
//
// A [Query] says which records are wanted, and a [Scanner] applies it to the chunks that [records.ReadChunks] fetches.
// [Stream] runs scanners in parallel and passes on all matches. [FindPage] returns the newest or the oldest few.
//
// The only state of a search is the offset ranges that remain to be searched, so a search can be continued from them; see [FormatRanges].
// An offset is removed from these ranges only if its record was passed to the caller, did not match, or was added to the [Counts] as
// untested or deleted. A Scanner is not safe for concurrent use.
package search
