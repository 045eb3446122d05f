package metadata

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// CordonedDirsKey is the setting of one broker that lists its data directories that get no new replicas (KIP-1066).
const CordonedDirsKey = "cordoned.log.dirs"

// AllDirs is the value of [CordonedDirsKey] that stands for all directories of the broker.
const AllDirs = "*"

// CordonedDirs returns those of a broker's directories that a value of [CordonedDirsKey] names, and the items that name
// none. The paths in dirs are clean and absolute.
func CordonedDirs(value string, dirs []string) (cordoned, unknown []string) {
	if strings.TrimSpace(value) == AllDirs {
		return slices.Clone(dirs), nil
	}
	for item := range strings.SplitSeq(value, ",") {
		item = strings.TrimSpace(item)
		switch path := filepath.Clean(item); {
		case item == "", slices.Contains(cordoned, path):
		case slices.Contains(dirs, path):
			cordoned = append(cordoned, path)
		default:
			unknown = append(unknown, item)
		}
	}
	return cordoned, unknown
}

// dirFeaturePrefix begins the names of features that are never finalized; see staticMinISRFeature. The rest of such a name
// is the path of a data directory. Its Max is 1 if the broker's own configuration file cordons the directory.
const dirFeaturePrefix = "barnabas.log.dir:"

// DirRanges returns the entries for the features of a registration that report to the controller the paths in log.dirs, and
// which of them the broker's own configuration file cordons.
func DirRanges(dirs, cordoned []string) (ranges []FeatureRange) {
	for _, dir := range dirs {
		r := FeatureRange{Name: dirFeaturePrefix + dir}
		if slices.Contains(cordoned, dir) {
			r.Max = 1
		}
		ranges = append(ranges, r)
	}
	return ranges
}

// DirPaths returns what the broker has registered with [DirRanges]. It returns nothing if the broker has registered with
// ZooKeeper, or with Apache Kafka's controllers below metadata.version 4.3-IV0.
func (b *Broker) DirPaths() (dirs, cordoned []string) {
	for _, f := range b.Features {
		if dir, ok := strings.CutPrefix(f.Name, dirFeaturePrefix); ok {
			dirs = append(dirs, dir)
			if f.Max > 0 {
				cordoned = append(cordoned, dir)
			}
		}
	}
	return dirs, cordoned
}

// IsCordoned reports whether all data directories of a registered broker are cordoned. Such a broker gets no new replicas.
func (m *Image) IsCordoned(b *Broker) bool {
	dirs, cordoned := b.DirPaths()
	if value, isSet := m.Config(BrokerResource, strconv.Itoa(int(b.ID)))[CordonedDirsKey]; isSet {
		cordoned, _ = CordonedDirs(value, dirs)
	}
	return len(dirs) > 0 && len(cordoned) == len(dirs)
}
