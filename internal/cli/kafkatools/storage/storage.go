// Package storage implements kafka-storage.sh, which writes a cluster id, feature levels, the initial controllers and the first
// users into the data directories before the first start. The step is optional; see docs/decisions/0019-founding.md.
package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

const usage = `Usage: kafka-storage.sh random-uuid
       kafka-storage.sh info --config FILE
       kafka-storage.sh version-mapping [--release-version RELEASE]
       kafka-storage.sh format OPTIONS
Options of format:
  --config FILE | -c             the node's server.properties
  --cluster-id ID | -t           the id of the cluster
  --ignore-formatted | -g        skip directories that are formatted
  --release-version RELEASE | -r a new cluster gets the feature levels of this release of Apache Kafka
  --feature NAME=LEVEL | -f      the level of one feature in a new cluster; may be repeated
  --standalone | -s              this controller founds the cluster alone, unless a controller that it knows has one
  --no-initial-controllers | -N  this node joins a cluster; only several controller.quorum.voters still found one together
  --initial-controllers LIST | -I  the controllers that found the cluster together, as ID@HOST:PORT:DIRECTORY-ID,...
  --add-scram USER | -S          a user of a new cluster, as SCRAM-SHA-512=[name=NAME,password=PASSWORD]; may be repeated
`

// Run runs the tool with its arguments and returns its exit code.
func Run(args []string, stdout, stderr io.Writer) int {
	if len(args) == 0 {
		fmt.Fprint(stderr, usage)
		return 1
	}
	if slices.Contains(args, "-h") || slices.Contains(args, "--help") {
		fmt.Fprint(stdout, usage)
		return 0
	}
	command := args[0]
	options, err := parse(command, args[1:])
	if err == nil {
		switch command {
		case "random-uuid":
			fmt.Fprintln(stdout, protocol.NewUUID())
		case "info":
			err = info(options, stdout)
		case "version-mapping":
			err = WriteVersionMapping(options.release, stdout)
		case "format":
			err = format(options, stdout)
		}
	}
	if err != nil {
		fmt.Fprintln(stderr, "kafka-storage:", err)
		return 1
	}
	return 0
}

type options struct {
	configFile      string
	clusterID       string
	release         string
	features        []string
	controllers     string            // the InitialControllers of log.MetaProperties
	voters          []raftstore.Voter // of --initial-controllers
	scramUsers      []string
	ignoreFormatted bool
}

// lettersOf has the options of each command, by their short names.
var lettersOf = map[string]string{"random-uuid": "", "info": "c", "version-mapping": "r", "format": "ctgrfsNIS"}

var shortNames = map[string]string{"--config": "-c", "--cluster-id": "-t", "--ignore-formatted": "-g", "--release-version": "-r", "--feature": "-f",
	"--standalone": "-s", "--no-initial-controllers": "-N", "--initial-controllers": "-I", "--add-scram": "-S"}

func parse(command string, args []string) (o options, err error) {
	letters, isKnown := lettersOf[command]
	if !isKnown {
		return o, fmt.Errorf("the command %q is not supported", command)
	}
	for i := 0; i < len(args); i++ {
		name, value, isJoined := strings.Cut(args[i], "=")
		letter, isOption := strings.CutPrefix(cmp.Or(shortNames[name], name), "-")
		switch {
		case !isOption || len(letter) != 1 || !strings.Contains(letters, letter):
			return o, fmt.Errorf("%s is not an option of %s", name, command)
		case isJoined && strings.Contains("gsN", letter):
			return o, fmt.Errorf("%s takes no value", name)
		case !isJoined && strings.Contains("ctrfIS", letter):
			i++
			if i == len(args) {
				return o, fmt.Errorf("%s needs a value", name)
			}
			value = args[i]
		}
		switch letter {
		case "c":
			o.configFile = value
		case "t":
			o.clusterID = value
		case "r":
			o.release = value
		case "f":
			o.features = append(o.features, value)
		case "g":
			o.ignoreFormatted = true
		case "s":
			err = o.setControllers(node.Standalone)
		case "N":
			err = o.setControllers(node.NoInitialControllers)
		case "I":
			if o.voters, err = node.ParseInitialControllers(value); err == nil {
				err = o.setControllers(value)
			}
		case "S":
			o.scramUsers = append(o.scramUsers, value)
		}
		if err != nil {
			return o, fmt.Errorf("%s: %w", name, err)
		}
	}
	return o, nil
}

