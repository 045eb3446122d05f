package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
)

// mount is a volume or a file that is mounted into a container.
type mount struct {
	path       string
	source     string // the device and the directory on it
	isReadOnly bool
	isInMemory bool // a tmpfs, which keeps nothing
}

// mounts is the mount table, without the root and the kernel's file systems.
type mounts []mount

func (o Options) readMounts() (table mounts) {
	text, _ := o.ReadFile("/proc/self/mountinfo") // other systems have no containers
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 6 {
			continue
		}
		m := mount{path: strings.ReplaceAll(fields[4], `\040`, " "), source: fields[2] + fields[3], isReadOnly: strings.HasPrefix(fields[5], "ro")}
		m.isInMemory = strings.Contains(line, " - tmpfs ")
		if m.path != "/" && !isWithin(m.path, "/proc", "/sys", "/dev") {
			table = append(table, m)
		}
	}
	return table
}

// isWithin reports whether path is one of dirs, or is below one.
func isWithin(path string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(filepath.Clean(path)+"/", filepath.Clean(dir)+"/") })
}

// holding returns the mount that a path is in, or the zero mount if the path belongs to the container.
func (table mounts) holding(path string) (found mount) {
	for _, m := range table {
		if isWithin(path, m.path) && len(m.path) >= len(found.path) {
			found = m
		}
	}
	return found
}

// has reports whether the volume of an image is mounted.
func (table mounts) has(v volume) bool { return slices.Contains(v.mounts, table.holding(v.dir).path) }

// The search of a mount is limited, because a mount can be a whole disk.
const (
	maxSearchedDirs  = 200
	maxDataDirDepth  = 3
	maxSettingsDepth = 1
)

// search returns the data directories in a mount, and the files that may have settings.
func (o Options) search(m mount) (dataDirs, files []string) {
	mayHaveSettings := func(path string) bool {
		return slices.Contains([]string{".properties", ".conf", ".config", ".cfg"}, filepath.Ext(path))
	}
	if mayHaveSettings(m.path) {
		files = append(files, m.path)
	}
	queue := []string{m.path}
	for i := 0; i < min(len(queue), maxSearchedDirs); i++ {
		entries, _ := o.ReadDir(queue[i]) // the mount may be a file
		if slices.ContainsFunc(entries, isMetaProperties) {
			dataDirs = append(dataDirs, queue[i])
			continue
		}
		level := depth(queue[i]) - depth(m.path)
		for _, e := range entries {
			path, isFileOrLink := filepath.Join(queue[i], e.Name()), e.Type()&^fs.ModeSymlink == 0
			switch {
			case strings.HasPrefix(e.Name(), "."):
			case e.IsDir() && level < maxDataDirDepth:
				queue = append(queue, path)
			case isFileOrLink && level <= maxSettingsDepth && mayHaveSettings(path):
				files = append(files, path)
			}
		}
	}
	return dataDirs, files
}

func depth(path string) int { return strings.Count(path, "/") }

// checkMounts compares a valid configuration with what is stored and mounted in a container of our image.
func (l *loader) checkMounts() {
	dataDirs := l.dormantDirs("log.dirs", "log.dir")
	for _, v := range l.volumes {
		dataDirs = append(dataDirs, v.dir)
	}
	files := []string{"/etc/kafka/docker/server.properties"} // Apache's image starts from it, so a derived image may have it
	for _, m := range l.mounts {
		moreDirs, moreFiles := l.o.search(m)
		files = append(files, moreFiles...)
		if !m.isReadOnly {
			dataDirs = append(dataDirs, moreDirs...)
		}
	}
	slices.Sort(files)
	for _, file := range slices.Compact(files) {
		l.checkUnreadFile(file)
	}
	var used []dataDir
	for _, dir := range append(slices.Clone(l.c.Broker().LogDirs), l.c.Broker().MetadataLogDir) {
		dir = realPath(dir)
		if !slices.ContainsFunc(used, func(d dataDir) bool { return d.path == dir }) {
			used = append(used, l.o.readDataDir(dir))
		}
	}
	slices.Sort(dataDirs)
	for _, dir := range slices.Compact(dataDirs) {
		l.checkUnusedData(l.o.readDataDir(dir), used)
	}
	if len(l.problems) == 0 {
		for _, dir := range used {
			l.checkIsInVolume(dir)
		}
	}
}

