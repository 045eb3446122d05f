package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// ZooKeeperOptions returns the options with which a tool connects to the ensemble that zookeeper.connect names.
func ZooKeeperOptions(c *config.Config) (zkstore.Options, error) {
	return zooKeeperOptions(c, slog.New(slog.DiscardHandler))
}

// ReadZooKeeper reads the metadata of the cluster that zookeeper.connect names.
func ReadZooKeeper(ctx context.Context, c *config.Config) (*zkstore.Metadata, error) {
	options, err := ZooKeeperOptions(c)
	if err != nil {
		return nil, err
	}
	return zkstore.ReadMetadata(ctx, options)
}

// ReadConsumerOffsets reads the offsets in /consumers of the ensemble that zookeeper.connect names, by group.
func ReadConsumerOffsets(ctx context.Context, c *config.Config) (map[string]map[protocol.TopicPartition]int64, error) {
	options, err := ZooKeeperOptions(c)
	if err != nil {
		return nil, err
	}
	return zkstore.ReadConsumerOffsets(ctx, options)
}

// ZooKeeperSnapshot is the metadata of a cluster that is leaving ZooKeeper. `barnabas migrate copy` writes it to a file that
// seeds the embedded store:
//
//	magic, CRC-32C of the rest (4 bytes), time, controller epoch (8 bytes each), records
//
// The first record has the id of the cluster.
type ZooKeeperSnapshot struct {
	Path            string
	TimeMs          int64 // when ZooKeeper was read
	ControllerEpoch int32
	ClusterID       string
	Records         []metadata.Record // all records except the first, which holds ClusterID
}

const (
	zooKeeperSnapshotName  = "copy-of-zookeeper"
	zooKeeperSnapshotMagic = "barnabas copy of zookeeper 1\n"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ZooKeeperSnapshotPath returns the path of the file that holds a broker's [ZooKeeperSnapshot].
func ZooKeeperSnapshotPath(c *config.Config) string {
	return filepath.Join(c.Broker().MetadataLogDir, zooKeeperSnapshotName)
}

// readZooKeeperSnapshot returns the snapshot from the first of these directories that has one, or nil if none has. dirs[0] is
// the metadata directory and must be readable. Read errors in the other directories are ignored, because a failed data
// directory does not stop the broker.
func readZooKeeperSnapshot(fsys env.FS, dirs []string) (*ZooKeeperSnapshot, error) {
	for i, dir := range dirs {
		path := filepath.Join(dir, zooKeeperSnapshotName)
		data, readErr := env.ReadFile(fsys, path)
		if errors.Is(readErr, fs.ErrNotExist) || (readErr != nil && i > 0) {
			continue
		}
		if readErr != nil && !log.IsUnreadable(readErr) {
			return nil, readErr
		}
		out, err := parseZooKeeperSnapshot(data)
		if err := cmp.Or(readErr, err); err != nil {
			return nil, fmt.Errorf("%s, the copy of the metadata in ZooKeeper, is damaged: %w. Remove the file, "+
				"and run barnabas migrate copy again with the former configuration", path, err)
		}
		out.Path = path
		return out, nil
	}
	return nil, nil
}

// encodeZooKeeperSnapshot returns the content of a file with these records, which lack the cluster id.
func encodeZooKeeperSnapshot(m *zkstore.Metadata, timeMs int64, records []metadata.Record) []byte {
	body := binary.BigEndian.AppendUint64(nil, uint64(timeMs))
	body = binary.BigEndian.AppendUint64(body, uint64(m.ControllerEpoch))
	body = metadata.AppendRecords(body, append([]metadata.Record{&metadata.ClusterIDRecord{ClusterID: m.Image.ClusterID()}}, records...))
	return append(binary.BigEndian.AppendUint32([]byte(zooKeeperSnapshotMagic), crc32.Checksum(body, castagnoli)), body...)
}

func parseZooKeeperSnapshot(data []byte) (*ZooKeeperSnapshot, error) {
	body, ok := bytes.CutPrefix(data, []byte(zooKeeperSnapshotMagic))
	if !ok || len(body) < 20 {
		return nil, errors.New("it has another format")
	}
	if crc32.Checksum(body[4:], castagnoli) != binary.BigEndian.Uint32(body) {
		return nil, errors.New("its checksum is wrong")
	}
	records, err := metadata.ParseRecords(body[20:])
	if err != nil {
		return nil, err
	}
	if len(records) == 0 {
		return nil, errors.New("it is empty")
	}
	id, ok := records[0].(*metadata.ClusterIDRecord)
	if !ok {
		return nil, errors.New("it names no cluster")
	}
	return &ZooKeeperSnapshot{TimeMs: int64(binary.BigEndian.Uint64(body[4:])),
		ControllerEpoch: int32(binary.BigEndian.Uint64(body[12:])), ClusterID: id.ClusterID, Records: records[1:]}, nil
}

// checkNotStale returns an error if the data directories are newer than the snapshot. That happens if the cluster kept running on
// ZooKeeper after the snapshot was made, so that the directories now have newer leader epochs or different topics.
func (c *ZooKeeperSnapshot) checkNotStale(logs *log.Manager) error {
	if id := logs.ClusterID(); id != "" && id != c.ClusterID {
		return fmt.Errorf("%s has the metadata of cluster %s, and the data directories belong to cluster %s", c.Path, c.ClusterID, id)
	}
	draft := metadata.NewDraft(metadata.EmptyImage())
	for _, r := range c.Records {
		if err := draft.Apply(r); err != nil {
			return fmt.Errorf("%s: %w", c.Path, err)
		}
	}
	image, _ := draft.Finish(1)
	for l := range logs.Logs() {
		tp := l.Partition()
		p := image.Partition(tp)
		if p == nil || (!l.TopicID().IsZero() && l.TopicID() != image.Topic(tp.Topic).ID) || l.LatestEpoch() >= p.LeaderEpoch {
			return fmt.Errorf("%s is older than the data: partition %s has changed since, or is no longer part of the cluster. Nothing has been touched. "+
				"Delete the copy with barnabas migrate cancel, set zookeeper.connect again, and make a new copy when all brokers have stopped", c.Path, tp)
		}
	}
	return checkInSyncLogsExist(image, logs)
}

// checkInSyncLogsExist returns an error if the broker has no log of a replicated partition in whose ISR it is. ZooKeeper has not recorded
// the directories of the replicas, so the controller would elect this one, and the others would truncate their logs to match.
func checkInSyncLogsExist(image *metadata.Image, logs *log.Manager) error {
	for topic := range image.Topics() {
		for i, p := range topic.Partitions {
			tp := protocol.TopicPartition{Topic: topic.Name, Partition: int32(i)}
			wasOnline := p.PartitionEpoch > 0
			if wasOnline && len(p.Replicas) > 1 && p.InISR(logs.NodeID()) && logs.HasNoTrace(tp) {
				return fmt.Errorf("this broker has no log of %v, although it is in the ISR %v: it could lead, and the other replicas would drop "+
					"their records. Nothing has been touched. Mount the old disk, and check log.dirs. If the disk is lost, run barnabas migrate cancel "+
					"on all brokers, and replace the disk while the cluster runs on ZooKeeper", tp, p.ISR)
			}
		}
	}
	return nil
}

// lockDirs locks the data directories, so that no broker can start on them until unlock is called.
func lockDirs(b *config.Broker) (unlock func(), err error) {
	var locks []io.Closer
	unlock = func() {
		for _, l := range locks {
			_ = l.Close()
		}
	}
	for _, dir := range b.LogDirs {
		path := filepath.Join(dir, ".lock")
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			// No broker has used this directory. If we created the lock file, the broker's user might be unable to open it.
			continue
		}
		lock, err := log.OS{}.Lock(path)
		if err != nil {
			unlock()
			return nil, fmt.Errorf("cannot lock %s; is the broker of this server.properties still running? %w", dir, err)
		}
		locks = append(locks, lock)
	}
	return unlock, nil
}