func (o options) load() (*config.Config, error) {
	if o.configFile == "" {
		return nil, errors.New("--config is required")
	}
	return config.Load(config.Options{File: o.configFile, Environ: os.Environ(), SecureListeners: true})
}

func info(o options, stdout io.Writer) error {
	c, err := o.load()
	if err != nil {
		return err
	}
	dirs := logAndMetadataDirs(c.Broker())
	noun := "directories"
	if len(dirs) == 1 {
		noun = "directory"
	}
	fmt.Fprintf(stdout, "Found log %s:\n  %s\n\n", noun, strings.Join(dirs, "\n  "))
	var first *log.MetaProperties
	var problems []string
	for _, dir := range dirs {
		switch p, err := log.ReadMetaProperties(log.OS{}, dir); {
		case errors.Is(err, fs.ErrNotExist):
			problems = append(problems, dir+" is not formatted.")
		case err != nil:
			problems = append(problems, err.Error())
		case first == nil:
			first = &p
			fmt.Fprintf(stdout, "Found metadata: {cluster.id=%s, directory.id=%s, node.id=%d, version=%d}\n\n", p.ClusterID, p.DirectoryID, p.NodeID, p.Version)
		case p.ClusterID != first.ClusterID || p.NodeID != first.NodeID:
			problems = append(problems, fmt.Sprintf("%s belongs to node %d of cluster %s.", dir, p.NodeID, p.ClusterID))
		}
	}
	if len(problems) > 0 {
		return errors.New(strings.Join(problems, "\n"))
	}
	return nil
}

func format(o options, stdout io.Writer) error {
	if o.clusterID == "" {
		return errors.New("--cluster-id is required; kafka-storage.sh random-uuid makes one")
	}
	c, err := o.load()
	if err != nil {
		return err
	}
	if err := o.checkControllers(c.Broker()); err != nil {
		return err
	}
	users, err := scramRecords(o.scramUsers, c.PasswordMinLength())
	if err != nil {
		return err
	}
	return formatNode(c.Broker(), o, users, stdout)
}

// FormatNew does what `format --ignore-formatted --release-version` does, for a configuration that is loaded already.
func FormatNew(b *config.Broker, clusterID, release string, stdout io.Writer) error {
	return formatNode(b, options{clusterID: clusterID, release: release, ignoreFormatted: true}, nil, stdout)
}

func formatNode(b *config.Broker, o options, users []metadata.Record, stdout io.Writer) error {
	if b.ZooKeeper.Connect != "" {
		return errors.New("with metadata in ZooKeeper there is nothing to format: the cluster id comes from there, and the node id if none is configured")
	}
	levels, err := initialLevels(o.release, o.features)
	if err != nil {
		return err
	}
	if len(users) > 0 && levels[metadataVersion] < firstScramLevel {
		return fmt.Errorf("--add-scram needs %s %d or higher", metadataVersion, firstScramLevel)
	}
	dirs := logAndMetadataDirs(b)
	for _, dir := range dirs {
		if p, err := log.ReadMetaProperties(log.OS{}, dir); err == nil && p.ClusterID != "" && p.ClusterID != o.clusterID {
			return fmt.Errorf("log directory %s is already formatted for the cluster id %s, not %s", dir, p.ClusterID, o.clusterID)
		}
	}
	initial := Initial{Features: levels.String(), Controllers: o.controllers, MetadataDir: b.MetadataLogDir, Users: users}
	formatted, unusable, err := Format(dirs, o.clusterID, b.NodeID, initial, o.ignoreFormatted)
	if err != nil {
		return err
	}
	for _, err := range unusable {
		fmt.Fprintf(stdout, "%v. Ignoring...\n", err)
	}
	for _, dir := range formatted {
		kind := "data"
		if dir == b.MetadataLogDir {
			kind = o.metadataKind(b.NodeID)
		}
		fmt.Fprintf(stdout, "Formatting %s directory %s with metadata.version %s.\n", kind, dir, levels.release())
	}
	if len(formatted)+len(unusable) == 0 {
		fmt.Fprintln(stdout, "All of the log directories are already formatted.")
	}
	return nil
}

