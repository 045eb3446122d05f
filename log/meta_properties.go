package log

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/properties"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// MetaPropertiesName is the file that says to which broker a data directory belongs.
const MetaPropertiesName = "meta.properties"

const metaPropertiesMaxSize = 1 << 20

// MetaProperties are the contents of meta.properties. Brokers that keep their metadata in ZooKeeper write version 0:
// cluster.id and broker.id, either of which may be missing. Version 1 has cluster.id and node.id, and since 3.7
// directory.id (KIP-858).
type MetaProperties struct {
	Version     int           // 0 or 1
	ClusterID   string        // "" if missing
	NodeID      int32         // broker.id or node.id; -1 if missing
	DirectoryID protocol.UUID // zero if missing
	MetadataDir string        // where the metadata store was on the last run; "" if missing. Apache Kafka ignores it
	// InitialFeatures has the feature levels of a cluster that this node founds, as NAME=LEVEL with spaces between them.
	InitialFeatures string
	// InitialControllers says which nodes may found a cluster; "" if the configuration decides.
	InitialControllers string
}

// The properties that this program adds to Apache Kafka's.
const (
	metadataDirProperty        = "barnabas.metadata.dir"
	initialFeaturesProperty    = "barnabas.initial.features"
	initialControllersProperty = "barnabas.initial.controllers"
)

// ErrMetaProperties says that meta.properties cannot be understood.
var ErrMetaProperties = errors.New("meta.properties is invalid")

// metaPropertiesRecovery is for a damaged file. Only an operator can know that the right disk is mounted.
const metaPropertiesRecovery = "If you are sure that this directory belongs to this node, set node.id in its configuration, and remove that file; " +
	"the partitions are kept"

// ReadMetaProperties reads the file in dir. If there is none, the error is fs.ErrNotExist.
//
// An unreadable file is not [ErrMetaProperties], which stops a start. The whole disk may have failed, and a broker goes on with its other
// directories then.
func ReadMetaProperties(fsys FS, dir string) (MetaProperties, error) {
	path := filepath.Join(dir, MetaPropertiesName)
	b, err := vfs.ReadFile(fsys, path, metaPropertiesMaxSize)
	if vfs.IsUnreadable(err) {
		return MetaProperties{}, fmt.Errorf("%w. Check the disk. %s", err, metaPropertiesRecovery)
	}
	if err != nil {
		return MetaProperties{}, fmt.Errorf("read meta.properties: %w", err)
	}
	p, err := ParseMetaProperties(b)
	if err != nil {
		return MetaProperties{}, fmt.Errorf("read %s: %w. %s", path, err, metaPropertiesRecovery)
	}
	return p, nil
}

// WriteMetaProperties replaces the file in dir; a crash leaves the old one or the new one.
func WriteMetaProperties(fsys FS, dir string, p MetaProperties, now time.Time) error {
	if err := vfs.ReplaceFile(fsys, filepath.Join(dir, MetaPropertiesName), AppendMetaProperties(nil, p, now)); err != nil {
		return fmt.Errorf("write meta.properties: %w", err)
	}
	return nil
}

// ParseMetaProperties reads the contents of the file.
func ParseMetaProperties(b []byte) (MetaProperties, error) {
	props, err := parseJavaProperties(b)
	if err != nil {
		return MetaProperties{}, fmt.Errorf("%w: %w", ErrMetaProperties, err)
	}
	p := MetaProperties{NodeID: -1, ClusterID: props["cluster.id"], MetadataDir: props[metadataDirProperty], InitialFeatures: props[initialFeaturesProperty],
		InitialControllers: props[initialControllersProperty]}
	idKey := "broker.id"
	switch v := props["version"]; v {
	case "", "0":
	case "1":
		p.Version, idKey = 1, "node.id"
	default:
		return MetaProperties{}, fmt.Errorf("%w: version %.40q is unknown", ErrMetaProperties, v)
	}
	if id, ok := props[idKey]; ok {
		n, err := strconv.ParseInt(id, 10, 32)
		if err != nil {
			return MetaProperties{}, fmt.Errorf("%w: %s %.40q is not a number", ErrMetaProperties, idKey, id)
		}
		p.NodeID = int32(n)
	} else if p.Version == 1 {
		return MetaProperties{}, fmt.Errorf("%w: node.id is missing", ErrMetaProperties)
	}
	if p.Version == 1 && p.ClusterID == "" {
		return MetaProperties{}, fmt.Errorf("%w: cluster.id is missing", ErrMetaProperties)
	}
	if id, ok := props["directory.id"]; ok {
		if p.DirectoryID, err = protocol.ParseUUID(id); err != nil {
			return MetaProperties{}, fmt.Errorf("%w: directory.id: %w", ErrMetaProperties, err)
		}
	}
	return p, nil
}