// WriteZooKeeperSnapshot saves the metadata of a cluster whose brokers have all stopped, so that this broker's embedded store
// can start from it. It replaces an earlier snapshot.
func WriteZooKeeperSnapshot(c *config.Config, m *zkstore.Metadata, timeMs int64) (path string, err error) {
	b := c.Broker()
	unlock, err := lockDirs(b)
	if err != nil {
		return "", err
	}
	defer unlock()
	for _, dir := range append([]string{b.MetadataLogDir}, b.LogDirs...) {
		if hasStore(env.OS{}, dir) {
			return "", fmt.Errorf("there is a metadata store in %s already", dir)
		}
	}
	if err := removeFrozenCopy(env.OS{}, b.MetadataLogDir); err != nil { // of an aborted move
		return "", err
	}
	records := m.OfflineRecords()
	path = ZooKeeperSnapshotPath(c)
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return "", err
	}
	// The file contains passwords. The command runs as the broker's user, which therefore owns it.
	if err := privatefile.Replace(path, encodeZooKeeperSnapshot(m, timeMs, records), privatefile.Options{}); err != nil {
		return "", err
	}
	back, err := readZooKeeperSnapshot(env.OS{}, []string{filepath.Dir(path)})
	if err == nil && len(back.Records) != len(records) {
		err = fmt.Errorf("it has %d records instead of %d", len(back.Records), len(records))
	}
	if err != nil {
		return "", fmt.Errorf("%s cannot be read back: %w", path, err)
	}
	return path, nil
}

// RemoveZooKeeperSnapshot undoes [WriteZooKeeperSnapshot], unless the broker has already started from the snapshot.
func RemoveZooKeeperSnapshot(c *config.Config) (path string, err error) {
	b := c.Broker()
	unlock, err := lockDirs(b)
	if err != nil {
		return "", err
	}
	defer unlock()
	dirs := append([]string{b.MetadataLogDir}, b.LogDirs...)
	for _, dir := range dirs {
		if hasStore(env.OS{}, dir) {
			return "", fmt.Errorf("this broker has been started without ZooKeeper, and has its own metadata in %s since: there is no way back", dir)
		}
	}
	found, err := readZooKeeperSnapshot(env.OS{}, dirs)
	if err != nil || found == nil {
		return "", err
	}
	return found.Path, os.Remove(found.Path)
}
