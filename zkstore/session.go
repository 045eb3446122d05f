package zkstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

const (
	// responseMaxBytes is more than the longest list of znodes that MaxDefaultBudget allows. A larger budget raises it.
	responseMaxBytes = 128 << 20
	// requestMaxBytes is the limit for servers that are known to take more than serverMaxBytes.
	requestMaxBytes = 4 << 20
)

// errSessionEnded means that the ZooKeeper session has expired or was closed. Requests that were sent in it may have been
// executed.
var errSessionEnded = errors.New("the ZooKeeper session has ended")

// session is one ZooKeeper session. When a session expires, the client library would begin a new one by itself, and send
// writes there that were meant for the old one. This type prevents that by not reconnecting.
type session struct {
	conn   *zk.Conn // only session.send makes requests on it
	logger *slog.Logger
	chroot string
	dead   atomic.Bool
	ended  chan struct{} // closed when the session has ended
	lease  sessionLease

	attempts atomic.Int32 // connection attempts since the last successful one
	connects atomic.Int64 // successful ones
	// hasLargeZnodes is true after the read of a znode above serverMaxBytes. It shows that the servers have a higher limit, and a
	// revocation in that znode needs it.
	hasLargeZnodes atomic.Bool

	// moveFence is added to each write. It fails once the cluster has begun to leave ZooKeeper, and is nil unless the broker is
	// prepared for that.
	moveFence atomic.Pointer[zk.CheckVersionRequest]

	hasRegistration atomic.Bool // a broker has registered in this session

	endOnce   sync.Once
	isGivenUp atomic.Bool // the store has ended the session on purpose, so it has not expired

	connected       atomic.Bool // a server serves the session
	wasDisconnected atomic.Bool // the session has lost a connection
	watches         *watches
}

// splitConnect splits zookeeper.connect into the servers and the chroot, the path under which all znodes are stored.
func splitConnect(connect string) (servers []string, chroot string) {
	if i := strings.IndexByte(connect, '/'); i >= 0 {
		connect, chroot = connect[:i], strings.TrimSuffix(connect[i:], "/")
	}
	for _, s := range strings.Split(connect, ",") {
		if s = strings.TrimSpace(s); s != "" {
			if _, _, err := net.SplitHostPort(s); err != nil {
				s = net.JoinHostPort(strings.Trim(s, "[]"), "2181")
			}
			servers = append(servers, s)
		}
	}
	return servers, chroot
}

// connect starts a session. It returns when the session is established, or when ctx ends.
func connect(ctx context.Context, opts *Options) (*session, error) {
	servers, chroot := splitConnect(opts.Connect)
	if len(servers) == 0 {
		return nil, fmt.Errorf("zookeeper.connect %q names no server", opts.Connect)
	}
	s := &session{logger: opts.Logger, chroot: chroot, ended: make(chan struct{}), watches: newWatches()}
	ready, authFailed := make(chan struct{}), make(chan error, 1)
	failure := &opts.events.lastFailure
	picker := &serverPicker{opts: opts}
	var once sync.Once
	conn, _, err := zk.Connect(servers, opts.SessionTimeout,
		zk.WithHostProvider(picker),
		zk.WithEventCallback(func(e zk.Event) {
			if e.Type != zk.EventSession {
				s.watches.fire(e.Type, strings.TrimPrefix(e.Path, s.chroot))
				return
			}
			// A server that hangs is noticed only when the client library gives up its connection.
			if e.State == zk.StateDisconnected && !s.dead.Load() {
				picker.avoidServer()
			}
			s.noteState(e.State, opts)
			if e.State == zk.StateHasSession {
				once.Do(func() { close(ready) })
			}
		}),
		zk.WithDialer(func(string, string, time.Duration) (net.Conn, error) {
			if s.dead.Load() {
				return nil, errSessionEnded
			}
			// A server that hangs never finishes the TLS handshake. It gets only its share of the session timeout, so that time
			// is left for the other names. The limit grows, because all servers may just be slow.
			timeout := handshakeTimeout(s.attempts.Load())
			c, err := picker.dial(min(dialTimeout, max(timeout, opts.SessionTimeout/time.Duration(len(servers)))))
			if err == nil || errors.Is(err, context.DeadlineExceeded) {
				s.attempts.Add(1)
			}
			if err != nil {
				picker.noteFailure(err)
				return nil, err
			}
			return &connection{Conn: c, host: picker.host(), mechanism: opts.SASL, lease: &s.lease, authFailed: authFailed, failed: picker.noteFailure,
				timeout: timeout}, nil
		}),
		zk.WithLogger(clientLogger{opts.Logger}), zk.WithLogInfo(false),
		zk.WithMaxBufferSize(int(max(responseMaxBytes, opts.Controller.Budget/2))), zk.WithMaxConnBufferSize(int32Bytes+requestMaxBytes))
	if err != nil {
		return nil, err
	}
	s.conn = conn
	select {
	case <-ready:
		go s.lease.renew(s.ended, func() error { return s.reachLeader(clusterIDPath) })
		return s, nil
	case err = <-authFailed:
		opts.events.authFailures.Add(1)
	case <-ctx.Done():
		err = ctx.Err()
		if last := failure.Load(); last != nil {
			err = fmt.Errorf("%w: %w", err, *last)
		}
	}
	s.close()
	return nil, fmt.Errorf("no session with ZooKeeper at %s: %w", strings.Join(servers, ", "), err)
}

