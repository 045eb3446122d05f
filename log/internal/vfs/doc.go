// Package vfs has helpers with which the packages of log read, write and sync whole files of an [FS].
//
// It also classifies file system errors: a failed disk ([IsDiskError]), a temporary lack of disk space, memory or descriptors
// ([IsResourceShortage]), or a problem of a single file ([IsSingleFileError]). The caller decides how to react. For example,
// package datadir takes a whole data directory offline for a failed disk, but not for a shortage.
package vfs
