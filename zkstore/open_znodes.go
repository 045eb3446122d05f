package zkstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	rootPath = "/"
	// ZooKeeper has no watch for permissions, so a store reads them again after protectionInterval. It reads those of one open znode
	// after each openZnodeInterval, to notice a repair soon.
	protectionInterval = 10 * time.Minute
	openZnodeInterval  = 2 * time.Second
)

// topPaths are the children of the root that belong to the cluster. /consumers is not among them: old consumers write there
// without a login, so it stays open, as in Apache Kafka.
var topPaths = []string{
	aclPath, parent(prefixedACLPath), configPath, parent(tokensPath), parent(brokersPath), parent(deleteTopicsPath), parent(clusterIDPath),
	controllerPath, controllerEpochPath, aclChangesPath, prefixedChangesPath, "/isr_change_notification", producerIDsPath, failedDirsPath,
	featurePath, migrationPath,
}

// secretDirs hold SCRAM keys, the passwords of brokers, and delegation tokens.
var secretDirs = []string{usersPath, configPath + "/brokers", tokensPath}

func hasSecrets(path string) bool {
	return slices.ContainsFunc(secretDirs, func(dir string) bool { return strings.HasPrefix(path, dir) })
}

// protectedACL returns the ACL of a protected znode: the entries of its owners, and Read for all clients unless it has secrets.
func protectedACL(path string, owners ...zk.ACL) []zk.ACL {
	if hasSecrets(path) {
		return owners
	}
	return slices.Concat(owners, zk.WorldACL(zk.PermRead))
}

// isOpen reports whether a client without a login may change a znode, or read its secrets.
func isOpen(path string, acl []zk.ACL) bool {
	return slices.ContainsFunc(acl, func(entry zk.ACL) bool {
		isEveryone := entry.Scheme == "world" || (entry.Scheme == "ip" && strings.HasSuffix(entry.ID, "/0"))
		if !hasSecrets(path) {
			entry.Perms &^= zk.PermRead
		}
		return isEveryone && entry.Perms != 0
	})
}

// OpenZnodesError says that clients of ZooKeeper without a login can change the metadata, or read its secrets.
type OpenZnodesError struct {
	// Example is an open znode. It is empty if zookeeper.set.acl is false, which leaves each new znode open.
	Example string
}

// Error implements error. The text has no name of a topic, a user or a token.
func (e *OpenZnodesError) Error() string {
	const text = "znodes are open to every client of ZooKeeper: "
	switch {
	case e.Example == "":
		return text + "zookeeper.set.acl is false"
	case e.Example == rootPath:
		return text + "one is the cluster's root, in which a client can replace " + controllerPath
	case slices.Contains(fixedPaths(), e.Example):
		return text + "one is " + e.Example
	}
	return text + "one is below " + parent(e.Example)
}

// fixedPaths returns the znodes whose names are the same in each cluster.
func fixedPaths() []string {
	paths := slices.Concat(topPaths, aclDirs(), basePaths, []string{prefixedACLPath, clusterIDPath, rootPath})
	return slices.DeleteFunc(paths, func(path string) bool { return path == consumersPath })
}

// CheckProtection reads the permissions of znodes now, and returns an [*OpenZnodesError] if one is open. It reads the fixed znodes,
// and those of ACLs, users, quotas, tokens and brokers. It reads none of a topic or a partition, and takes no lock.
func (s *Store) CheckProtection() error {
	if !s.opts.SetACL {
		return &OpenZnodesError{}
	}
	session := s.currentSession.Load()
	if err := session.checkProtected(fixedPaths()); err != nil {
		return err
	}
	for _, dir := range slices.Concat(securityDirs, []string{configPath + "/brokers", brokersPath, configPath, parent(clusterIDPath)}) {
		names, err := session.list(dir)
		if err != nil {
			return fmt.Errorf("list %s in ZooKeeper: %w", dir, err)
		}
		if err := session.checkProtected(joinPaths(dir, names)); err != nil {
			return err
		}
	}
	return nil
}

// OpenZnodes returns what the last periodic [Store.CheckProtection] has found, or nil, as it does after Close. It returns at once.
func (s *Store) OpenZnodes() *OpenZnodesError {
	select {
	case <-s.closing:
		return nil
	default:
		return s.openZnodes.Load()
	}
}

// updateProtection runs CheckProtection for OpenZnodes, whose result stays if ZooKeeper does not respond.
func (s *Store) updateProtection() error {
	err := s.CheckProtection()
	if open, found := errors.AsType[*OpenZnodesError](err); found || err == nil {
		s.openZnodes.Store(open)
	}
	return err
}

// protectionLoop keeps the result of OpenZnodes up to date.
func (s *Store) protectionLoop() {
	for last := time.Now(); s.opts.SetACL; {
		select {
		case <-s.closing:
			return
		case <-time.After(openZnodeInterval):
		}
		open := s.OpenZnodes()
		isRepaired := open != nil && s.currentSession.Load().checkProtected([]string{open.Example}) == nil
		if isRepaired || time.Since(last) >= protectionInterval {
			last = time.Now()
			_ = s.updateProtection() // a lost connection and an unreadable znode have their own incidents
		}
	}
}

// checkProtected returns an *OpenZnodesError for the first of these znodes that is open.
func (s *session) checkProtected(paths []string) error {
	return parallel(len(paths), func(i int) error {
		acl, _, err := s.getACL(paths[i])
		switch {
		case errors.Is(err, zk.ErrNoNode), errors.Is(err, zk.ErrNoAuth):
			return nil
		case isOpen(paths[i], acl):
			return &OpenZnodesError{Example: paths[i]}
		}
		return err
	})
}

// rooted returns a path with the chroot. Unlike a concatenation, it is also correct for rootPath.
func (s *session) rooted(path string) string {
	if path == rootPath && s.chroot != "" {
		return s.chroot
	}
	return s.chroot + path
}

func (s *session) getACL(path string) (acl []zk.ACL, stat *zk.Stat, err error) {
	err = s.read(s.rooted(path), func(conn *zk.Conn, rooted string) (err error) {
		acl, stat, err = conn.GetACL(rooted)
		return err
	})
	return acl, stat, err
}
