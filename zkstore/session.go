package zkstore

import (
	"context"
	"crypto/tls"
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
)

const (
	responseMaxBytes = 64 << 20
	requestMaxBytes  = 4 << 20
	dialTimeout      = 10 * time.Second
)

// errSessionEnded means that the ZooKeeper session has expired or was closed. Requests that were sent in it may have been
// carried out.
var errSessionEnded = errors.New("the ZooKeeper session has ended")

// session is one ZooKeeper session. When a session expires, the client library would begin a new one by itself, and send
// writes there that were meant for the old one. This type prevents that by refusing to reconnect.
type session struct {
	conn   *zk.Conn
	chroot string
	dead   atomic.Bool
	ended  chan struct{} // closed when the session has ended
	lease  sessionLease

	attempts atomic.Int32 // connection attempts since the last successful one

	endOnce sync.Once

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
	s := &session{chroot: chroot, ended: make(chan struct{}), watches: newWatches()}
	ready, refused := make(chan struct{}), make(chan error, 1)
	var failure atomic.Pointer[error] // error of the last connection attempt
	var once sync.Once
	conn, _, err := zk.Connect(servers, opts.SessionTimeout,
		zk.WithHostProvider(&hostProvider{}),
		zk.WithEventCallback(func(e zk.Event) {
			if e.Type != zk.EventSession {
				s.watches.fire(e.Type, strings.TrimPrefix(e.Path, s.chroot))
				return
			}
			s.noteState(e.State, opts)
			if e.State == zk.StateHasSession {
				once.Do(func() { close(ready) })
			}
		}),
		zk.WithDialer(func(network, address string, _ time.Duration) (net.Conn, error) {
			if s.dead.Load() {
				return nil, errSessionEnded
			}
			host, _, _ := net.SplitHostPort(address)
			c, err := dial(network, address, host, opts.TLS)
			if err != nil {
				failure.Store(&err)
				return nil, err
			}
			return &connection{Conn: c, host: host, mechanism: opts.SASL, lease: &s.lease, refused: refused, failed: func(err error) { failure.Store(&err) },
				patience: handshakeTimeout(s.attempts.Add(1) - 1)}, nil
		}),
		zk.WithLogger(clientLogger{opts.Logger}), zk.WithLogInfo(false),
		zk.WithMaxBufferSize(responseMaxBytes), zk.WithMaxConnBufferSize(requestMaxBytes))
	if err != nil {
		return nil, err
	}
	s.conn = conn
	select {
	case <-ready:
		return s, nil
	case err = <-refused:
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
		s.connected.Store(true)
		opts.events.connects.Add(1)
		if s.wasDisconnected.Load() {
			opts.Logger.Info("The connection to ZooKeeper is back")
			// The library sets its watches again in the background. If the connection is lost once more before it has
			// finished, the changes of the first gap fire no watch.
			s.watches.noteEverything()
		}
	case zk.StateDisconnected:
		if s.connected.Swap(false) && !s.dead.Load() {
			s.wasDisconnected.Store(true)
			opts.events.disconnects.Add(1)
			opts.Logger.Warn("The connection to ZooKeeper is lost; ACLs, users and quotas stay as they are until it is back")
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

// endWhenAbandoned ends the session when its lease has been over for another session timeout. Only a server can say that a
// session has expired, and it may never do so: a server that was restored from an older copy refuses a client that has seen
// newer transactions. It returns when the session has ended.
func (s *session) endWhenAbandoned() {
	for {
		left := time.Until(s.lease.heard.Load().Add(2 * time.Duration(s.lease.timeout.Load())))
		if left <= 0 {
			s.close()
			return
		}
		select {
		case <-s.ended:
			return
		case <-time.After(left):
		}
	}
}

// dial opens a connection, with TLS if there is a configuration for it.
func dial(network, address, host string, tlsConfig func() *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	c, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil || tlsConfig == nil {
		return c, err
	}
	config := tlsConfig().Clone()
	config.ServerName = host
	secured := tls.Client(c, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return secured, nil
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

// retryRead calls f, and retries it for as long as the connection is lost, until the session ends.
func (s *session) retryRead(f func() error) error {
	for {
		err := f()
		if !isConnectionLoss(err) {
			return err
		}
		select {
		case <-s.ended:
			return errSessionEnded
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// get returns a znode's data and watches it. For a znode that does not exist it returns nil data and a nil stat, and
// watches nothing.
func (s *session) get(path string) (data []byte, stat *zk.Stat, err error) {
	key := watchKey{path, dataWatch}
	if s.watches.arm(key) {
		err = s.retryRead(func() (err error) {
			data, stat, _, err = s.conn.GetW(s.chroot + path)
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
	return data, stat, err
}

// peek is like get, but sets no watch.
func (s *session) peek(path string) (data []byte, stat *zk.Stat, err error) {
	err = s.retryRead(func() (err error) {
		data, stat, err = s.conn.Get(s.chroot + path)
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

// sync makes the server catch up with the ensemble. Otherwise it may not yet have a change that the controller has
// announced.
func (s *session) sync(path string) error {
	return s.retryRead(func() error {
		_, err := s.conn.Sync(s.chroot + path)
		return err
	})
}

// getOrWatch is like get, but if the znode does not exist, it watches for its creation.
func (s *session) getOrWatch(path string) (data []byte, stat *zk.Stat, err error) {
	for {
		there := false
		err = s.retryRead(func() (err error) {
			there, _, _, err = s.conn.ExistsW(s.chroot + path)
			return err
		})
		if err != nil || !there {
			return nil, nil, err
		}
		err = s.retryRead(func() (err error) {
			data, stat, err = s.conn.Get(s.chroot + path)
			return err
		})
		if !errors.Is(err, zk.ErrNoNode) {
			return data, stat, err
		}
	}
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
	err = s.retryRead(func() (err error) {
		if needsWatch {
			names, stat, _, err = s.conn.ChildrenW(s.chroot + path)
		} else {
			names, stat, err = s.conn.Children(s.chroot + path)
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
	for {
		names, stat, err := s.childrenAndStat(path)
		if err != nil || stat != nil {
			return names, stat, err
		}
		if _, stat, err = s.getOrWatch(path); err != nil || stat == nil {
			return nil, nil, err
		}
	}
}

// list is like children, but sets no watch.
func (s *session) list(path string) (names []string, err error) {
	err = s.retryRead(func() (err error) {
		names, _, err = s.conn.Children(s.chroot + path)
		return err
	})
	if errors.Is(err, zk.ErrNoNode) {
		return nil, nil
	}
	return names, err
}

// multi executes the operations atomically. Their paths must not include the chroot. If the error is errUnknown, the
// operations may or may not have been executed.
func (s *session) multi(operations ...any) ([]zk.MultiResponse, error) {
	if s.dead.Load() {
		return nil, errSessionEnded
	}
	rooted := make([]any, len(operations))
	for i, o := range operations {
		switch o := o.(type) {
		case *zk.CreateRequest:
			rooted[i] = &zk.CreateRequest{Path: s.chroot + o.Path, Data: o.Data, Acl: o.Acl, Flags: o.Flags}
		case *zk.SetDataRequest:
			rooted[i] = &zk.SetDataRequest{Path: s.chroot + o.Path, Data: o.Data, Version: o.Version}
		case *zk.DeleteRequest:
			rooted[i] = &zk.DeleteRequest{Path: s.chroot + o.Path, Version: o.Version}
		case *zk.CheckVersionRequest:
			rooted[i] = &zk.CheckVersionRequest{Path: s.chroot + o.Path, Version: o.Version}
		}
	}
	responses, err := s.conn.Multi(rooted...)
	if isConnectionLoss(err) {
		return nil, errUnknown
	}
	return responses, err
}

// errUnknown says that a write may or may not have been carried out, because the connection was
// lost before the answer.
var errUnknown = errors.New("the connection to ZooKeeper was lost during a write")

// ensurePaths creates the given znodes and their parents, if they do not exist.
func (s *session) ensurePaths(aclFor func(path string) []zk.ACL, paths ...string) error {
	var all []string // parents first
	for _, path := range paths {
		path = s.chroot + path
		for i := 1; i <= len(path); i++ {
			if i == len(path) || path[i] == '/' {
				all = append(all, path[:i])
			}
		}
	}
	slices.Sort(all)
	all = slices.Compact(all)
	for {
		missing, err := s.missingPaths(all)
		if err != nil || len(missing) == 0 {
			return err
		}
		for chunk := range slices.Chunk(missing, maxOperations) {
			var creations []any
			for _, path := range chunk {
				creations = append(creations, &zk.CreateRequest{Path: path, Acl: aclFor(strings.TrimPrefix(path, s.chroot))})
			}
			if s.dead.Load() {
				return errSessionEnded
			}
			if _, err = s.conn.Multi(creations...); err != nil {
				break
			}
		}
		switch {
		case err == nil:
			return nil
		// Another client changed one of the znodes, or the connection was lost. Check again which are missing.
		case errors.Is(err, zk.ErrNodeExists), errors.Is(err, zk.ErrNoNode), isConnectionLoss(err):
		default:
			return fmt.Errorf("create %s in ZooKeeper: %w", missing[0], err)
		}
	}
}

// missingPaths returns the paths that do not exist, in the order given.
func (s *session) missingPaths(paths []string) (missing []string, err error) {
	exists := make([]bool, len(paths))
	err = parallel(len(paths), func(i int) error {
		err := s.retryRead(func() (err error) {
			exists[i], _, err = s.conn.Exists(paths[i])
			return err
		})
		if err != nil {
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
	l.logger.Debug(fmt.Sprintf(format, args...))
}