// noteState records a change of the connection's state. The client library calls it, so it must not block.
func (s *session) noteState(state zk.State, opts *Options) {
	switch state {
	case zk.StateHasSession:
		s.attempts.Store(0)
		s.connects.Add(1)
		s.connected.Store(true)
		opts.events.connects.Add(1)
		opts.events.lastFailure.Store(nil)
		if s.wasDisconnected.Load() {
			opts.Logger.Info("the connection to ZooKeeper is back")
			// The library sets its watches again in the background. If the connection is lost once more before it has
			// finished, the changes of the first gap fire no watch.
			s.watches.noteEverything()
		}
	case zk.StateDisconnected:
		if s.connected.Swap(false) && !s.dead.Load() {
			s.wasDisconnected.Store(true)
			opts.events.disconnects.Add(1)
			opts.Logger.Warn("the connection to ZooKeeper is lost; ACLs, users and quotas stay as they are until it is back")
		}
	case zk.StateAuthFailed:
		opts.events.authFailures.Add(1)
		s.end()
	case zk.StateExpired:
		s.end()
	}
}

// isConnected reports whether changes in ZooKeeper reach this session.
func (s *session) isConnected() bool {
	return s.connected.Load() && !s.dead.Load() && s.lease.isCertainlyAlive()
}

// endWhenAbandoned ends a session that no server will continue. It returns when the session has ended.
//
// Only a server can say that a session has expired, and it may never do so: a server that was restored from an older copy rejects
// a client that has seen newer transactions. So the session ends when its lease has been over for another session timeout.
//
// But no session expires while ZooKeeper is down or has no quorum. If the brokers gave up their sessions then, they would all
// register anew after the outage, and all partitions and coordinators would change their leaders. So for a session with a
// registration, that second timeout begins only when ZooKeeper has granted another session.
func (s *session) endWhenAbandoned(opts Options) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		<-s.ended
		cancel()
	}()
	for ctx.Err() == nil {
		heard, timeout := s.lease.heard.Load(), time.Duration(s.lease.timeout.Load())
		if left := time.Until(heard.Add(timeout)); left > 0 {
			_ = pace.Sleep(ctx, left)
			continue
		}
		if s.hasRegistration.Load() && !grantsSession(ctx, opts) {
			continue
		}
		if pace.Sleep(ctx, timeout) == nil && s.lease.heard.Load() == heard {
			s.close()
		}
	}
}

