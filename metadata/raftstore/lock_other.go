//go:build !unix

package raftstore

import "os"

// lockFile does nothing, because this platform has no flock. The lock on the log directory has to suffice.
func lockFile(*os.File) error { return nil }
