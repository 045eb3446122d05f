package zkstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/go-zookeeper/zk"
)

// IsPermissionDenied reports whether the ACL of a znode has denied a request.
func IsPermissionDenied(err error) bool { return errors.Is(err, zk.ErrNoAuth) }

// Errors of [SurveyZnodes] and [ProtectZnodes].
var (
	ErrNoCluster      = errors.New("there is no cluster at this path in ZooKeeper")
	ErrOfflineBrokers = errors.New("the login of an offline broker cannot be checked")
)

// ZnodeSurvey describes the permissions that a cluster's znodes had before any change.
type ZnodeSurvey struct {
	Total   int
	Open    []string // the znodes that a client without a login can change, or whose secrets it can read; sorted
	Denied  []string // the znodes to which this client was denied access; sorted
	Changed int      // how many znodes got another ACL, or would get one in a dry run
	Owners  []string // the identities that get all permissions, such as sasl:kafka
}

// ProtectOptions say what [ProtectZnodes] does.
type ProtectOptions struct {
	Remove        bool // open the znodes to all clients
	DryRun        bool
	IgnoreOffline bool // offline brokers are known to have the same identity
}

// SurveyZnodes reads the permissions of all znodes of a cluster, with at most two requests for each. It writes nothing.
func SurveyZnodes(ctx context.Context, opts Options) (*ZnodeSurvey, error) {
	return walkCluster(ctx, opts, func(*znodeWalk) error { return nil })
}

// ProtectZnodes gives all znodes of a cluster the ACLs that they would have if this client had created them with SetACL. It changes
// nothing unless the brokers share an identity with this client. So they work with both the old and the new ACL of each znode, and
// the function may be interrupted and called again.
func ProtectZnodes(ctx context.Context, opts Options, o ProtectOptions) (*ZnodeSurvey, error) {
	return walkCluster(ctx, opts, func(w *znodeWalk) error {
		w.isDryRun = o.DryRun
		if o.Remove {
			w.aclFor = func(string) []zk.ACL { return zk.WorldACL(zk.PermAll) }
			return nil
		}
		owners, err := w.session.ownIdentities()
		if err != nil {
			return err
		}
		w.Owners = ownerNames(owners)
		w.aclFor = func(path string) []zk.ACL { return protectedACL(path, owners...) }
		return w.session.checkNoLockout(owners, o.IgnoreOffline)
	})
}

// znodeWalk visits the znodes of a cluster.
type znodeWalk struct {
	session  *session
	aclFor   func(path string) []zk.ACL // nil if the walk only reads
	isDryRun bool

	mu sync.Mutex
	ZnodeSurvey
}

// walkCluster calls prepare, and then visits each znode before it lists the children. So no stranger can add a child that the walk
// misses. Only the root comes last: while it is open, Store.CheckProtection shows that a walk was interrupted.
func walkCluster(ctx context.Context, opts Options, prepare func(*znodeWalk) error) (*ZnodeSurvey, error) {
	opts.setDefaults()
	connecting, cancel := context.WithTimeout(ctx, opts.ConnectTimeout)
	defer cancel()
	session, err := connect(connecting, &opts)
	if err != nil {
		return nil, err
	}
	defer session.close()
	stop := context.AfterFunc(ctx, session.close) // the library's requests take no context
	defer stop()
	if err := session.barrier(); err != nil {
		return nil, err
	}
	if _, stat, err := session.peek(clusterIDPath); err != nil {
		return nil, err
	} else if stat == nil {
		return nil, ErrNoCluster
	}
	w := &znodeWalk{session: session}
	if err := prepare(w); err != nil {
		return nil, err
	}
	for _, level := range [][]string{topPaths, {rootPath}} {
		for len(level) > 0 {
			if level, err = w.visitAll(level); err != nil {
				return nil, err
			}
		}
	}
	slices.Sort(w.Open)
	slices.Sort(w.Denied)
	return &w.ZnodeSurvey, nil
}

// visitAll visits znodes concurrently, and returns their children.
func (w *znodeWalk) visitAll(paths []string) (children []string, err error) {
	err = parallel(len(paths), func(i int) error {
		names, err := w.visit(paths[i])
		w.mu.Lock()
		defer w.mu.Unlock()
		children = append(children, joinPaths(paths[i], names)...)
		if IsPermissionDenied(err) {
			w.Denied = append(w.Denied, paths[i])
		} else if err != nil && !errors.Is(err, zk.ErrNoNode) {
			return fmt.Errorf("znode %q: %w", paths[i], err)
		}
		return nil
	})
	return children, err
}

