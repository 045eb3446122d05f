//go:build !portable

package platform

import "golang.org/x/sys/unix"

// DirectIO is the flag of OpenFile with which writes bypass the page cache, or 0 on a system without one. The position, the length and
// the address of each write must then be multiples of the disk's block size. Otherwise the write fails with EINVAL, and so does the
// opening of a file in a file system without direct I/O.
const DirectIO = unix.O_DIRECT
