package request

import (
	"maps"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// recordedAccesses is what the audit log has about the reads and writes of one connection.
type recordedAccesses struct {
	mu       sync.Mutex // held while an entry is written, so that no other request of the connection gets ahead of the entry
	recorded map[access]bool
	pruneAt  int       // the size of recorded at which deleted topics and former principals are dropped
	failed   time.Time // when an entry could last not be written
}

type access struct {
	principal auth.Principal // it can change, see barnabas.su.enable
	token     string         // a re-authentication can change it
	topic     protocol.UUID
	op        acl.Operation
}

// accessRetryPause keeps a request from waiting for a broken audit log once for each of its partitions.
const accessRetryPause = 250 * time.Millisecond

var errAccessNotRecorded = protocol.Errorf(protocol.ErrKafkaStorageError, "The access to the topic cannot be written to the audit log.")

// AuditsAccess reports whether this broker records the reads and writes of a topic.
func (c *Context) AuditsAccess(image *metadata.Image, topic string) bool {
	return c.Audit.Enabled() && c.Config().TopicAuditsAccess(image.Config(metadata.TopicResource, topic))
}

// AuditAccess records the first read or write of a topic by a connection, if the topic has barnabas.audit.access. Handlers call
// it after they have authorized op, and before they touch records. If it returns an error, they must respond with that.
//
// For a follower op is ClusterAction, and there is no error: replication must not depend on the audit log.
func (c *Context) AuditAccess(r *network.Request, image *metadata.Image, op acl.Operation, topic string) error {
	if !c.AuditsAccess(image, topic) {
		return nil
	}
	key := access{principal: r.Session.Principal, token: r.Session.TokenID, op: op}
	if t := image.Topic(topic); t != nil {
		key.topic = t.ID
	}
	client := ClientOf(r)
	if client.accesses.Load() == nil {
		client.accesses.CompareAndSwap(nil, &recordedAccesses{recorded: map[access]bool{}})
	}
	a := client.accesses.Load()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.recorded[key] {
		return nil
	}
	e := Event(r, audit.Access, audit.Allowed)
	e.Operation, e.Resource = op.Name(), "Topic:"+topic
	switch {
	case op == acl.ClusterAction:
		c.Audit.RecordAsync(e)
	case time.Since(a.failed) < accessRetryPause:
		return errAccessNotRecorded
	case c.Record(r, e) != nil:
		a.failed = time.Now()
		return errAccessNotRecorded
	}
	if len(a.recorded) >= a.pruneAt {
		maps.DeleteFunc(a.recorded, func(old access, _ bool) bool {
			return old.principal != key.principal || old.token != key.token || image.TopicByID(old.topic) == nil
		})
		a.pruneAt = 2*len(a.recorded) + 16
	}
	a.recorded[key] = true
	return nil
}
