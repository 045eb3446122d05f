// Package durable knows how much of a log is on the disk, and brings the rest there. A log has one [State], and the logs of a data
// directory have one [Shared], with the journal, the syncer, the flusher and the files that wait for their removal.
//
// # How far the disk is
//
// Three offsets say that. Each is at least as high as the one before, and only a truncation lowers them.
//
//	recovery point   the batches below are synced, and so is all that is derived from them; a start checks only what follows
//	synced offset    the batches below are synced in the log's own files; the journal need not keep them
//	durable offset   the batches below are synced there or in the journal; an acknowledgement waits for this one
//
// # The way of a sync
//
//  1. An append returns when its batches are in the page cache. [State.QueueSync] adds a waiter, and queues the log for the [syncer].
//  2. A round of the syncer copies the new batches of all queued logs into one frame of the journal, and syncs that. This raises their
//     durable offsets. A log that cannot use the journal syncs its own files instead ([State.SyncBatches]).
//  3. [State.NotifyWaiters] calls the waiters whose batches are durable.
//  4. Before the journal empties a file, its logs sync their own files. This raises their synced offsets.
//  5. A [flush] also syncs indexes, snapshots and leader epochs, and raises the recovery point. After a roll, the [flusher] runs one.
//
// # Locks
//
// The order is State.flushMu, the log's lock (the mutex of its [segment.Set]), and then the locks of the syncer, the flusher and the
// queues. The caller of a method of State whose name ends in Locked holds the log's lock. Waiters are called without any of them.
package durable
