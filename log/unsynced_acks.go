package log

import (
	"errors"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// After a crash, a broker has to know which of its logs had synced all that they acknowledged. Its settings do not say so: they may
// have changed just before the crash, or since. So each data directory has a checkpoint that lists the other logs.
//
// The checkpoint also names the broker epoch of the process that wrote it. A program that does not know the file leaves it in place,
// but registers with another epoch. A file that is missing or cannot be read says nothing, so no log then counts as synced.

// UnsyncedAcksName is the name of that checkpoint.
const UnsyncedAcksName = ".barnabas-unsynced-acks"

// brokerEpochEntry has the broker epoch as its offset.
var brokerEpochEntry = protocol.TopicPartition{Topic: checkpoint.OwnPrefix + "broker-epoch"}

func (d *dataDir) unsyncedAcksPath() string { return filepath.Join(d.Path, UnsyncedAcksName) }

// StoreUnsyncedAcks durably records that, in a broker epoch, only the given partitions may have acknowledged records without a sync.
// The caller serializes it with [Manager.ForgetUnsyncedAcks].
func (m *Manager) StoreUnsyncedAcks(brokerEpoch int64, partitions []protocol.TopicPartition) error {
	entries := []checkpoint.PartitionOffset{{Partition: brokerEpochEntry, Offset: brokerEpoch}}
	for _, tp := range partitions {
		entries = append(entries, checkpoint.PartitionOffset{Partition: tp})
	}
	var errs []error
	for _, d := range m.onlineDirs() { // each has the whole list, so that a log can move between them
		if err := checkpoint.NewFile(m.opts.FS, d.unsyncedAcksPath()).Write(entries); err != nil {
			errs = append(errs, d.Fail("write a checkpoint", err))
		}
	}
	return errors.Join(errs...)
}

// ForgetUnsyncedAcks durably removes what [Manager.StoreUnsyncedAcks] has recorded. It needs no room on the disk.
func (m *Manager) ForgetUnsyncedAcks() error {
	var errs []error
	for _, d := range m.onlineDirs() {
		errs = append(errs, d.forgetUnsyncedAcks())
	}
	return errors.Join(errs...)
}

func (d *dataDir) forgetUnsyncedAcks() error {
	err := datadir.RetryOnShortage(func() error {
		if err := vfs.RemoveIfExists(d.FS, d.unsyncedAcksPath()); err != nil {
			return err
		}
		return d.FS.SyncDir(d.Path)
	})
	if err != nil {
		return d.Fail("remove a checkpoint", err)
	}
	return nil
}

// unknownEndMark is the offset in the entry of a log for which [Log.IsEndUnknown] holds. Other entries have 0.
const unknownEndMark = 1

// listShortLogs adds the logs that this start has found short to the checkpoint. The start is about to remove the evidence, such as a damaged
// journal. If the process ended before it has registered, the next one would report those logs as complete, and they could be elected.
// It also takes over the unknown ends that such a process has listed.
func (d *dataDir) listShortLogs() error {
	file := checkpoint.NewFile(d.FS, d.unsyncedAcksPath())
	stored, isVerified, err := file.ReadVerified()
	isUsable, hasShort := err == nil && isVerified, false
	for _, l := range d.logs() {
		if isUsable && stored[l.Partition()] == unknownEndMark {
			filesOf(l).WasShort, filesOf(l).IsEndUnknown = true, true
		}
		hasShort = hasShort || filesOf(l).WasShort
		if isUsable && filesOf(l).IsEndUnknown {
			stored[l.Partition()] = unknownEndMark
		} else if isUsable && filesOf(l).WasShort {
			stored[l.Partition()] = 0
		}
	}
	if !hasShort {
		return nil
	}
	var entries []checkpoint.PartitionOffset
	for tp, offset := range stored {
		entries = append(entries, checkpoint.PartitionOffset{Partition: tp, Offset: offset})
	}
	if isUsable && file.Write(entries) == nil {
		return nil
	}
	return d.forgetUnsyncedAcks()
}

// SyncedEpochs returns the logs that the stored checkpoints do not list, each with the broker epoch of its directory's checkpoint. In
// that epoch, the log has acknowledged only synced records.
func (m *Manager) SyncedEpochs() map[*Log]int64 {
	stored := map[*dataDir]map[protocol.TopicPartition]int64{}
	for _, d := range m.onlineDirs() {
		entries, isVerified, err := checkpoint.NewFile(m.opts.FS, d.unsyncedAcksPath()).ReadVerified()
		if err != nil {
			m.opts.Logger.Warn("checkpoint file cannot be read and is ignored", "dir", d.Path, "err", err)
		} else if isVerified {
			stored[d] = entries
		}
	}
	epochs := map[*Log]int64{}
	for l := range m.Logs() {
		entries := stored[m.dirOf(l)]
		epoch, hasEpoch := entries[brokerEpochEntry]
		if _, isListed := entries[l.Partition()]; hasEpoch && !isListed {
			epochs[l] = epoch
		}
	}
	return epochs
}