// visit counts a znode, sets its ACL, and returns the names of the children to visit.
func (w *znodeWalk) visit(path string) ([]string, error) {
	acl, stat, err := w.session.getACL(path)
	if err != nil {
		return nil, err
	}
	// The registration of a broker keeps its ACL, from which checkNoLockout learns the broker's identity.
	needsChange := w.aclFor != nil && parent(path) != brokersPath && !isSameACL(acl, w.aclFor(path))
	w.mu.Lock()
	w.Total++
	if isOpen(path, acl) {
		w.Open = append(w.Open, path)
	}
	if needsChange {
		w.Changed++
	}
	w.mu.Unlock()
	if needsChange && !w.isDryRun {
		// The request is idempotent, so it may be retried like a read.
		err = w.session.read(w.session.rooted(path), func(conn *zk.Conn, rooted string) (err error) {
			stat, err = conn.SetACL(rooted, w.aclFor(path), -1)
			return err
		})
	}
	if err != nil || stat.NumChildren == 0 || path == rootPath {
		return nil, err
	}
	return w.session.list(path)
}

func commonEntries(a, b []zk.ACL) []zk.ACL {
	return slices.DeleteFunc(slices.Clone(a), func(entry zk.ACL) bool { return !slices.Contains(b, entry) })
}

func isSameACL(a, b []zk.ACL) bool {
	return len(commonEntries(a, b)) == len(a) && len(commonEntries(b, a)) == len(b)
}

func ownerNames(acl []zk.ACL) (names []string) {
	for _, entry := range acl {
		if entry.Perms == zk.PermAll {
			names = append(names, entry.Scheme+":"+entry.ID)
		}
	}
	slices.Sort(names)
	return names
}

// ownIdentities returns an ACL entry with all permissions for each identity of the session. Only the server knows them, because it
// may shorten a principal. It writes them into the ACL of a temporary znode.
func (s *session) ownIdentities() ([]zk.ACL, error) {
	path := fmt.Sprintf("%s/login-%x", parent(clusterIDPath), uint64(s.conn.SessionID()))
	_, err := s.multi(&zk.CreateRequest{Path: path, Acl: zk.AuthACL(zk.PermAll), Flags: zk.FlagEphemeral})
	if errors.Is(err, zk.ErrInvalidACL) {
		return nil, errors.New("ZooKeeper knows no identity of this client: it needs the brokers' JAAS file in KAFKA_OPTS, or their certificate")
	}
	if err != nil {
		return nil, fmt.Errorf("create a znode in %s: %w", parent(path), err)
	}
	acl, stat, err := s.getACL(path)
	if err != nil {
		return nil, err
	}
	if stat.EphemeralOwner != s.conn.SessionID() { // the parent may be open
		return nil, fmt.Errorf("another client has replaced the znode %s", path)
	}
	_, err = s.multi(deletionOf(path)...)
	return acl, err
}

// checkNoLockout returns an error unless all brokers have one identity in common that is among owners.
func (s *session) checkNoLockout(owners []zk.ACL, ignoreOffline bool) error {
	registered, err := s.list(brokersPath)
	if err != nil {
		return err
	}
	slices.Sort(registered)
	for _, id := range registered {
		path := brokersPath + "/" + id
		acl, _, err := s.getACL(path)
		if err != nil {
			return fmt.Errorf("znode %q: %w", path, err)
		}
		if isOpen(path, acl) {
			return fmt.Errorf("broker %s could be locked out: first restart it with a login to ZooKeeper and zookeeper.set.acl=true", id)
		}
		shared := commonEntries(owners, acl)
		if len(shared) == 0 {
			return fmt.Errorf("broker %s would be locked out: ZooKeeper knows it as %q, and not as %q. All brokers and this command need one identity",
				id, ownerNames(acl), ownerNames(owners))
		}
		owners = shared
	}
	if ignoreOffline {
		return nil
	}
	if len(registered) == 0 {
		return fmt.Errorf("no broker runs, and %w", ErrOfflineBrokers)
	}
	return s.checkReplicasAreOn(registered)
}

// checkReplicasAreOn returns ErrOfflineBrokers if another broker than these holds a replica.
func (s *session) checkReplicasAreOn(brokers []string) error {
	topics, err := s.list(topicsPath)
	if err != nil {
		return err
	}
	return parallel(len(topics), func(i int) error {
		path := topicsPath + "/" + topics[i]
		data, _, err := s.peek(path)
		var node topicNode
		if err != nil || decode(path, data, &node) != nil { // a damaged znode needs protection too
			return err
		}
		for _, replicas := range node.Partitions {
			for _, id := range replicas {
				if !slices.Contains(brokers, strconv.Itoa(int(id))) {
					return fmt.Errorf("broker %d holds replicas, and %w", id, ErrOfflineBrokers)
				}
			}
		}
		return nil
	})
}
