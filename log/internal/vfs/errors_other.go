//go:build !linux && !windows

package vfs

// These systems have no error codes in addition to the portable ones in errors.go.
var diskErrors, temporaryErrors, fullErrors, unreadableErrors []error
