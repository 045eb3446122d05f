package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"github.com/barnabas-broker/barnabas/acl"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/config/protection"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// protectionName is the file in each data directory that has a protectionFile.
const protectionName = ".barnabas-protection"

// protectionNames are the two copies in each directory. Most nodes have one directory, and the metadata knows only a part of the file: not
// the held retention, for example, and nothing of a dedicated controller. Earlier versions read and write only the first copy.
var protectionNames = []string{protectionName, protectionName + "-copy"}

// protectionFile has the protection with which a node last served. It also has what that depended on in the metadata, so that a
// start can be rejected before it opens the store.
type protectionFile struct {
	Directory  string            `json:"directory"`  // directory.id; `rm -r DIR/*` leaves the file, which must not count then
	Generation int64             `json:"generation"` // the highest counts, because a directory may have been offline
	State      protection.State  `json:"state"`
	Stored     protection.Stored `json:"stored"`
	Retention  *retentionState   `json:"retention,omitempty"` // nil on a dedicated controller, and in the file of an earlier version
	// MistakenMembers are those of the file's barnabas.acl.principal.groups. The field is nil if an earlier version has written the file.
	MistakenMembers []acl.MistakenMember `json:"mistakenMembers"`
}

// readProtection returns the newest file of the directories, or nil. A damaged one is an error only if there is no other.
func readProtection(fsys env.FS, dirs []string) (newest *protectionFile, damage error) {
	for _, dir := range dirs {
		owner, err := log.ReadMetaProperties(fsys, dir)
		hasLostID := errors.Is(err, fs.ErrNotExist) && hasSubdirectory(fsys, dir) // a start would serve its partitions under a new id
		if err != nil && !hasLostID {
			continue // the directory is new, or will be offline
		}
		for _, name := range protectionNames {
			var file protectionFile
			path := filepath.Join(dir, name)
			content, err := env.ReadFile(fsys, path)
			if err == nil {
				err = json.Unmarshal(content, &file)
			}
			switch {
			case errors.Is(err, fs.ErrNotExist):
			case err != nil:
				damage = fmt.Errorf("cannot read from %s how this node was protected: %w", path, err)
			case (hasLostID || file.Directory == owner.DirectoryID.String()) && (newest == nil || file.Generation > newest.Generation):
				newest = &file
			}
		}
	}
	if newest != nil {
		return newest, nil
	}
	return nil, damage
}

func hasSubdirectory(fsys env.FS, dir string) bool {
	entries, _ := fsys.ReadDir(dir) // it may not exist
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.IsDir() && e.Name() != "lost+found" })
}

// checkProtection compares the configuration with the node's last run.
func (d *Decisions) checkProtection(fsys env.FS, c *config.Config) (err error) {
	// The file is read once. If the running node read it again, an edit for the next start would become the state of this run.
	var jaasErr error
	d.jaas, jaasErr = c.JAASFile(auth.ReadFile)
	d.lastRun, d.lostLastRun = readProtection(fsys, c.Broker().LogDirs)
	if errors.Is(d.lostLastRun, fs.ErrPermission) {
		return d.lostLastRun // the file is not damaged, and counts again once its owner is right
	}
	if d.lastRun == nil {
		return nil // checkProtectionInCluster compares with the metadata instead
	}
	err = d.compareWithLastRun(c, d.lastRun.Stored)
	if err != nil && jaasErr != nil { // the error of the JAAS file itself may quote a secret
		return fmt.Errorf("%w. The JAAS file cannot be read, which may be the cause", err)
	}
	return err
}

// checkGroupMembers rejects a file that adds a member to a group that can match no client. An earlier version has not noted the members
// of its last run, so all of them count as being in force. Otherwise the node could not start after its upgrade, or after the loss
// of its notes.
func (d *Decisions) checkGroupMembers(c *config.Config) error {
	if d.lostLastRun != nil {
		return nil
	}
	var inForce []acl.MistakenMember
	if d.lastRun != nil {
		inForce = d.lastRun.MistakenMembers
		if inForce == nil {
			return nil
		}
	}
	if err := acl.CheckNewMembers(c.Broker().Authorization.PrincipalGroups, inForce); err != nil {
		return fmt.Errorf("%s: %w", config.PrincipalGroupsKey, err)
	}
	return nil
}

func (d *Decisions) compareWithLastRun(c *config.Config, stored protection.Stored) (err error) {
	stored.JAASFile = d.jaas
	d.reductions, err = protection.Check(d.lastRun.State, c, stored, "at its last run")
	return err
}

// checkProtectionInCluster does the part of the comparison that needs the metadata. It also brings the image up to date for a broker
// whose listeners may have dynamic settings.
func (n *Node) checkProtectionInCluster(ctx context.Context, d *Decisions) (err error) {
	b := n.opts.Config.Broker()
	isSecured := func(l config.Listener) bool { return !l.Controller && l.Protocol != config.Plaintext }
	needsImage := d.lastRun == nil || len(d.lastRun.State.Listed) > 0 || slices.ContainsFunc(authenticatingListeners(b, true), isSecured)
	if b.Metadata.NoBroker || !needsImage {
		return nil
	}
	if err := n.catchUp(ctx); err != nil {
		return err
	}
	if d.lastRun == nil {
		d.reductions, err = protection.CheckInCluster(n.store.Image(), n.NodeID(), n.opts.Config, d.jaas, n.logs.Count() == 0)
		return err
	}
	// A Deny may have been created while the broker was down, so the comparison is repeated with the present ones. The listeners keep
	// the dynamic settings of the last run: a change of those has named them, and would otherwise count as a loss of the file.
	stored, present := d.lastRun.Stored, protection.StoredIn(n.store.Image(), n.NodeID())
	stored.Denied, stored.List = present.Denied, present.List
	return d.compareWithLastRun(n.opts.Config, stored)
}

