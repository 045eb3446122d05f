// Package vfs has helpers with which package log reads, writes and syncs whole files of an [FS].
//
// It also classifies file system errors: a failed disk ([IsDiskError]), a temporary lack of disk space, memory or descriptors
// ([IsResourceShortage]), or a problem of a single file ([IsSingleFileError]). The caller decides how to react. For example,
// package log takes a whole data directory offline for a failed disk, but not for a shortage.
package vfs
