package journal

import (
	"path/filepath"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Apache Kafka on ZooKeeper runs its shutdown even after it has refused to start beside the [journal]. It has loaded no log then, so it
// empties the log start offset checkpoints of all its data directories. Records that DeleteRecords has removed would be readable again.
// So the journal's directory has a copy of that checkpoint. The copy cannot be outdated, because Apache Kafka does not run while it exists.

func (j *Journal) LogStartsPath() string {
	return filepath.Join(j.path(), datadir.LogStartCheckpointName)
}

func (j *Journal) HasLogStarts() bool {
	_, err := j.dir.FS.Stat(j.LogStartsPath())
	return !vfs.IsNotExist(err)
}

// LogStarts returns the copy of the log start offset checkpoint. Its file need not exist.
func (j *Journal) LogStarts() *checkpoint.File {
	return checkpoint.NewFile(j.dir.FS, j.LogStartsPath())
}

// copyLogStarts writes the copy. It is called before the checkpoint itself is written, whose sync of the data directory also makes the
// name of the journal's directory durable.
func (j *Journal) copyLogStarts(entries []checkpoint.PartitionOffset) error {
	if len(entries) == 0 && !j.HasLogStarts() {
		return nil
	}
	err := j.createDir()
	if err == nil {
		err = j.LogStarts().Write(entries)
	}
	if vfs.IsDiskFull(err) && !j.HasLogStarts() {
		return nil // an unchanged checkpoint needs no space, and a start or a shutdown on a full disk relies on that
	}
	return err
}
