package segment

import "github.com/barnabas-broker/barnabas/log/internal/checkpoint"

func (set *Set) EpochCache() (*checkpoint.EpochCache, error) {
	if c := set.Epochs.Load(); c != nil {
		return c, nil
	}
	set.Mu.Lock()
	defer set.Mu.Unlock()
	return set.EpochCacheLocked()
}

func (set *Set) EpochCacheLocked() (*checkpoint.EpochCache, error) {
	if c := set.Epochs.Load(); c != nil {
		return c, nil
	}
	if err := set.Err(); err != nil {
		return nil, err
	}
	c, err := checkpoint.OpenEpochCache(set.FS, set.Dir())
	if err != nil {
		return nil, set.Fail("read leader epochs", err)
	}
	set.Epochs.Store(c)
	return c, nil
}

// WriteEpochs writes the leader epoch file if it is out of date.
func (set *Set) WriteEpochs(sync bool) error {
	if c := set.Epochs.Load(); c != nil {
		return c.Write(set.FS, set.Dir(), sync)
	}
	return nil
}

// AssignEpochLocked records in the leader epoch cache that the batch at offset belongs to the given epoch.
func (set *Set) AssignEpochLocked(epoch int32, offset int64) error {
	if epoch < 0 {
		return nil
	}
	c, err := set.EpochCacheLocked()
	if err == nil {
		_, err = c.Assign(epoch, offset)
	}
	return err
}

// EpochForOffset is the leader epoch in which the record at offset was written, -1 if
// unknown.
func (set *Set) EpochForOffset(offset int64) int32 {
	if c, err := set.EpochCache(); err == nil {
		return c.EpochForOffset(offset)
	}
	return -1
}
