package crashfs

import (
	"slices"
	"syscall"
)

// pageSize is the unit in which the page cache reads and writes a file.
const pageSize = 4096

// MakeUnreadable makes the pages that hold size bytes of a file from pos on unreadable, as a bad sector does, or a wrong checksum on
// btrfs. The fault stays with the file through renames, kills and power cuts. As on Linux:
//
//   - A read returns the bytes before such a page, and EIO.
//   - A write of only a part of such a page fails with EIO, because the kernel reads the page first. So does a truncation into it.
//   - A write of the whole page, or a truncation that removes it, ends the fault.
func (d *Disk) MakeUnreadable(name string, pos, size int64) error {
	return d.withLockedNode("spoil", name, func(_, n *node) error {
		pages := slices.Clone(n.unreadable)
		for page := pos / pageSize; page*pageSize < min(pos+size, n.data.size()); page++ {
			pages = append(pages, page)
		}
		slices.Sort(pages)
		n.unreadable = slices.Compact(pages)
		return nil
	})
}

// unreadablePages are the sorted numbers of a file's unreadable pages. Copies of a disk share the slice, so it is never changed in place.
type unreadablePages []int64

// readableEnd returns the position at which a read of the bytes [from, to) stops.
func (u unreadablePages) readableEnd(from, to int64) int64 {
	if i, _ := slices.BinarySearch(u, from/pageSize); i < len(u) {
		return min(to, max(from, u[i]*pageSize))
	}
	return to
}

// overwrite is called before the bytes [from, to) are replaced or removed.
func (u *unreadablePages) overwrite(from, to int64) error {
	if len(*u) == 0 {
		return nil
	}
	splitsPage := func(pos int64) bool { return pos%pageSize != 0 && slices.Contains(*u, pos/pageSize) }
	if splitsPage(from) || splitsPage(to) {
		return syscall.EIO
	}
	*u = slices.DeleteFunc(slices.Clone(*u), func(page int64) bool { return from <= page*pageSize && page*pageSize < to })
	return nil
}
