// Package datadir keeps what belongs to a data directory as a whole, and knows no single log.
//
// A [Dir] says whether the directory is in service, has room ([Space]) and responds ([Probe]). Its three [Checkpoint] files hold the
// [Entries] of each log, and its [Progress] file says how far each log had been written. An [OldLog] is a directory of records that are
// out of service. [Env] is what all directories of a node share.
//
// After the start, any goroutine may use a Dir, also with a log's lock held. The caller of [New] supplies the entries, and package
// recovery decides what they mean at the next start.
package datadir