// grantsSession reports whether ZooKeeper grants a new session within the session timeout. It closes that session at once.
func grantsSession(ctx context.Context, opts Options) bool {
	ctx, cancel := context.WithTimeout(ctx, opts.SessionTimeout)
	defer cancel()
	// The session is not one of the store, so the metrics and the log leave it out. It makes no request, and needs no login.
	opts.events, opts.Logger, opts.SASL = new(sessionEvents), slog.New(slog.DiscardHandler), nil
	probe, err := connect(ctx, &opts)
	if err == nil {
		probe.close()
	}
	return err == nil
}

func (s *session) end() {
	s.dead.Store(true)
	s.endOnce.Do(func() { close(s.ended) })
}

// close ends the session at the server, so that its ephemeral znodes are deleted immediately.
func (s *session) close() {
	s.dead.Store(true)
	s.conn.Close()
	s.end()
}

// noteChange makes Store.watchLoop read a znode again, as if its watch had fired.
func (s *session) noteChange(path string) { s.watches.cluster.add(path) }

// isConnectionLoss reports whether a request failed because its connection or session ended. The client library passes the
// errors of a socket on as they are.
func isConnectionLoss(err error) bool {
	var socket net.Error
	return errors.Is(err, zk.ErrConnectionClosed) || errors.Is(err, zk.ErrNoServer) || errors.Is(err, zk.ErrClosing) ||
		errors.Is(err, zk.ErrSessionExpired) || errors.Is(err, zk.ErrSessionMoved) || errors.Is(err, io.EOF) ||
		errors.As(err, &socket)
}

// get returns a znode's data and watches it. For a znode that does not exist it returns nil data and a nil stat, and
// watches nothing.
func (s *session) get(path string) (data []byte, stat *zk.Stat, err error) {
	key := watchKey{path, dataWatch}
	if s.watches.arm(key) {
		err = s.read(s.chroot+path, func(conn *zk.Conn, rooted string) (err error) {
			data, stat, _, err = conn.GetW(rooted)
			return err
		})
		if errors.Is(err, zk.ErrNoNode) {
			err = nil
		}
	} else {
		data, stat, err = s.peek(path)
	}
	if stat == nil {
		s.watches.disarm(key)
	}
	if len(data) > serverMaxBytes {
		s.hasLargeZnodes.Store(true)
	}
	return data, stat, err
}

// peek is like get, but sets no watch.
func (s *session) peek(path string) (data []byte, stat *zk.Stat, err error) {
	err = s.read(s.chroot+path, func(conn *zk.Conn, rooted string) (err error) {
		data, stat, err = conn.Get(rooted)
		return err
	})
	if errors.Is(err, zk.ErrNoNode) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	return data, stat, nil
}

// peekOnce returns a znode's data. Unlike peek it does not retry, and returns zk.ErrNoNode for a missing znode.
func (s *session) peekOnce(path string) (data []byte, err error) {
	err = s.readOnce(s.chroot+path, func(conn *zk.Conn, rooted string) (err error) {
		data, _, err = conn.Get(rooted)
		return err
	})
	return data, err
}

// getOrWatch is like get, but if the znode does not exist, it watches for its creation.
func (s *session) getOrWatch(path string) (data []byte, stat *zk.Stat, err error) {
	for range maxAttempts {
		there := false
		err = s.read(s.chroot+path, func(conn *zk.Conn, rooted string) (err error) {
			there, _, _, err = conn.ExistsW(rooted)
			return err
		})
		if err != nil || !there {
			return nil, nil, err
		}
		err = s.read(s.chroot+path, func(conn *zk.Conn, rooted string) (err error) {
			data, stat, err = conn.Get(rooted)
			return err
		})
		if !errors.Is(err, zk.ErrNoNode) {
			return data, stat, err
		}
	}
	return nil, nil, errTooManyAttempts(path)
}

// children returns the names below a znode, none if it does not exist, and watches them.
func (s *session) children(path string) ([]string, error) {
	names, _, err := s.childrenAndStat(path)
	return names, err
}

