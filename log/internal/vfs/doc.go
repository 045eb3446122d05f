// Package vfs is the file system below package log: the interface [FS], its real implementation [OS], and functions that
// read and write whole files.
//
// It also classifies errors. A failed disk ([IsDiskError]), a shortage that passes ([IsResourceShortage]) and a problem of
// one file ([IsSingleFileError]) each need another reaction, which is left to the caller.
package vfs