// logAndMetadataDirs returns the directories in log.dirs, plus metadata.log.dir if it is not among them.
func logAndMetadataDirs(b *config.Broker) []string {
	dirs := slices.Clone(b.LogDirs)
	if !slices.Contains(dirs, b.MetadataLogDir) {
		dirs = append(dirs, b.MetadataLogDir)
	}
	return dirs
}

const maxClusterIDLength = 255

// Initial is what a node needs to found a cluster. The zero value leaves everything to the configuration.
type Initial struct {
	Features, Controllers string // see [log.MetaProperties]
	MetadataDir           string // the directory that gets Users
	Users                 []metadata.Record
}

// Format writes meta.properties into the directories that have none, and returns those directories. A directory that is
// already formatted is an error, unless ignoreFormatted is set; in that case it is left unchanged, and the new directories
// get its cluster id and node id. nodeID is negative if the configuration has none. Like the broker, Format skips a
// directory whose disk has failed; it returns an error if all have failed.
func Format(dirs []string, clusterID string, nodeID int32, initial Initial, ignoreFormatted bool) (formatted []string, unusable []error, err error) {
	if err := CheckClusterID(clusterID); err != nil {
		return nil, nil, err
	}
	if nodeID < 0 {
		nodeID = node.DefaultNodeID
	}
	var missing []string
	for _, dir := range dirs {
		switch p, err := log.ReadMetaProperties(log.OS{}, dir); {
		case errors.Is(err, fs.ErrNotExist):
			missing = append(missing, dir)
		case errors.Is(err, log.ErrMetaProperties):
			return nil, nil, err
		case err != nil:
			unusable = append(unusable, err)
		case !ignoreFormatted:
			return nil, nil, fmt.Errorf("log directory %s is already formatted; use --ignore-formatted to ignore this directory and format the others", dir)
		default:
			if p.ClusterID != "" {
				clusterID = p.ClusterID
			}
			if p.NodeID >= 0 {
				nodeID = p.NodeID
			}
		}
	}
	// The users come first, so that an interrupted call leaves no formatted directory without them.
	if slices.Contains(missing, initial.MetadataDir) {
		if err := node.WriteInitialUsers(env.OS{}, initial.MetadataDir, initial.Users); err != nil {
			return nil, nil, err
		}
	}
	for _, dir := range missing {
		err := os.MkdirAll(dir, 0o750)
		if err == nil {
			p := log.MetaProperties{Version: 1, ClusterID: clusterID, NodeID: nodeID, DirectoryID: protocol.NewUUID(),
				InitialFeatures: initial.Features, InitialControllers: initial.Controllers}
			err = log.WriteMetaProperties(log.OS{}, dir, p, time.Now())
		}
		if err != nil {
			unusable = append(unusable, err)
			continue
		}
		formatted = append(formatted, dir)
	}
	if len(unusable) == len(dirs) {
		return nil, nil, errors.Join(unusable...)
	}
	return formatted, unusable, nil
}

// CheckClusterID returns an error if a cluster cannot have this id. Apache Kafka takes any text. The id is a word in some of
// our files, so it has no spaces.
func CheckClusterID(id string) error {
	if id == "" || len(id) > maxClusterIDLength || strings.ContainsFunc(id, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("cluster id %q must be 1 to %d printable ASCII characters without spaces", id, maxClusterIDLength)
	}
	return nil
}
