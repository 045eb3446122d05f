package crashfs

import "slices"

// contents are the bytes of a file, in the page cache or on the disk.
//
// Tests copy a disk often, so a copy shares the bytes with its original. Whichever of the two overwrites them first takes a copy of
// its own, and changes that in place from then on. Otherwise each small write into a preallocated file would copy the whole file.
type contents struct {
	bytes    []byte
	isShared bool
}

func (c *contents) size() int64 { return int64(len(c.bytes)) }

// share returns a copy. The original keeps the spare capacity, so both can append.
func (c *contents) share() contents {
	c.isShared = true
	return contents{bytes: slices.Clip(c.bytes), isShared: true}
}

func (c *contents) apply(w write) {
	switch {
	case w.pos >= c.size():
		c.bytes = append(append(c.bytes, make([]byte, w.pos-c.size())...), w.data...)
	case w.data == nil:
		c.bytes = c.bytes[:w.pos:w.pos]
	default:
		if c.isShared {
			*c = contents{bytes: slices.Clone(c.bytes)}
		}
		overwritten := copy(c.bytes[w.pos:], w.data)
		c.bytes = append(c.bytes, w.data[overwritten:]...)
	}
}
