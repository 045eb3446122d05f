package platform

import "golang.org/x/sys/unix"

// blockUnit returns the bytes in which a file system counts its blocks. Bsize is only the best size of a transfer, such as 1 MiB on virtiofs.
func blockUnit(st *unix.Statfs_t) int64 { return int64(st.Frsize) }
