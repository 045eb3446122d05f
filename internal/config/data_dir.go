package config

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/log"
)

const (
	// containerVariable is true in our container images.
	containerVariable = "BARNABAS_CONTAINER"
	// ownVolume is the volume of our image, which container engines always mount.
	ownVolume = "/var/lib/barnabas"
)

func (o Options) isInImage() bool { return o.getenv(containerVariable) == "true" }

// usesVolumes reports whether the default data directory depends on a container's volumes. In our images it does for every
// command, so that kafka-storage formats the directory that the broker takes, with or without a file.
func (o Options) usesVolumes() bool { return o.MapEnvironment || o.isInImage() }

// chooseDataDir returns the data directory for a configuration that names none. It picks the first volume that has data, or is
// formatted, or else the first mounted volume of another image. checkMounts rejects a choice that would look like lost records.
func (o Options) chooseDataDir(volumes []volume, table mounts) string {
	for _, fits := range []func(volume) bool{
		func(v volume) bool { return o.readDataDir(v.dir).isStored },
		func(v volume) bool { return o.readDataDir(v.dir).isFormatted },
		func(v volume) bool { return table.has(v) && !table.holding(v.dir).isReadOnly },
	} {
		if i := slices.IndexFunc(volumes, fits); i > 0 {
			return volumes[i].dir
		} else if i == 0 {
			break
		}
	}
	return defaultDataDir(o.getenv, o.Geteuid())
}

// defaultDataDir returns our own default: /var/lib/barnabas for root, else the user's data
// directory ($XDG_DATA_HOME/barnabas or ~/.local/share/barnabas). It is never Apache's /tmp/kafka-logs, because the
// system may empty /tmp at any restart.
func defaultDataDir(getenv func(string) string, euid int) string {
	if euid == 0 {
		return "/var/lib/barnabas"
	}
	if dir := getenv("XDG_DATA_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "barnabas")
	}
	if home := getenv("HOME"); filepath.IsAbs(home) {
		return filepath.Join(home, ".local", "share", "barnabas")
	}
	return "/var/lib/barnabas"
}

// volume describes where a container image keeps its data by default.
type volume struct {
	dir    string
	mounts []string // where compose files mount the volume: at dir or at one of its parents
	// setsLogDirs is true if the image sets log.dirs to dir, so that log.dir has no effect.
	setsLogDirs bool
}

// imageVolumes lists the volume of our image, followed by the volumes of the images that ours can replace.
func (o Options) imageVolumes() []volume {
	return []volume{
		{ownVolume, nil, false},
		{"/var/lib/kafka/data", []string{"/var/lib/kafka/data", "/var/lib/kafka"}, true},             // Confluent
		{"/bitnami/kafka/data", []string{"/bitnami/kafka/data", "/bitnami/kafka", "/bitnami"}, true}, // Bitnami
		{"/tmp/kraft-combined-logs", []string{"/tmp/kraft-combined-logs"}, false},                    // Apache Kafka
		{"/tmp/kafka-logs", []string{"/tmp/kafka-logs"}, false},                                      // Apache Kafka, if a variable sets any key
		{o.wurstmeisterDir(), []string{wurstmeisterVolume}, true},
	}
}

// isForOtherFiles reports whether a volume at wurstmeister's path has files. Users also mount scripts and certificates there.
func (o Options) isForOtherFiles(v volume) bool {
	if !isWithin(v.dir, wurstmeisterVolume) {
		return false
	}
	entries, _ := o.ReadDir(wurstmeisterVolume)
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !e.IsDir() && !strings.HasPrefix(e.Name(), ".") })
}

const wurstmeisterVolume = "/kafka"

// wurstmeisterDir chooses a node's directory in the volume of wurstmeister's image. That image names it after the host, but a
// recreated container has a new host name. So a node also takes the only directory that can be its own, and a new directory
// gets a fixed name. Nodes with different ids can share the volume.
func (o Options) wurstmeisterDir() string {
	const prefix = wurstmeisterVolume + "/kafka-logs-"
	nodeID := cmp.Or(o.getenv("KAFKA_BROKER_ID"), o.getenv("KAFKA_NODE_ID"))
	id, err := strconv.Atoi(nodeID)
	hasID := err == nil && id >= 0
	var own []string
	entries, _ := o.ReadDir(wurstmeisterVolume)
	for _, e := range entries {
		path := wurstmeisterVolume + "/" + e.Name()
		if !strings.HasPrefix(path, prefix) {
			continue
		}
		dir := o.readDataDir(path)
		isOfOtherNode := hasID && dir.nodeID >= 0 && int(dir.nodeID) != id
		if dir.isFormatted && !isOfOtherNode {
			own = append(own, path)
		}
	}
	switch ofHost := prefix + o.getenv("HOSTNAME"); {
	case o.readDataDir(ofHost).isFormatted:
		return ofHost
	case len(own) == 1:
		return own[0]
	case hasID:
		return prefix + "node-" + nodeID
	}
	return prefix + "node"
}

// dataDir is what a directory has of a broker.
type dataDir struct {
	path        string
	isFormatted bool
	isStored    bool   // it also has partitions or metadata
	meta        string // the content of meta.properties, if that can be read
	nodeID      int32  // -1 if it is not known
}

func (o Options) readDataDir(path string) dataDir {
	entries, _ := o.ReadDir(path)
	d := dataDir{path: path, isFormatted: slices.ContainsFunc(entries, isMetaProperties), nodeID: -1}
	if !d.isFormatted {
		return d
	}
	d.isStored = slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.IsDir() && e.Name() != "lost+found" })
	content, _ := o.ReadFile(filepath.Join(path, "meta.properties"))
	if p, err := log.ParseMetaProperties(content); err == nil && len(content) > 0 {
		d.meta, d.nodeID = string(content), p.NodeID
	}
	return d
}

func isMetaProperties(e os.DirEntry) bool { return e.Name() == "meta.properties" }
