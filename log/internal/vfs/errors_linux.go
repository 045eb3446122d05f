package vfs

import "syscall"

// Linux-specific error codes, in addition to the portable ones in errors.go.
var (
	diskErrors      = []error{syscall.EUCLEAN}
	temporaryErrors []error
	fullErrors      []error
	// Direct I/O passes on the device's own code for a bad sector or a wrong checksum. A file system uses the last two for a damaged map of a
	// file's blocks.
	unreadableErrors = []error{syscall.ENODATA, syscall.EILSEQ, syscall.EBADMSG, syscall.EUCLEAN}
)