// brokerIdentity is the broker that all data directories must belong to.
type brokerIdentity struct {
	clusterID   string // if "", taken from the first directory that has one
	nodeID      int32  // if -1, taken from the first directory that has one
	directories map[protocol.UUID]string
}

// checkDirOwnership returns an error if a directory belongs to another broker, or is a copy of a directory checked earlier.
func (o *brokerIdentity) checkDirOwnership(dir string, p MetaProperties) error {
	if p.ClusterID == "" && p.NodeID < 0 {
		return fmt.Errorf("%s does not identify the owner of its directory: it has no cluster.id, broker.id or node.id. %s",
			filepath.Join(dir, MetaPropertiesName), metaPropertiesRecovery)
	}
	o.clusterID = cmp.Or(o.clusterID, p.ClusterID)
	if o.nodeID < 0 {
		o.nodeID = p.NodeID
	}
	if p.ClusterID != "" && p.ClusterID != o.clusterID {
		return fmt.Errorf("data directory %s belongs to cluster %s according to its meta.properties, not to %s", dir, p.ClusterID, o.clusterID)
	}
	if p.NodeID >= 0 && p.NodeID != o.nodeID {
		return fmt.Errorf("data directory %s belongs to broker %d according to its meta.properties, not to %d. Check node.id and log.dirs. "+
			"If this node was first started alone and its records are not needed, empty the directory", dir, p.NodeID, o.nodeID)
	}
	if other, ok := o.directories[p.DirectoryID]; ok && !p.DirectoryID.IsZero() {
		return fmt.Errorf("data directories %s and %s have the same directory.id: one is a copy of the other", other, dir)
	}
	return nil
}

// CheckDirs returns an error if the broker nodeID cannot start with these data directories. A nodeID of -1 matches any
// broker. CheckDirs only reads meta.properties and changes nothing.
func CheckDirs(fsys FS, dirs []string, nodeID int32) error {
	owner := brokerIdentity{nodeID: nodeID, directories: make(map[protocol.UUID]string)}
	for i, dir := range dirs {
		if slices.Contains(dirs[:i], dir) {
			return fmt.Errorf("data directory %s is named twice", dir)
		}
		p, err := ReadMetaProperties(fsys, dir)
		if errors.Is(err, ErrMetaProperties) {
			return fmt.Errorf("data directory %s: %w", dir, err)
		} else if err != nil {
			continue // it is new, or will be offline
		}
		if err := owner.checkDirOwnership(dir, p); err != nil {
			return err
		}
		owner.directories[p.DirectoryID] = dir
	}
	return nil
}

// AppendMetaProperties appends the contents of the file to dst as Java writes them: an
// empty comment, a comment with the time, the properties.
func AppendMetaProperties(dst []byte, p MetaProperties, now time.Time) []byte {
	dst = fmt.Appendf(dst, "#\n#%s\n", now.Format("Mon Jan 02 15:04:05 MST 2006"))
	add := func(key, value string) { // the keys need no escaping
		if value != "" {
			dst = fmt.Appendf(dst, "%s=%s\n", key, escapeProperty(value))
		}
	}
	idKey := "broker.id"
	if p.Version == 1 {
		idKey = "node.id"
	}
	if p.NodeID >= 0 {
		add(idKey, strconv.Itoa(int(p.NodeID)))
	}
	if !p.DirectoryID.IsZero() {
		add("directory.id", p.DirectoryID.String())
	}
	add("version", strconv.Itoa(p.Version))
	add("cluster.id", p.ClusterID)
	add(initialFeaturesProperty, p.InitialFeatures)
	add(initialControllersProperty, p.InitialControllers)
	add(metadataDirProperty, p.MetadataDir)
	return dst
}

