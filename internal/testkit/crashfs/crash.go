package crashfs

import (
	"cmp"
	"hash/fnv"
	"io"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
)

// sectorSize is the unit in which a power cut keeps or loses bytes.
const sectorSize = 512

// AfterKill returns a copy of the disk as the next process finds it: with everything, and with the same changes unsynced.
func (d *Disk) AfterKill() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	copies := map[*node]*node{nil: nil}
	var clone func(*node) *node
	clone = func(n *node) *node {
		if c, ok := copies[n]; ok {
			return c
		}
		c := new(*n)
		copies[n] = c
		c.data, c.syncedData, c.writes = n.data.share(), n.syncedData.share(), slices.Clip(n.writes)
		c.names, c.syncedNames, c.renames = maps.Clone(n.names), maps.Clone(n.syncedNames), slices.Clone(n.renames)
		for _, names := range []map[string]*node{c.names, c.syncedNames} {
			for name, child := range names {
				names[name] = clone(child)
			}
		}
		for i := range c.renames {
			c.renames[i].node = clone(c.renames[i].node)
		}
		return c
	}
	return &Disk{order: d.order, root: clone(d.root), seq: d.seq, committed: slices.Clone(d.committed)}
}

// AfterPowerCut returns a copy of the disk in one of the states that a power cut can leave. Under [PerDirectory] the fate of
// a file depends only on the seed, its path and its own changes, not on the order in which files were used.
func (d *Disk) AfterPowerCut(seed uint64) *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := rand.New(rand.NewPCG(seed, 0))
	c := powerCut{order: d.order, seed: seed, contents: unsyncedDataPolicy(r.IntN(int(policyCount)))}
	for _, committed := range d.committed {
		c.committed = append(c.committed, committed+chooseKeptCount(r, d.seq-committed))
	}
	return c.survivingDisk(d)
}

// Synced returns a copy of the disk with only what has been synced: the worst that a power cut can leave.
func (d *Disk) Synced() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return (&powerCut{order: PerMount, committed: make([]int, len(d.committed))}).survivingDisk(d)
}

// unsyncedDataPolicy says how much of the unsynced bytes of files a power cut keeps.
type unsyncedDataPolicy int

const (
	noWrites    unsyncedDataPolicy = iota
	wholeWrites                    // some first writes of each file
	tornWrites                     // and the first sector of the next one
	someSectors                    // in half of the files: any sectors, with holes between them
	someWrites                     // in all files: each write is whole, missing or has such holes, whatever became of the earlier ones
	policyCount
)

// powerCut is the choices of one power cut.
type powerCut struct {
	order     Order
	seed      uint64
	contents  unsyncedDataPolicy
	committed []int // as Disk.committed, at the moment of the cut
}

// chooseKeptCount chooses how many of n changes are kept. None and all are the likeliest.
func chooseKeptCount(r *rand.Rand, n int) int { return []int{0, n, r.IntN(n + 1)}[r.IntN(3)] }

func (c *powerCut) survivingDisk(d *Disk) *Disk {
	return &Disk{order: d.order, root: c.survivingNode("/", d.root), seq: d.seq, committed: slices.Repeat([]int{d.seq}, len(d.committed))}
}

func (c *powerCut) survivingNode(name string, n *node) *node {
	hash := fnv.New64()
	io.WriteString(hash, name)
	r := rand.New(rand.NewPCG(c.seed, hash.Sum64()))
	next := &node{mount: n.mount, modified: n.modified}
	if n.names == nil {
		survivor := c.survivingData(r, n)
		next.data, next.syncedData = survivor.share(), survivor.share()
		next.unreadable = slices.DeleteFunc(slices.Clone(n.unreadable), func(page int64) bool { return page*pageSize >= survivor.size() })
		return next
	}
	next.names = maps.Clone(n.syncedNames)
	kept := chooseKeptCount(r, len(n.renames))
	for i, x := range n.renames {
		if (c.order == PerMount && x.seq <= c.committed[n.mount]) || (c.order == PerDirectory && i < kept) {
			x.apply(next.names)
		}
	}
	for base, child := range next.names {
		next.names[base] = c.survivingNode(path.Join(name, base), child)
	}
	next.syncedNames = maps.Clone(next.names)
	return next
}

// survivingData returns what is left of a file.
func (c *powerCut) survivingData(r *rand.Rand, n *node) contents {
	data, kept := n.syncedData.share(), chooseKeptCount(r, len(n.writes))
	if c.contents == noWrites {
		kept = 0
	}
	holes := c.contents == someWrites || (c.contents == someSectors && r.IntN(2) == 0)
	for i, w := range n.writes {
		switch {
		case w.data == nil && c.order == PerMount:
			if w.seq > c.committed[n.mount] {
				return data
			}
			data.apply(write{pos: min(w.pos, data.size())})
		case w.data != nil && holes && (c.order == PerDirectory || w.pos < data.size()): // ext4 raises the size after the write
			c.keepSectors(r, &data, w)
		case i < kept:
			data.apply(w)
		case i == kept && c.contents >= tornWrites && len(w.firstSector().data) < len(w.data):
			data.apply(w.firstSector())
		}
	}
	return data
}

// keepSectors applies some of the sectors of a write.
func (c *powerCut) keepSectors(r *rand.Rand, data *contents, w write) {
	// If each sector had its own fate, a large write would hardly ever be whole. A recovery would then never find a valid write
	// behind a missing one.
	keptOfThree := 2
	if c.contents == someWrites {
		keptOfThree = []int{0, 2, 3}[r.IntN(3)]
	}
	for len(w.data) > 0 {
		sector := w.firstSector()
		if r.IntN(3) < keptOfThree {
			data.apply(sector)
		}
		w.pos, w.data = w.pos+int64(len(sector.data)), w.data[len(sector.data):]
	}
}

// firstSector returns the part of a write that lies in its first sector.
func (w write) firstSector() write {
	return write{pos: w.pos, data: w.data[:min(sectorSize-w.pos%sectorSize, int64(len(w.data)))]}
}

// Change is a change that a power cut could undo.
type Change struct {
	Seq  int  // see [Disk.Seq]
	Kind Kind // Create, Rename, Remove, Write or Truncate
	Path string
}

func (c Change) String() string { return string(c.Kind) + " " + c.Path }

// Seq returns the number of the last change. Later changes have higher numbers.
func (d *Disk) Seq() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.seq
}

// Unsynced returns the changes that no sync of their own file or directory has covered, oldest first.
func (d *Disk) Unsynced() (changes []Change) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.root.walk("/", func(name string, n *node) {
		for _, r := range n.renames {
			c := Change{Seq: r.seq, Kind: Rename, Path: path.Join(name, cmp.Or(r.from, r.to))}
			if r.from == "" {
				c.Kind = Create
			} else if r.to == "" {
				c.Kind = Remove
			}
			changes = append(changes, c)
		}
		for _, w := range n.writes {
			c := Change{Seq: w.seq, Kind: Write, Path: name}
			if w.data == nil {
				c.Kind = Truncate
			}
			changes = append(changes, c)
		}
	})
	slices.SortFunc(changes, func(a, b Change) int { return a.Seq - b.Seq })
	return changes
}