// realPath returns the absolute path without links, as far as it can.
func realPath(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}

// dormantDirs returns the directories that dormant settings of the keys name.
func (l *loader) dormantDirs(keys ...string) (dirs []string) {
	for _, d := range l.doubts {
		if !d.isApplied && slices.Contains(keys, d.key) {
			dirs = append(dirs, SplitCSV(d.value)...)
		}
	}
	return dirs
}

func (c *Config) namesDataDirs() bool { return c.IsSet("log.dirs") || c.IsSet("log.dir") }

// checkUnusedData rejects a start beside stored data that may be the node's own.
func (l *loader) checkUnusedData(other dataDir, used []dataDir) {
	isUsed := func(d dataDir) bool { return d.path == other.path || (d.meta != "" && d.meta == other.meta) } // a volume may be mounted twice
	if !other.isStored || slices.ContainsFunc(used, isUsed) {
		return
	}
	first, isNamed := used[0].path, l.c.namesDataDirs()
	isStored := slices.ContainsFunc(used, func(d dataDir) bool { return d.isStored })
	isOfOtherNode := l.c.nodeID() >= 0 && other.nodeID >= 0 && other.nodeID != l.c.nodeID()
	// Brokers that share a volume each name a directory in it. The chart names one in our own volume, even if the user does not.
	holder := l.mounts.holding(first)
	isNeighbor := isNamed && holder.path != ownVolume && holder == l.mounts.holding(other.path) && depth(first) == depth(other.path)
	isDefault := slices.ContainsFunc(l.volumes, func(v volume) bool { return v.dir == other.path })
	isAlternative := !isNamed && (isDefault || slices.Contains(l.dormantDirs("log.dirs", "log.dir"), other.path))
	switch {
	case !isOfOtherNode && !isStored && !isNeighbor:
		l.reject(Setting{}, fmt.Sprintf("%[1]s has a broker's data, but this node would start empty in %[2]s. "+
			"Set log.dirs (KAFKA_LOG_DIRS) to %[1]s, move the data, or remove its volume", other.path, first))
	case !isOfOtherNode && isAlternative:
		l.reject(Setting{}, fmt.Sprintf("both %s and %s have a broker's data. Choose one with log.dirs (KAFKA_LOG_DIRS)", first, other.path))
	default:
		l.addNote(NoteOther, Setting{}, "%s has a broker's data, which is not used: log.dirs (KAFKA_LOG_DIRS) selects %s", other.path, first)
	}
}

// checkIsInVolume reports a data directory that may not outlive the container. Our own volume is anonymous unless the user names it.
func (l *loader) checkIsInVolume(dir dataDir) {
	holder := l.mounts.holding(dir.path)
	if holder.path != "" && holder.path != ownVolume {
		return
	}
	wanted := l.dormantDirs("log.dirs")
	for _, v := range l.volumes {
		if l.mounts.has(v) && !l.o.isForOtherFiles(v) {
			wanted = append(wanted, v.dir)
		}
	}
	unused := slices.IndexFunc(wanted, func(path string) bool {
		m := l.mounts.holding(path)
		hasDataDir := slices.ContainsFunc(l.c.Broker().LogDirs, func(d string) bool { return l.mounts.holding(d).source == m.source })
		return m.path != "" && !m.isReadOnly && !hasDataDir
	})
	// A volume further up, such as /tmp, kept the records of the former image. But it is just as often there for other files, so it
	// neither becomes the data directory nor stops the start. If it had a broker's data, chooseDataDir would have taken it.
	above := slices.IndexFunc(l.volumes, func(v volume) bool {
		m := l.mounts.holding(v.dir)
		return v.dir != ownVolume && m.path != "" && !l.mounts.has(v) && !m.isReadOnly && !m.isInMemory
	})
	switch {
	case unused >= 0 && !l.c.namesDataDirs():
		l.reject(Setting{}, fmt.Sprintf("a volume is mounted for %[1]s, but the data directory is %[2]s, which may be removed with the container. "+
			"Copy any data to the volume and set log.dirs (KAFKA_LOG_DIRS) to %[1]s, or set it to %[2]s", wanted[unused], dir.path))
	case unused >= 0:
		l.addNote(NoteOther, Setting{}, "the data directory %s is outside the volume for %s, so it may be removed with the container", dir.path, wanted[unused])
	case above >= 0 && !l.c.namesDataDirs():
		former := l.volumes[above].dir
		l.addNote(NoteOther, Setting{}, "the volume at %[1]s is not used for records: the data directory is %[2]s, which may be removed with the container. "+
			"To keep them in that volume, copy any data to %[3]s and set log.dirs (KAFKA_LOG_DIRS) to it. Otherwise set it to %[2]s",
			l.mounts.holding(former).path, dir.path, former)
	case holder.path == "":
		l.addNote(NoteOther, Setting{}, "the data directory %s is in no volume, so it is removed with the container", dir.path)
	}
}

