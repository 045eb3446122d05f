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

// imageMarker is a file that only our container images have.
const imageMarker = "/licenses/barnabas"

// usesVolumes reports whether the default data directory depends on a container's volumes. In our images it does for every
// command, so that kafka-storage formats the directory that the broker takes, with or without a file.
func (o Options) usesVolumes() bool { return o.MapEnvironment || isFile(imageMarker) }

// chooseDataDir returns the data directory for a configuration that names none.
func (o Options) chooseDataDir() string {
	own := defaultDataDir(o.getenv, o.Geteuid())
	if !o.usesVolumes() {
		return own
	}
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	return cmp.Or(containerDataDir(imageVolumes(o.getenv), mountPoints(string(mounts))), own)
}

// UnusedDataDirs returns the directories in a container's volumes that have a broker's data, but are no data directories of this
// node. It reads the file system. Outside a container it returns nil.
func (c *Config) UnusedDataDirs() []string {
	if !c.source.usesVolumes() {
		return nil
	}
	return unusedDataDirs(imageVolumes(c.source.getenv), c.Broker().LogDirs, wurstmeisterDirs(wurstmeisterVolume)...)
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
}

// imageVolumes lists the volume of our image, which container engines always mount, followed by the volumes of the images that
// ours can replace.
func imageVolumes(getenv func(string) string) []volume {
	nodeID := cmp.Or(getenv("KAFKA_BROKER_ID"), getenv("KAFKA_NODE_ID"))
	return []volume{
		{"/var/lib/barnabas", nil},
		{"/var/lib/kafka/data", []string{"/var/lib/kafka/data", "/var/lib/kafka"}},             // Confluent
		{"/bitnami/kafka/data", []string{"/bitnami/kafka/data", "/bitnami/kafka", "/bitnami"}}, // Bitnami
		{"/tmp/kraft-combined-logs", []string{"/tmp/kraft-combined-logs"}},                     // Apache Kafka
		{"/tmp/kafka-logs", []string{"/tmp/kafka-logs"}},                                       // Apache Kafka, if a variable sets any key
		{wurstmeisterDir(wurstmeisterVolume, getenv("HOSTNAME"), nodeID), []string{wurstmeisterVolume}},
	}
}

const wurstmeisterVolume = "/kafka"

// wurstmeisterDir chooses a node's directory in the volume of wurstmeister's image. That image names it after the host, but a
// recreated container has a new host name. So a node also takes the only directory that can be its own, and a new directory
// gets a fixed name. Nodes with different ids can share the volume. nodeID is empty or negative if none is configured.
func wurstmeisterDir(volume, host, nodeID string) string {
	id, err := strconv.Atoi(nodeID)
	hasID := err == nil && id >= 0
	dirs := slices.DeleteFunc(wurstmeisterDirs(volume), func(dir string) bool {
		p, err := log.ReadMetaProperties(log.OS{}, dir)
		return hasID && err == nil && int(p.NodeID) != id
	})
	fixed, ofHost := filepath.Join(volume, "kafka-logs-node"), filepath.Join(volume, "kafka-logs-"+host)
	if hasID {
		fixed += "-" + nodeID
	}
	switch {
	case hasData(ofHost):
		return ofHost
	case len(dirs) == 1:
		return dirs[0]
	}
	return fixed
}

// wurstmeisterDirs returns the directories with data in the volume of wurstmeister's image.
func wurstmeisterDirs(volume string) []string {
	dirs, _ := filepath.Glob(filepath.Join(volume, "kafka-logs-*"))
	return slices.DeleteFunc(dirs, func(dir string) bool { return !hasData(dir) })
}

// containerDataDir chooses the data directory of a container whose configuration names none. It picks the first volume that
// has data or, failing that, the first mounted volume of another image. It returns "" for volumes[0], which is the default
// of our image. A wrong choice would look like lost records: the broker would start a new cluster next to the existing data,
// or write outside the volume that outlives the container.
func containerDataDir(volumes []volume, mounts []string) string {
	if hasData(volumes[0].dir) {
		return ""
	}
	for _, v := range volumes {
		if hasData(v.dir) {
			return v.dir
		}
	}
	for _, v := range volumes {
		if slices.ContainsFunc(v.mounts, func(m string) bool { return slices.Contains(mounts, m) }) {
			return v.dir
		}
	}
	return ""
}

// unusedDataDirs returns the directories, of volumes and among others, that contain a broker's data but are not in logDirs.
func unusedDataDirs(volumes []volume, logDirs []string, others ...string) (dirs []string) {
	for _, v := range volumes {
		if !slices.Contains(others, v.dir) {
			others = append(others, v.dir)
		}
	}
	for _, other := range others {
		if hasData(other) && !slices.ContainsFunc(logDirs, func(dir string) bool { return filepath.Clean(dir) == other }) {
			dirs = append(dirs, other)
		}
	}
	return dirs
}

func hasData(dir string) bool { return isFile(filepath.Join(dir, "meta.properties")) }

// mountPoints returns the mount points listed in mountinfo, the content of /proc/self/mountinfo. The mount point is the
// fifth field of each line.
func mountPoints(mountinfo string) (points []string) {
	for line := range strings.Lines(mountinfo) {
		if fields := strings.Fields(line); len(fields) > 4 {
			points = append(points, fields[4])
		}
	}
	return points
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}