// escapeProperty escapes a value as java.util.Properties does for a Writer. Unlike [properties.Escape], it leaves other characters in UTF-8.
func escapeProperty(value string) string {
	escapes := strings.NewReplacer(`\`, `\\`, "=", `\=`, ":", `\:`, "#", `\#`, "!", `\!`, "\t", `\t`, "\n", `\n`, "\r", `\r`, "\f", `\f`)
	value = escapes.Replace(string([]rune(value))) // the conversion replaces each byte that is not UTF-8
	if strings.HasPrefix(value, " ") {
		return `\` + value
	}
	return value
}

// parseJavaProperties reads properties in UTF-8, as Kafka writes this file. A later value of a key wins.
func parseJavaProperties(b []byte) (map[string]string, error) {
	entries, err := properties.ParseText(b)
	values := make(map[string]string)
	for _, e := range entries {
		values[e.Name] = e.Value
	}
	return values, err
}

// checkMetaProperties reads meta.properties of all directories, which must belong to the
// same broker of the same cluster, and writes those that are missing.
func (m *Manager) checkMetaProperties() error {
	owner := brokerIdentity{clusterID: m.clusterID, nodeID: m.nodeID, directories: make(map[protocol.UUID]string)}
	for _, d := range m.onlineDirs() {
		p, err := ReadMetaProperties(m.opts.FS, d.Path)
		switch {
		case vfs.IsNotExist(err):
			d.id = protocol.NewUUID()
			if !m.opts.ZooKeeper {
				d.meta.Version = 1
			}
			continue
		case errors.Is(err, ErrMetaProperties):
			return fmt.Errorf("data directory %s: %w", d.Path, err)
		case err != nil:
			_ = d.Fail("read meta.properties", err)
			continue
		}
		if err := owner.checkDirOwnership(d.Path, p); err != nil {
			return err
		}
		if p.DirectoryID.IsZero() {
			// The file predates directory ids (KIP-858). Add one, as Apache Kafka does.
			p.DirectoryID = protocol.NewUUID()
			if err := WriteMetaProperties(m.opts.FS, d.Path, p, m.opts.Now()); err != nil {
				_ = d.Fail("write meta.properties", err)
				continue
			}
		}
		owner.directories[p.DirectoryID] = d.Path
		d.id, d.meta = p.DirectoryID, p
	}
	m.clusterID, m.nodeID = owner.clusterID, max(owner.nodeID, 0)
	if !m.opts.IdentifyLater {
		clusterID := m.clusterID
		if clusterID == "" {
			clusterID = protocol.NewUUID().String()
		}
		m.Identify(clusterID, "")
	}
	return nil
}

// Identify writes meta.properties where it is missing or does not name the directory of the metadata store. It is called
// once, before other goroutines use the manager.
func (m *Manager) Identify(clusterID, metadataDir string) {
	m.clusterID = clusterID
	for _, d := range m.onlineDirs() {
		p := d.meta
		if p.DirectoryID.IsZero() {
			p.ClusterID, p.NodeID, p.DirectoryID = clusterID, m.nodeID, d.id
		}
		if metadataDir != "" {
			p.MetadataDir = metadataDir
		}
		if p == d.meta {
			continue
		}
		if err := WriteMetaProperties(m.opts.FS, d.Path, p, m.opts.Now()); err != nil {
			_ = d.Fail("write meta.properties", err)
			continue
		}
		d.meta = p
	}
}
