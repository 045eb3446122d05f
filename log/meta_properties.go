package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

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
	if o.clusterID == "" {
		o.clusterID = p.ClusterID
	}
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
	owner := brokerIdentity{clusterID: "", nodeID: nodeID, directories: make(map[protocol.UUID]string)}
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
	dst = append(dst, "#\n#"...)
	dst = now.AppendFormat(dst, "Mon Jan 02 15:04:05 MST 2006")
	dst = append(dst, '\n')
	idKey := "broker.id"
	if p.Version == 1 {
		idKey = "node.id"
	}
	if p.NodeID >= 0 {
		dst = appendProperty(dst, idKey, strconv.Itoa(int(p.NodeID)))
	}
	if !p.DirectoryID.IsZero() {
		dst = appendProperty(dst, "directory.id", p.DirectoryID.String())
	}
	dst = appendProperty(dst, "version", strconv.Itoa(p.Version))
	if p.ClusterID != "" {
		dst = appendProperty(dst, "cluster.id", p.ClusterID)
	}
	if p.InitialFeatures != "" {
		dst = appendProperty(dst, initialFeaturesProperty, p.InitialFeatures)
	}
	if p.InitialControllers != "" {
		dst = appendProperty(dst, initialControllersProperty, p.InitialControllers)
	}
	if p.MetadataDir != "" {
		dst = appendProperty(dst, metadataDirProperty, p.MetadataDir)
	}
	return dst
}

// appendProperty appends a key=value line. It escapes the value as java.util.Properties does for a Writer. The keys used
// here need no escaping.
func appendProperty(dst []byte, key, value string) []byte {
	dst = append(append(dst, key...), '=')
	for i, r := range value {
		switch {
		case r == ' ' && i == 0, r == '\\', r == '=', r == ':', r == '#', r == '!':
			dst = append(dst, '\\', byte(r))
		case r == '\t':
			dst = append(dst, '\\', 't')
		case r == '\n':
			dst = append(dst, '\\', 'n')
		case r == '\r':
			dst = append(dst, '\\', 'r')
		case r == '\f':
			dst = append(dst, '\\', 'f')
		default:
			dst = utf8.AppendRune(dst, r)
		}
	}
	return append(dst, '\n')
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
