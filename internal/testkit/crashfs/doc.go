// Package crashfs is a file system in memory for tests of crashes. It implements the interface FS of package env.
//
// A [Disk] is the storage. It knows which changes have been synced, and can be copied at any moment as a kill or a power cut
// would leave it. [Faulty] wraps a Disk and asks a function before each operation, which can fail the operation, delay it or
// take a copy:
//
//	disk := crashfs.New(crashfs.PerDirectory, "/data")
//	var found *crashfs.Disk
//	fsys := crashfs.WithFaults(disk, func(op crashfs.Op) error {
//		if found == nil && op.Kind == crashfs.Rename {
//			found = disk.AfterPowerCut(seed) // the power fails before the first rename
//		}
//		if found != nil {
//			return syscall.EIO
//		}
//		return nil
//	})
//	write(fsys)
//	check(found)
//
// All types are safe for concurrent use. Paths are absolute and use slashes. Permissions, links and renames between
// directories are not modelled.
package crashfs
