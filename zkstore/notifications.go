package zkstore

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/acl"
)

// notificationAge is how long change notifications are kept.
const notificationAge = 15 * time.Minute

// notification returns the operation that notifies all brokers of a change of the znode with the given path. It belongs in one
// step with that change.
func (s *Store) notification(path string) *zk.CreateRequest {
	resource, isACL := aclResourceOf(path)
	var create *zk.CreateRequest
	switch dir, name := splitPath(path); {
	case isACL && resource.patternType == acl.Prefixed:
		node := aclChangeNode{Version: 1, ResourceType: resource.resourceType.String(), Name: name, PatternType: "PREFIXED"}
		create = s.creation(prefixedChangesPath+"/acl_changes_", encode(&node))
	case isACL:
		create = s.creation(aclChangesPath+"/acl_changes_", []byte(resource.resourceType.String()+":"+name))
	case dir == tokensPath:
		create = s.creation(tokenChangesPath+"/token_change_", []byte(name))
	default:
		node := changeNode{Version: 2, EntityPath: strings.TrimPrefix(path, configPath+"/")}
		create = s.creation(configChangesPath+"/config_change_", encode(&node))
	}
	create.Flags = zk.FlagSequence
	return create
}

// notifiedPath returns the path of the znode that a notification below dir refers to.
func notifiedPath(dir string, data []byte) (string, error) {
	var path string
	switch dir {
	case configChangesPath:
		var node changeNode
		if err := decode(dir, data, &node); err != nil {
			return "", err
		}
		if node.EntityPath == "" {
			node.EntityPath = node.EntityType + "/" + node.EntityName
		}
		path = configPath + "/" + node.EntityPath
	case tokenChangesPath:
		path = tokensPath + "/" + string(data)
	case prefixedChangesPath:
		var node aclChangeNode
		if err := decode(dir, data, &node); err != nil {
			return "", err
		}
		path = aclResource{resourceType: acl.ParseResourceType(node.ResourceType), patternType: acl.Prefixed, name: node.Name}.path()
	default:
		kind, name, _ := strings.Cut(string(data), ":")
		path = aclResource{resourceType: acl.ParseResourceType(kind), patternType: acl.Literal, name: name}.path()
	}
	_, isConfig := configResourceOf(path)
	isKnown := isConfig || isSecurityZnode(path)
	if !isKnown || checkZnodePath(path) != nil {
		return "", fmt.Errorf("it names the unknown znode %q", path)
	}
	return path, nil
}

// checkZnodePath applies checkZnodeName to each part of an absolute path.
func checkZnodePath(path string) error {
	for name := range strings.SplitSeq(path[1:], "/") {
		if err := checkZnodeName(name); err != nil {
			return err
		}
	}
	return nil
}

// notificationCursor is a position among the notifications below one znode.
type notificationCursor struct {
	created int64 // the Czxid of that znode; the numbers begin again if it is created anew
	next    int   // sequence number of the first notification that has not been read
}

// cursorAtEnd returns the position after the last notification below the znode with the given stat, which may be nil. A
// sequence number counts the children created before, and Cversion counts their creations and deletions.
func cursorAtEnd(stat *zk.Stat) notificationCursor {
	if stat == nil {
		return notificationCursor{}
	}
	return notificationCursor{stat.Czxid, (int(stat.Cversion) + int(stat.NumChildren)) / 2}
}

// readNotifications returns the paths that the new notifications below dir refer to. If one is missing or cannot be
// understood, it has everything read again. The caller must hold f.mu.
func (f *securityFollower) readNotifications(dir string) ([]string, error) {
	names, stat, err := f.session.childrenOrWatch(dir)
	if err != nil {
		return nil, err
	}
	cursor, end := f.cursors[dir], cursorAtEnd(stat)
	names = slices.DeleteFunc(names, func(name string) bool { return sequenceOf(name) < cursor.next })
	paths := make([]string, len(names))
	err = parallel(len(names), func(i int) error {
		data, stat, err := f.session.peek(dir + "/" + names[i])
		if errors.Is(err, errSessionEnded) {
			return err
		}
		if stat != nil {
			paths[i], err = notifiedPath(dir, data)
		}
		if err != nil {
			f.store.logger.Error("cannot process a change notification from ZooKeeper", "znode", dir+"/"+names[i], "err", err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	f.cursors[dir] = end
	paths = slices.DeleteFunc(paths, func(path string) bool { return path == "" })
	if end.created != cursor.created || len(paths) != end.next-cursor.next {
		f.store.logger.Warn("change notifications in ZooKeeper were missed, so all ACLs, users, quotas, tokens and settings are read again", "znode", dir)
		f.session.watches.noteEverything()
	}
	return paths, nil
}

func sequenceOf(name string) int {
	n, err := strconv.Atoi(name[strings.LastIndexByte(name, '_')+1:])
	if err != nil {
		return -1
	}
	return n
}

// purgeNotifications removes the notifications that were created before the given time.
func (s *Store) purgeNotifications(session *session, before time.Time) {
	for _, dir := range notificationDirs {
		err := purgeDir(session, dir, before)
		isExpected := err == nil || isConflict(err) || errors.Is(err, errFrozen) || session.dead.Load() // all brokers purge, so they may collide
		if !isExpected {
			s.logger.Warn("old change notifications cannot be removed from ZooKeeper", "znode", dir, "err", err)
		}
	}
}

func purgeDir(session *session, dir string, before time.Time) error {
	names, err := session.list(dir)
	if err != nil {
		return err
	}
	slices.Sort(names) // from the oldest to the newest
	old := sort.Search(len(names), func(i int) bool {
		_, stat, err := session.peek(dir + "/" + names[i])
		return err != nil || (stat != nil && !time.UnixMilli(stat.Ctime).Before(before))
	})
	for batch := range slices.Chunk(joinPaths(dir, names[:old]), maxOperations) {
		var steps []step
		for _, path := range batch {
			steps = append(steps, deletionOf(path))
		}
		if _, err := session.commit(nil, steps); err != nil {
			return err
		}
	}
	return nil
}
