//go:build unix && !linux

package platform

import "golang.org/x/sys/unix"

// blockUnit returns the bytes in which a file system counts its blocks.
func blockUnit(st *unix.Statfs_t) int64 { return int64(st.Bsize) }