// catchUp waits until the image has all that was committed before. Only an embedded store with other nodes opens with less.
func (n *Node) catchUp(ctx context.Context) error {
	// CatchUp belongs to this capability. A broker that is prepared to leave ZooKeeper has n.cluster without it.
	isEmbedded := n.store.Supports(metadata.TieredStorage) == nil
	for isEmbedded && n.cluster != nil {
		err := n.store.CatchUp(ctx)
		if err == nil {
			break
		}
		if !errors.Is(err, protocol.ErrRequestTimedOut) && !errors.Is(err, protocol.ErrNotController) {
			return fmt.Errorf("read the newest metadata: %w", err)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the active controller: %w", err)
		case <-time.After(time.Second):
		}
		n.logger.Warn("this broker cannot register with the cluster yet", "err", err)
	}
	return nil
}

// keepProtection notes the reductions of this start for the audit log, writes the protectionFile, and keeps it up to date until
// stop is called. It is called just before the node serves, so a start that fails leaves the state of the last run.
func (n *Node) keepProtection(d *Decisions) (stop func()) {
	for _, r := range d.reductions {
		n.logger.Warn("this node starts with less protection, which its settings allow once", "key", protection.Key, "reduction", r.Text)
		n.noteStartChange("security.reduce", fmt.Sprintf("BROKER:%d", n.NodeID()), r.Text)
	}
	if d.lostLastRun != nil {
		const effect = "the security and retention settings could not be compared with those of the last run"
		n.logger.Error(effect+"; check them", "err", d.lostLastRun)
		n.noteStartChange("security.reduce", fmt.Sprintf("BROKER:%d", n.NodeID()), effect)
	}
	var file protectionFile
	if d.lastRun != nil {
		file = *d.lastRun
	}
	// Only the newest image waits in the channel.
	images, done := make(chan *metadata.Image, 1), make(chan struct{})
	unsubscribe := n.store.Subscribe(func(delta *metadata.Delta, image *metadata.Image) {
		// An update reads all ACLs, so a tool that creates thousands one by one must not cause one for each.
		changesACLs := slices.ContainsFunc(delta.ACLsAdded, protection.DependsOn) || slices.ContainsFunc(delta.ACLsRemoved, protection.DependsOn)
		if changesACLs || changesTopicRetention(delta) || slices.ContainsFunc(delta.Configs, delta.ReconfiguresBrokers) {
			select {
			case <-images:
			default:
			}
			images <- image
		}
	})
	image := n.store.Image()
	err := n.writeProtection(&file, image, d.jaas)
	if err != nil { // a node must start on a full disk
		n.logger.Warn("cannot store how this node is protected; it keeps trying", "err", err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			var retry <-chan time.Time
			if err != nil {
				retry = time.After(fileCheckInterval)
			}
			select {
			case image = <-images:
			case <-retry:
			case <-done:
				if len(images) == 0 {
					return
				}
				image = <-images
			}
			err = n.writeProtection(&file, image, d.jaas)
			// The file lists the topics that have a retention of their own. Without a rest, a tool that creates thousands of them one by
			// one would keep a processor busy with writing that list.
			if file.Retention != nil && len(file.Retention.Topics) > 100 {
				select {
				case <-time.After(time.Second):
				case <-done:
				}
			}
		}
	})
	return func() {
		unsubscribe()
		close(done)
		running.Wait()
	}
}

// writeProtection updates file, and writes it to each data directory that has another content.
func (n *Node) writeProtection(file *protectionFile, image *metadata.Image, jaas config.JAASFile) error {
	before, _ := json.Marshal(file) // no field can fail
	file.Stored = protection.StoredIn(image, n.NodeID())
	file.Stored.JAASFile = jaas
	file.State = protection.Of(n.opts.Config, file.Stored)
	file.Retention = n.retentionStateOf(image)
	file.MistakenMembers = append([]acl.MistakenMember{}, acl.MistakenMembers(n.opts.Config.Broker().Authorization.PrincipalGroups)...)
	if after, _ := json.Marshal(file); !bytes.Equal(before, after) {
		file.Generation++
	}
	var errs []error
	for _, dir := range n.logs.Dirs() {
		if dir.Err != nil {
			continue
		}
		file.Directory = dir.ID.String()
		content, _ := json.Marshal(file)
		for _, name := range protectionNames {
			path := filepath.Join(dir.Path, name)
			if old, _ := env.ReadFile(n.opts.Env.FS, path); !bytes.Equal(old, content) {
				errs = append(errs, log.ReplaceFile(n.opts.Env.FS, path, content))
			}
		}
	}
	return errors.Join(errs...)
}
