//go:build !linux || portable

package platform

import "os"

// SyncData makes the content of a file durable. On macOS this empties the disk's cache too, as Go's Sync does.
func SyncData(f *os.File) error { return f.Sync() }
