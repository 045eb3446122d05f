package zkstore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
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

	mu      sync.Mutex
	changed map[string]struct{} // paths whose watch has fired
	wake    chan struct{}       // holds one token while the map above is not empty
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
	s := &session{chroot: chroot, ended: make(chan struct{}), changed: map[string]struct{}{}, wake: make(chan struct{}, 1)}
	ready, refused := make(chan struct{}), make(chan error, 1)
	var failure atomic.Pointer[error] // error of the last connection attempt
	var once sync.Once
	conn, _, err := zk.Connect(servers, opts.SessionTimeout,
		zk.WithHostProvider(&hostProvider{}),
		zk.WithEventCallback(func(e zk.Event) {
			switch {
			case e.Type != zk.EventSession:
				s.noteChange(e.Path)
			case e.State == zk.StateHasSession:
				s.attempts.Store(0)
				once.Do(func() { close(ready) })
			case e.State == zk.StateExpired, e.State == zk.StateAuthFailed:
				s.end()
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
	case <-ctx.Done():
		err = ctx.Err()
		if last := failure.Load(); last != nil {
			err = fmt.Errorf("%w: %w", err, *last)
		}
	}
	s.close()
	return nil, fmt.Errorf("no session with ZooKeeper at %s: %w", strings.Join(servers, ", "), err)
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
	s.conn.Close()
	s.end()
}

// noteChange records that a path has changed and must be reread. The client library calls it when a watch fires, in the
// order of the server's messages, so it must not block.
func (s *session) noteChange(path string) {
	s.mu.Lock()
	s.changed[strings.TrimPrefix(path, s.chroot)] = struct{}{}
	s.mu.Unlock()
	s.wakeUp()
}

// takeChanges returns the paths whose watch has fired since the last call.
func (s *session) takeChanges() map[string]struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.changed
	s.changed = map[string]struct{}{}
	return changed
}

// requeueChanges requeues paths whose changes could not be handled, and triggers a retry after the given pause.
func (s *session) requeueChanges(paths map[string]struct{}, pause time.Duration) {
	s.mu.Lock()
	maps.Copy(s.changed, paths)
	s.mu.Unlock()
	time.AfterFunc(pause, s.wakeUp)
}

func (s *session) wakeUp() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// retryRead calls f, and retries it for as long as the connection is lost, until the session ends.
func (s *session) retryRead(f func() error) error {
	for {
		err := f()
		if !errors.Is(err, zk.ErrConnectionClosed) && !errors.Is(err, zk.ErrNoServer) {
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
	err = s.retryRead(func() error {
		var err error
		data, stat, _, err = s.conn.GetW(s.chroot + path)
		return err
	})
	if errors.Is(err, zk.ErrNoNode) {
		return nil, nil, nil
	}
	return data, stat, err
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
func (s *session) children(path string) (names []string, err error) {
	err = s.retryRead(func() error {
		var err error
		names, _, _, err = s.conn.ChildrenW(s.chroot + path)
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
	for _, o := range operations {
		switch o := o.(type) {
		case *zk.CreateRequest:
			o.Path = s.chroot + o.Path
		case *zk.SetDataRequest:
			o.Path = s.chroot + o.Path
		case *zk.DeleteRequest:
			o.Path = s.chroot + o.Path
		case *zk.CheckVersionRequest:
			o.Path = s.chroot + o.Path
		}
	}
	responses, err := s.conn.Multi(operations...)
	if errors.Is(err, zk.ErrConnectionClosed) || errors.Is(err, zk.ErrNoServer) || errors.Is(err, zk.ErrSessionExpired) {
		return responses, errUnknown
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
		var creations []any
		for _, path := range missing {
			creations = append(creations, &zk.CreateRequest{Path: path, Acl: aclFor(strings.TrimPrefix(path, s.chroot))})
		}
		if s.dead.Load() {
			return errSessionEnded
		}
		_, err = s.conn.Multi(creations...)
		switch {
		case err == nil:
			return nil
		// Another client created one of the znodes, or the connection was lost. Check again which are missing.
		case errors.Is(err, zk.ErrNodeExists), errors.Is(err, zk.ErrConnectionClosed), errors.Is(err, zk.ErrNoServer):
		default:
			return fmt.Errorf("create %s in ZooKeeper: %w", missing[0], err)
		}
	}
}

// missingPaths returns the paths that do not exist, in the order given.
func (s *session) missingPaths(paths []string) (missing []string, err error) {
	is := make([]bool, len(paths))
	errs := make([]error, len(paths))
	var wg sync.WaitGroup
	for i, path := range paths {
		wg.Go(func() {
			errs[i] = s.retryRead(func() error {
				there, _, err := s.conn.Exists(path)
				is[i] = !there
				return err
			})
		})
	}
	wg.Wait()
	for i, path := range paths {
		if errs[i] != nil {
			return nil, fmt.Errorf("look for %s in ZooKeeper: %w", path, errs[i])
		}
		if is[i] {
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
