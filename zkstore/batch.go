package zkstore

import (
	"errors"
	"slices"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// serverMaxBytes is the largest request that a server accepts by default (jute.maxbuffer). It closes the connection at a
	// larger one, and gives no error.
	serverMaxBytes = 1<<20 - 1
	// maxStepBytes leaves room for the header of a request and the check of the controller epoch.
	maxStepBytes = serverMaxBytes - 1<<10
	// denyReserveBytes is the part of a znode that Allow ACLs leave free for Deny ACLs.
	denyReserveBytes = 32 << 10
	// A transaction of several steps stays within these limits, so that the requests behind it do not wait long.
	maxOperations = 500
	maxBatchBytes = 512 << 10
)

// step is a list of operations that must be in one ZooKeeper transaction, such as a change and its notification.
type step []any

func deletionOf(path string) step { return step{&zk.DeleteRequest{Path: path, Version: -1}} }

// operationOverhead is at least the size of an operation without its path and data.
const operationOverhead = 80

// pathAndData returns the path of an operation and the data that it writes.
func pathAndData(operation any) (string, []byte) {
	switch o := operation.(type) {
	case *zk.CreateRequest:
		return o.Path, o.Data
	case *zk.SetDataRequest:
		return o.Path, o.Data
	case *zk.DeleteRequest:
		return o.Path, nil
	case *zk.CheckVersionRequest:
		return o.Path, nil
	}
	return "", nil
}

// size returns an upper bound for the bytes of the step in a request.
func (s step) size(chroot string) (size int) {
	for _, operation := range s {
		path, data := pathAndData(operation)
		size += len(chroot) + len(path) + len(data) + operationOverhead
	}
	return size
}

// largestPath returns the path of the znode to which the step writes the most.
func (s step) largestPath() string {
	path, _ := pathAndData(slices.MaxFunc(s, func(a, b any) int { return step{a}.size("") - step{b}.size("") }))
	return path
}

// batchLength returns how many of the first steps go into one transaction. That is at least one, whatever its size.
func batchLength(steps []step, chroot string) int {
	operations, size := 0, 0
	for i, s := range steps {
		operations += len(s)
		size += s.size(chroot)
		if i > 0 && (operations > maxOperations || size > maxBatchBytes) {
			return i
		}
	}
	return len(steps)
}

// isConflict reports whether a transaction failed because a znode was not as it had been read.
func isConflict(err error) bool {
	return errors.Is(err, zk.ErrBadVersion) || errors.Is(err, zk.ErrNodeExists) || errors.Is(err, zk.ErrNoNode) ||
		errors.Is(err, zk.ErrNotEmpty)
}

// commit executes steps in one transaction. If fence is not nil and fails, the error is errNotController. If ZooKeeper
// rejects an operation for a reason that lasts, the error is a *rejectedError, and failed is the index of its step.
func (s *session) commit(fence *zk.CheckVersionRequest, steps []step) (failed int, err error) {
	var operations []any
	var owners []int // for each operation the index of its step, or -1
	if fence != nil {
		operations = append(operations, fence)
		owners = append(owners, -1)
	}
	for i, step := range steps {
		operations = append(operations, step...)
		owners = append(owners, slices.Repeat([]int{i}, len(step))...)
	}
	responses, err := s.multi(operations...)
	if tooLarge, ok := errors.AsType[*protocol.Error](err); ok { // batchLength gives a large step its own transaction
		return 0, &rejectedError{path: steps[0].largestPath(), reason: tooLarge}
	}
	at := slices.IndexFunc(responses, func(r zk.MultiResponse) bool { return r.Error != nil })
	switch {
	case err == nil || at < 0:
		return -1, err
	case owners[at] < 0:
		return -1, errNotController
	case isConflict(err):
		return owners[at], err
	}
	path, _ := pathAndData(operations[at])
	subject, _ := pathAndData(steps[owners[at]][0])
	return owners[at], &rejectedError{path: subject, reason: errNotPermitted(path, err)}
}
