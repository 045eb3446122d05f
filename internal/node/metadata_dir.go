package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata/kraftimport"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

// MetadataDir returns the directory of the metadata store or, for a new broker, the directory to create it in. The default
// is the first of log.dirs, but a store in any of them is found, so their order may change. If this broker had a store and
// it is not where it is expected, MetadataDir returns an error that says where the store is or was. Creating a new store
// instead would lose the broker's topics, users and ACLs.
func MetadataDir(fsys env.FS, c *config.Config) (string, error) {
	b := c.Broker()
	configured, err := filepath.Abs(b.MetadataLogDir)
	if err != nil {
		return "", err
	}
	if hasStore(fsys, configured) {
		return configured, nil
	}
	// noted lists the store locations that meta.properties files record; found lists the directories that have a store.
	var noted, found []string
	for _, dir := range b.LogDirs {
		if dir, err = filepath.Abs(dir); err != nil {
			return "", err
		}
		if hasStore(fsys, dir) {
			found = append(found, dir)
		}
		p, err := log.ReadMetaProperties(fsys, dir)
		if err == nil && p.MetadataDir != "" && !slices.Contains(noted, p.MetadataDir) {
			noted = append(noted, p.MetadataDir)
		}
	}
	if len(found) == 1 && !c.IsSet("metadata.log.dir") {
		return found[0], nil
	}
	for _, dir := range noted {
		if _, err := fsys.ReadDir(filepath.Join(dir, raftstore.DirName)); errors.Is(err, os.ErrPermission) {
			return "", fmt.Errorf("read the metadata store: %w", err) // it must not be reported as missing
		}
		if hasStore(fsys, dir) && !slices.Contains(found, dir) {
			found = append(found, dir)
		}
	}
	const effect = "A new store would not know the topics, users and ACLs of this broker."
	switch {
	case len(found) > 0:
		return "", &MissingStoreError{Dir: found[0], IsThere: true, text: fmt.Sprintf(
			"the metadata store %s is missing, but there is one in %s. %s Start with metadata.log.dir=%s, or move the directory %s from there",
			filepath.Join(configured, raftstore.DirName), strings.Join(found, " and "), effect, found[0], raftstore.DirName)}
	case len(noted) > 0:
		return "", &MissingStoreError{Dir: noted[0], text: fmt.Sprintf("the metadata store %s is missing. %s Mount its disk or restore the directory from a copy. "+
			"If a majority of the controllers is healthy, remove %s from all log.dirs: the node then keeps its partitions, and gets the metadata "+
			"from them. A single node without that file begins a new cluster",
			filepath.Join(noted[0], raftstore.DirName), effect, log.MetaPropertiesName)}
	}
	return configured, nil
}

// MissingStoreError means that a node had a metadata store, and that it is not in metadata.log.dir.
type MissingStoreError struct {
	Dir     string // where the store is, or was
	IsThere bool
	text    string
}

func (e *MissingStoreError) Error() string { return e.text }

// ApacheDirError means that a data directory belongs to Apache Kafka in KRaft mode, and that the broker was started without
// --import.
type ApacheDirError struct{ Dir string }

func (e *ApacheDirError) Error() string {
	return fmt.Sprintf("%s holds the data of an Apache Kafka cluster, which is converted only on request: "+
		"there is no way back, because Apache Kafka cannot use the directory afterwards. "+
		"To convert it, stop all nodes of the cluster, copy their data directories, "+
		"and start Barnabas with --import. To leave it as it is, choose other log.dirs", e.Dir)
}

// CheckApacheDirs returns an ApacheDirError if one of the directories has metadata of Apache Kafka and Barnabas
// has never run there. metadataDir is what MetadataDir returned.
func CheckApacheDirs(fsys env.FS, b *config.Broker, metadataDir string) error {
	if hasStore(fsys, metadataDir) {
		return nil // already imported; Apache's metadata directory is left in place
	}
	for _, dir := range append([]string{metadataDir}, b.LogDirs...) {
		// A read error is ignored, because the broker will not write to an unreadable directory either.
		files, _ := fsys.ReadDir(filepath.Join(dir, kraftimport.DirName))
		for _, file := range files {
			extension := filepath.Ext(file.Name())
			if info, err := file.Info(); err == nil && info.Size() > 0 && (extension == ".log" || extension == ".checkpoint") {
				return &ApacheDirError{Dir: dir}
			}
		}
	}
	return nil
}

func hasStore(fsys env.FS, dir string) bool {
	return raftstore.Exists(fsys, filepath.Join(dir, raftstore.DirName))
}

// hasPartitions reports whether one of the data directories has the log of a topic's partition.
func hasPartitions(fsys env.FS, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		entries, _ := fsys.ReadDir(dir) // it may not exist
		return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
			_, err := strconv.Atoi(e.Name()[strings.LastIndexByte(e.Name(), '-')+1:])
			return e.IsDir() && err == nil && e.Name() != kraftimport.DirName
		})
	})
}
