// Package vfs has the functions with which package log reads and writes whole files of an [FS].
//
// It also classifies errors. A failed disk ([IsDiskError]), a shortage that passes ([IsResourceShortage]) and a problem of
// one file ([IsSingleFileError]) each need another reaction, which is left to the caller.
package vfs
