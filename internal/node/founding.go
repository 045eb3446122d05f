package node

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The values of InitialControllers in [log.MetaProperties], besides a list for [ParseInitialControllers].
const (
	Standalone           = "standalone"
	NoInitialControllers = "none"
)

// initialUsersName is the file in the metadata directory that has the credentials of --add-scram, as metadata records.
const initialUsersName = "initial-users"

// ParseInitialControllers parses the value of --initial-controllers. It checks the directory ids, but drops them: a node whose
// new disk is formatted with the same command must not get its old identity back.
func ParseInitialControllers(text string) (voters []raftstore.Voter, err error) {
	for _, entry := range config.SplitCSV(text) {
		if entry == "" {
			continue
		}
		number, rest, _ := strings.Cut(entry, "@")
		colon := strings.LastIndexByte(rest, ':')
		address := rest[:max(colon, 0)]
		host, port, addressErr := net.SplitHostPort(address)
		id, idErr := strconv.ParseUint(number, 10, 31)
		_, portErr := strconv.ParseUint(port, 10, 16)
		_, directoryErr := protocol.ParseUUID(rest[colon+1:])
		if host == "" || errors.Join(addressErr, idErr, portErr, directoryErr) != nil {
			return nil, fmt.Errorf("%q is not ID@HOST:PORT:DIRECTORY-ID", entry)
		}
		if slices.ContainsFunc(voters, func(v raftstore.Voter) bool { return v.NodeID == int32(id) || v.Address == address }) {
			return nil, fmt.Errorf("the id or the address of %q is given twice", entry)
		}
		voters = append(voters, raftstore.Voter{NodeID: int32(id), Address: address})
	}
	if len(voters) == 0 {
		return nil, errors.New("the list of controllers is empty")
	}
	return voters, nil
}

// setInitialVoters applies what kafka-storage.sh has written into the metadata directory to options, which have the configured
// voters already. docs/decisions/0019-founding.md has the rule.
func setInitialVoters(options *raftstore.Options, b *config.Broker, dir string) error {
	if configured := b.Metadata.Controllers; len(configured) > 1 && configured[0].ID >= 0 {
		return nil
	}
	p, err := log.ReadMetaProperties(options.FS, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	switch {
	case p.InitialControllers == "":
		return nil
	case p.InitialControllers == NoInitialControllers, b.Metadata.NoController:
		options.JoinOnly = true
		return nil
	case p.InitialControllers == Standalone:
		options.InitialVoters = []raftstore.Voter{{NodeID: options.NodeID, Address: options.Address}}
	default:
		if options.InitialVoters, err = ParseInitialControllers(p.InitialControllers); err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(dir, log.MetaPropertiesName), err)
		}
	}
	own := slices.IndexFunc(options.InitialVoters, func(v raftstore.Voter) bool { return v.NodeID == options.NodeID })
	options.JoinOnly = own < 0
	if l := controllerListener(b); l != nil && own >= 0 {
		options.Votes = true
		options.Address = options.InitialVoters[own].Address
		if l.AdvertisedHost != "" && p.InitialControllers != Standalone { // the node may have moved since the format
			options.Address = ownAddress(*l)
		}
	}
	return nil
}

// WriteInitialUsers stores the credentials of a cluster that is founded in the metadata directory dir. It replaces earlier ones.
func WriteInitialUsers(fsys env.FS, dir string, credentials []metadata.Record) error {
	if len(credentials) == 0 {
		return removeInitialUsers(fsys, dir)
	}
	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return privatefile.ReplaceOn(fsys, filepath.Join(dir, initialUsersName), metadata.AppendRecords(nil, credentials), privatefile.Options{})
}

// initialUsers implements raftstore.Options.InitialSecrets.
func initialUsers(fsys env.FS, dir string) ([]metadata.Record, error) {
	path := filepath.Join(dir, initialUsersName)
	content, err := env.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil && !log.IsUnreadable(err) {
		return nil, err
	}
	var records []metadata.Record
	if err == nil {
		records, err = metadata.ParseRecords(content)
	}
	if err == nil && len(records) == 0 { // the cluster would begin without the users that its operator has asked for
		err = errors.New("it is empty")
	}
	if err != nil {
		return nil, fmt.Errorf("%s is damaged: %w. The cluster has no data yet: empty the directory, and format it again", path, err)
	}
	return append(records, security.NoSeedUsedRecord()), nil
}

func removeInitialUsers(fsys env.FS, dir string) error {
	if err := fsys.Remove(filepath.Join(dir, initialUsersName)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
