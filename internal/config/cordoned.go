package config

import (
	"path/filepath"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
)

// CordonedDirs returns the data directories that get no new replicas. It leaves out what a stored value names and log.dirs
// no longer has.
func (c *Config) CordonedDirs() []string {
	value, isDynamic := c.perBroker[metadata.CordonedDirsKey]
	if !isDynamic {
		return c.StaticCordonedDirs()
	}
	cordoned, _ := metadata.CordonedDirs(value, c.Broker().LogDirs)
	return cordoned
}

// StaticCordonedDirs is CordonedDirs without the dynamic value.
func (c *Config) StaticCordonedDirs() []string {
	cordoned, _ := c.parseStaticCordonedDirs()
	return cordoned
}

// parseStaticCordonedDirs reads the value of the file, in which paths may be relative, as those of log.dirs may.
func (c *Config) parseStaticCordonedDirs() (cordoned, unknown []string) {
	value, _ := c.staticValue(metadata.CordonedDirsKey)
	items := SplitCSV(value)
	for i, item := range items {
		if path, err := filepath.Abs(item); err == nil && item != metadata.AllDirs {
			items[i] = path
		}
	}
	return metadata.CordonedDirs(strings.Join(items, ","), c.logDirs())
}

// checkCordonedDirs rejects a directory that a broker does not have. As in Apache Kafka, a node that is only a controller
// ignores the key.
func (l *loader) checkCordonedDirs() {
	if !l.c.hasBrokerRole() {
		return
	}
	if _, unknown := l.c.parseStaticCordonedDirs(); len(unknown) > 0 {
		l.failKey(metadata.CordonedDirsKey, "%s is not in log.dirs; name some of these, or only *", unknown[0])
	}
}
