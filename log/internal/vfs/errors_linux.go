package vfs

import "syscall"

// Linux-specific error codes, in addition to the portable ones in errors.go.
var (
	diskErrors      = []error{syscall.EUCLEAN}
	temporaryErrors []error
	fullErrors      []error
)
