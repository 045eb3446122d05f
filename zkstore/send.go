package zkstore

import (
	"errors"
	"fmt"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/protocol"
)

// send is the one place from which requests go to ZooKeeper. It calls request, unless the server would close the connection at
// a request of that size. Revocations arrive on the same connection.
func (s *session) send(size int, request func(*zk.Conn) error) error {
	limit := serverMaxBytes
	if s.hasLargeZnodes.Load() {
		limit = requestMaxBytes
	}
	if size > limit {
		return protocol.Errorf(protocol.ErrPolicyViolation, "A request to ZooKeeper would have %d bytes, and the limit is %d (jute.maxbuffer).", size, limit)
	}
	if s.dead.Load() {
		return errSessionEnded
	}
	return request(s.conn)
}

// The sizes of the parts of a request, in ZooKeeper's encoding.
const (
	requestHeaderBytes   = 8
	operationHeaderBytes = 9 // before each operation of a transaction, and after the last one
	int32Bytes           = 4 // also the length before a string or a list
)

// readRequest reads the znode with the given path, which includes the chroot.
type readRequest func(conn *zk.Conn, rooted string) error

// readOnce sends a read of a path that includes the chroot.
func (s *session) readOnce(rooted string, request readRequest) error {
	const watchFlagBytes = 1
	return s.send(requestHeaderBytes+int32Bytes+len(rooted)+watchFlagBytes, func(conn *zk.Conn) error { return request(conn, rooted) })
}

// maxLostConnections is how many new connections may fail before one request gets its response.
const maxLostConnections = 20

// read is like readOnce, but retries while the connection is lost, until the session ends. If one connection after the other
// fails, read ends the session. Each new connection renews the session, so the broker would otherwise stay registered and
// never read a revocation.
func (s *session) read(rooted string, request readRequest) error {
	return s.retry(rooted, func() error { return s.readOnce(rooted, request) })
}

// retry repeats a request that changes nothing, as session.read describes.
func (s *session) retry(rooted string, attempt func() error) error {
	for first := s.connects.Load(); s.connects.Load()-first <= maxLostConnections; {
		err := attempt()
		if !isConnectionLoss(err) && !errors.Is(err, errUnknown) {
			return err
		}
		select {
		case <-s.ended:
			return errSessionEnded
		case <-time.After(100 * time.Millisecond):
		}
	}
	s.logger.Error("the connection to ZooKeeper fails at each read of a znode, so the broker ends its session", "znode", rooted)
	s.close()
	return errSessionEnded
}

// errUnknown says that a write may or may not have been executed, because the connection was lost before the response.
var errUnknown = errors.New("the connection to ZooKeeper was lost during a write")

// maxAttempts limits how often a change is tried after a conflict or a lost connection.
const maxAttempts = 20

func errTooManyAttempts(path string) error {
	return fmt.Errorf("%d attempts at the znode %s ended in a conflict or a lost connection: %w", maxAttempts, path, protocol.ErrRequestTimedOut)
}

// multi executes the operations atomically. Their paths must not include the chroot. If the error is errUnknown, the
// operations may or may not have been executed.
func (s *session) multi(operations ...any) ([]zk.MultiResponse, error) {
	return s.multiBelow(s.chroot, operations)
}

// multiBelow is like multi, for paths below the given root, which is the chroot or empty.
func (s *session) multiBelow(root string, operations []any) ([]zk.MultiResponse, error) {
	fence := s.moveFence.Load()
	if fence == nil {
		return s.multiUnfenced(root, operations)
	}
	check := &zk.CheckVersionRequest{Path: s.chroot[len(root):] + fence.Path, Version: fence.Version}
	responses, err := s.multiUnfenced(root, append([]any{check}, operations...))
	switch {
	case len(responses) == 0:
		return nil, err
	case responses[0].Error != nil:
		return nil, errFrozen
	}
	return responses[1:], err
}

// multiUnfenced is like multiBelow, but also writes while the metadata is frozen.
func (s *session) multiUnfenced(root string, operations []any) (responses []zk.MultiResponse, err error) {
	rooted := make([]any, len(operations))
	size := requestHeaderBytes + operationHeaderBytes
	for i, o := range operations {
		path, data := pathAndData(o)
		path = root + path
		size += operationHeaderBytes + int32Bytes + len(path) + len(data) + int32Bytes // the last is the version or the flags
		switch o := o.(type) {
		case *zk.CreateRequest:
			rooted[i] = &zk.CreateRequest{Path: path, Data: data, Acl: o.Acl, Flags: o.Flags}
			size += 2 * int32Bytes
			for _, acl := range o.Acl {
				size += 3*int32Bytes + len(acl.Scheme) + len(acl.ID)
			}
		case *zk.SetDataRequest:
			rooted[i] = &zk.SetDataRequest{Path: path, Data: data, Version: o.Version}
			size += int32Bytes
		case *zk.DeleteRequest:
			rooted[i] = &zk.DeleteRequest{Path: path, Version: o.Version}
		case *zk.CheckVersionRequest:
			rooted[i] = &zk.CheckVersionRequest{Path: path, Version: o.Version}
		}
	}
	err = s.send(size, func(conn *zk.Conn) (err error) {
		responses, err = conn.Multi(rooted...)
		return err
	})
	if isConnectionLoss(err) {
		return nil, errUnknown
	}
	return responses, err
}
