package zkstore

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// rejectedError says that ZooKeeper rejects a change of a znode, and that a retry would fail too.
type rejectedError struct {
	path      string
	reason    *protocol.Error // returned to the client
	isPartial bool            // earlier parts of the same change have been written
}

func (e *rejectedError) Error() string { return e.reason.Error() }
func (e *rejectedError) Unwrap() error { return e.reason }

func errTooLarge(path string, size, limit int) *protocol.Error {
	return protocol.Errorf(protocol.ErrPolicyViolation,
		"The change needs %d bytes in ZooKeeper, and the limit for one znode is %d (jute.maxbuffer): %s", size, limit, path)
}

func errNotPermitted(path string, err error) *protocol.Error {
	if errors.Is(err, zk.ErrNoAuth) {
		return protocol.Errorf(protocol.ErrPolicyViolation, "ZooKeeper's own ACLs do not let this broker change the znode %s.", path)
	}
	return protocol.Errorf(protocol.ErrPolicyViolation, "ZooKeeper rejected a change of the znode %s: %v", path, err)
}

func errUnreadable(err error) *protocol.Error {
	return protocol.Errorf(protocol.ErrPolicyViolation, "The znode must first be repaired in ZooKeeper: %v", err)
}

// rejectionOfRead returns a *rejectedError if err says that a znode that is to be changed cannot be read or parsed. Otherwise it
// returns err.
func rejectionOfRead(path string, err error) error {
	if err := wrapAuthorizationError(path, err); isUnusable(err) {
		return &rejectedError{path: path, reason: errUnreadable(err)}
	}
	return err
}

// checkZnodeName returns an error if ZooKeeper cannot have a znode with the given name. The server checks UTF-16, so it
// rejects all characters above U+FFFF as surrogates. Invalid UTF-8 reads as U+FFFD.
func checkZnodeName(name string) *protocol.Error {
	isForbidden := func(r rune) bool {
		isControl := r <= 0x1f || (r >= 0x7f && r <= 0x9f)
		isReserved := (r >= 0xd800 && r <= 0xf8ff) || r >= 0xfff0
		return r == '/' || isControl || isReserved
	}
	if slices.Contains([]string{"", ".", ".."}, name) || strings.ContainsFunc(name, isForbidden) {
		return protocol.Errorf(protocol.ErrInvalidRequest, `A name in ZooKeeper cannot be "." or "..", or have a slash, a control `+
			"character, or a character from U+E000 to U+F8FF or above U+FFEF: %q", name)
	}
	return nil
}

// rejections has the topics and brokers for which ZooKeeper has rejected a change, with the reasons.
type rejections map[metadata.ConfigResource]error

func (all rejections) ofTopic(name string) error {
	return all[metadata.ConfigResource{Type: metadata.TopicResource, Name: name}]
}

// subjectOf returns the topic or broker to which a znode belongs.
func subjectOf(path string) (metadata.ConfigResource, bool) {
	for _, dir := range []string{topicsPath, deleteTopicsPath} {
		if below, ok := strings.CutPrefix(path, dir+"/"); ok {
			name, _, _ := strings.Cut(below, "/")
			return metadata.ConfigResource{Type: metadata.TopicResource, Name: name}, true
		}
	}
	return configResourceOf(path)
}

// dropRecords removes the records of the rejected topics and brokers from those of a decision on the image m.
func (all rejections) dropRecords(m *metadata.Image, records []metadata.Record) []metadata.Record {
	if len(all) == 0 {
		return records
	}
	created := map[protocol.UUID]string{}
	for _, r := range records {
		if topic, ok := r.(*metadata.TopicRecord); ok {
			created[topic.ID] = topic.Name
		}
	}
	isRejected := func(id protocol.UUID) bool {
		if t := m.TopicByID(id); t != nil {
			return all.ofTopic(t.Name) != nil
		}
		return all.ofTopic(created[id]) != nil
	}
	return slices.DeleteFunc(records, func(r metadata.Record) bool {
		switch r := r.(type) {
		case *metadata.TopicRecord:
			return isRejected(r.ID)
		case *metadata.RemoveTopicRecord:
			return isRejected(r.ID)
		case *metadata.PartitionsRecord:
			return isRejected(r.TopicID)
		case *metadata.PartitionChangeRecord:
			return isRejected(r.TopicID)
		case *metadata.ConfigRecord:
			if id, ok := r.MarkedTopic(); ok {
				return isRejected(id)
			}
			return all[r.Resource] != nil
		}
		return false
	})
}

// runItems is like runDecision, for a command whose items succeed or fail independently. If ZooKeeper rejects the znode of one
// item, the command is decided again without it. The function reject puts the reason into the result of such an item.
func runItems[T any](ctx context.Context, run decisionRunner, reject func(*T, rejections),
	decide func(*controller.Controller, *metadata.Image) ([]metadata.Record, []T)) ([]T, error) {
	all := rejections{}
	for {
		results, err := runDecision(ctx, run, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, []T, error) {
			records, results := decide(c, m)
			return all.dropRecords(m, records), results, nil
		})
		var rejected *rejectedError
		if !errors.As(err, &rejected) {
			for i := range results {
				reject(&results[i], all)
			}
			return results, err
		}
		subject, ok := subjectOf(rejected.path)
		// After a part was written, a second decision would report the command's own topics as existing.
		canGoOn := ok && all[subject] == nil && !rejected.isPartial
		if !canGoOn {
			return nil, rejected.reason
		}
		all[subject] = rejected.reason
	}
}