// checkUnreadFile rejects a broker's configuration that is not read, if nothing else configures the node, or if it has more security.
// Otherwise its settings are dormant: the other images also ignore such a file once variables are set.
func (l *loader) checkUnreadFile(file string) {
	// A mounted directory often has the files of other nodes and the samples of Apache Kafka beside the one that is read.
	holder := l.mounts.holding(file)
	if l.o.File != "" && holder.path != "" && holder == l.mounts.holding(realPath(l.o.File)) {
		return
	}
	const advice = "Mount it as /etc/barnabas/server.properties, or remove it"
	content, err := l.o.ReadFile(file)
	if errors.Is(err, fs.ErrPermission) && filepath.Base(file) == "server.properties" && l.o.File == "" {
		l.reject(Setting{File: file}, "this file cannot be read, so its restrictions would not apply. "+advice)
	}
	properties, _ := ParseProperties(content) // a file in another format has none
	var settings, dormant []Setting
	for _, p := range properties {
		s := Setting{Name: p.Name, Value: p.Value}
		settings = append(settings, s)
		if LookupBroker(p.Name) != nil && !l.isInEffect(p.Name, p.Value) {
			dormant = append(dormant, s)
		}
	}
	if len(dormant) == 0 || !slices.ContainsFunc(settings, isOnlyOfBrokers) {
		return
	}
	reason := "this file is not read: the settings come from " + cmp.Or(l.o.File, "the variables")
	isConfigured := l.o.File != "" || len(l.o.Overrides) > 0 || slices.ContainsFunc(l.applied, func(v keyVariable) bool { return !v.isOwn() })
	switch missing := l.missingSecurity(settings); {
	case !isConfigured:
		l.reject(Setting{File: file}, "this file is not read, so the broker would start with its defaults. "+advice)
	case missing != "":
		l.reject(Setting{File: file}, reason+", without "+missing+". "+advice)
	case l.c.source.File == "": // otherwise the command has chosen its file, and this one may be its template
		l.addNote(NoteOther, Setting{File: file}, "%s. %s", reason, advice)
		for _, s := range dormant {
			if l.c.static[s.Name].File != FromEnvironment {
				l.doubts = append(l.doubts, doubt{keyVariable: keyVariable{file + ": " + s.Name, s.Name, s.Value}, reason: reason})
			}
		}
	}
}

// isOnlyOfBrokers reports whether a setting is in no file of a client, of Kafka Connect or of a schema registry.
func isOnlyOfBrokers(s Setting) bool {
	k, listener, _ := lookupPrefixed(s.Name)
	if k == nil {
		return false
	}
	switch k.Name {
	case "listeners", "advertised.listeners":
		return !strings.HasPrefix(lower(s.Value), "http")
	case "process.roles", "broker.id", "log.dirs", "num.partitions", "authorizer.class.name", "sasl.enabled.mechanisms", protocolMapKey:
		return true
	}
	return listener != "" || slices.Contains(retentionKeys, k.Name)
}