// childrenAndStat is like children, and also returns the stat of the znode, which is nil if it does not exist.
func (s *session) childrenAndStat(path string) (names []string, stat *zk.Stat, err error) {
	key := watchKey{path, childWatch}
	needsWatch := s.watches.arm(key)
	err = s.read(s.chroot+path, func(conn *zk.Conn, rooted string) (err error) {
		if needsWatch {
			names, stat, _, err = conn.ChildrenW(rooted)
		} else {
			names, stat, err = conn.Children(rooted)
		}
		return err
	})
	if err == nil {
		return names, stat, nil
	}
	s.watches.disarm(key)
	if errors.Is(err, zk.ErrNoNode) {
		return nil, nil, nil
	}
	return nil, nil, err
}

// childrenOrWatch is like childrenAndStat, but if the znode does not exist, it watches for its creation.
func (s *session) childrenOrWatch(path string) ([]string, *zk.Stat, error) {
	for range maxAttempts {
		names, stat, err := s.childrenAndStat(path)
		if err != nil || stat != nil {
			return names, stat, err
		}
		if _, stat, err = s.getOrWatch(path); err != nil || stat == nil {
			return nil, nil, err
		}
	}
	return nil, nil, errTooManyAttempts(path)
}

// list is like children, but sets no watch.
func (s *session) list(path string) (names []string, err error) {
	err = s.read(s.chroot+path, func(conn *zk.Conn, rooted string) (err error) {
		names, _, err = conn.Children(rooted)
		return err
	})
	if errors.Is(err, zk.ErrNoNode) {
		return nil, nil
	}
	return names, err
}

// ensurePaths creates the given znodes and their parents, if they do not exist.
func (s *session) ensurePaths(aclFor func(path string) []zk.ACL, paths ...string) error {
	var all []string // parents first
	wanted := map[string]bool{}
	for _, path := range paths {
		path = s.chroot + path
		wanted[path] = true
		for i := 1; i <= len(path); i++ {
			if i == len(path) || path[i] == '/' {
				all = append(all, path[:i])
			}
		}
	}
	slices.Sort(all)
	all = slices.Compact(all)
	for range maxAttempts {
		missing, err := s.missingPaths(all, wanted)
		if err != nil || len(missing) == 0 {
			return err
		}
		var steps []step
		for _, path := range missing {
			steps = append(steps, step{&zk.CreateRequest{Path: path, Acl: aclFor(strings.TrimPrefix(path, s.chroot))}})
		}
		for len(steps) > 0 && err == nil {
			count := batchLength(steps, "")
			_, err = s.multiBelow("", slices.Concat(steps[:count]...))
			steps = steps[count:]
		}
		switch {
		case err == nil:
			return nil
		// Another client changed one of the znodes, or the connection was lost. Check again which are missing.
		case errors.Is(err, zk.ErrNodeExists), errors.Is(err, zk.ErrNoNode), errors.Is(err, errUnknown):
		default:
			return fmt.Errorf("create %s in ZooKeeper: %w", missing[0], err)
		}
	}
	return errTooManyAttempts(paths[0])
}

// missingPaths returns the paths that do not exist, in the order given. The paths that are not wanted are ancestors of the others.
func (s *session) missingPaths(paths []string, wanted map[string]bool) (missing []string, err error) {
	exists := make([]bool, len(paths))
	err = parallel(len(paths), func(i int) error {
		err := s.read(paths[i], func(conn *zk.Conn, rooted string) (err error) {
			exists[i], _, err = conn.Exists(rooted)
			return err
		})
		// An ancestor may be private, as in an ensemble that several teams share. Since 3.8.4, ZooKeeper then denies even this request,
		// but only if the znode exists. Its ACL does not apply to its children, so the broker needs to know no more.
		if errors.Is(err, zk.ErrNoAuth) && !wanted[paths[i]] {
			exists[i] = true
		} else if err != nil {
			return fmt.Errorf("look for %s in ZooKeeper: %w", paths[i], err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for i, path := range paths {
		if !exists[i] {
			missing = append(missing, path)
		}
	}
	return missing, nil
}

// clientLogger forwards the client library's log messages to slog, at debug level.
type clientLogger struct{ logger *slog.Logger }

func (l clientLogger) Printf(format string, args ...any) {
	l.logger.Debug("message from the ZooKeeper client", "text", fmt.Sprintf(format, args...))
}
