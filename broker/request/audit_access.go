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

// recordedAccesses remembers which reads and writes of one connection are already in the audit log.
type recordedAccesses struct {
	// mu is also held while an audit entry is written. So other requests of the connection wait until the entry is in the audit log, and
	// cannot read or write the audited topic earlier.
	mu       sync.Mutex
	latest   latestAccess
	recorded map[access]*audit.Span // the span is nil for a follower
	isClosed bool                   // the connection has closed
	pruneAt  int                    // when recorded reaches this size, its keys for deleted topics and earlier logins are removed
	failed   time.Time              // when the write of an entry last failed
}

// latestAccess is the last access that was found in recordedAccesses.recorded. Most connections use one topic again and again. With small
// requests, the lookups in the metadata and in the map would cost several percent of the broker's CPU time.
type latestAccess struct {
	session *network.Session // a new login replaces it
	version int64            // of the image in which the topic was audited
	topic   string
	op      acl.Operation
	span    *audit.Span
}

// continuesLatest notes the access and returns true if it is like the latest one, and needs no new entry.
func (a *recordedAccesses) continuesLatest(session *network.Session, image *metadata.Image, op acl.Operation, topic string) bool {
	// The lock may be held while an entry is written. The topic may not be audited at all, and then must not wait for that.
	if a == nil || !a.mu.TryLock() {
		return false
	}
	defer a.mu.Unlock()
	l := &a.latest
	return l.session == session && l.version == image.Version() && l.op == op && l.topic == topic && (op == acl.ClusterAction || l.span.UseNow())
}

// access identifies a read or write that needs audit entries of its own.
type access struct {
	principal auth.Principal // a connection can change its principal; see barnabas.su.enable
	token     string         // the id of the delegation token, which a re-authentication can change
	topic     protocol.UUID
	op        acl.Operation
}

// accessRetryPause is the pause after a failed write of an audit entry. During the pause, AuditAccess returns an error for each new access
// of the connection, and does not try to write. Otherwise a request would wait for the broken audit log once for each of its partitions.
const accessRetryPause = 250 * time.Millisecond

var errAccessNotRecorded = protocol.Errorf(protocol.ErrKafkaStorageError, "The access to the topic cannot be written to the audit log.")

// AuditsAccess reports whether this broker records the reads and writes of a topic.
func (c *Context) AuditsAccess(image *metadata.Image, topic string) bool {
	return c.Audit.Enabled() && metadata.IsTrue(image.Config(metadata.TopicResource, topic)[metadata.AuditAccessKey])
}

// AuditAccess records a read or write of a topic in an [audit.Span], if barnabas.audit.access is set for the topic. Handlers call it
// after they have authorized op, and before they read or write records. If it returns an error, they must respond with that error.
//
// For the fetch of a follower, op is ClusterAction. AuditAccess then neither waits nor fails, because replication must not depend on the
// audit log. It records only the first fetch of a connection.
func (c *Context) AuditAccess(r *network.Request, image *metadata.Image, op acl.Operation, topic string) error {
	if !c.Audit.Enabled() {
		return nil
	}
	client := ClientOf(r)
	if client.accesses.Load().continuesLatest(r.Session, image, op, topic) || !c.AuditsAccess(image, topic) {
		return nil
	}
	key := access{principal: r.Session.Principal, token: r.Session.TokenID, op: op}
	if t := image.Topic(topic); t != nil {
		key.topic = t.ID
	}
	if client.accesses.Load() == nil {
		client.accesses.CompareAndSwap(nil, &recordedAccesses{recorded: map[access]*audit.Span{}})
	}
	a := client.accesses.Load()
	a.mu.Lock()
	defer a.mu.Unlock()
	if open, isKnown := a.recorded[key]; (isKnown && op == acl.ClusterAction) || open.UseNow() {
		a.latest = latestAccess{session: r.Session, version: image.Version(), topic: topic, op: op, span: open}
		return nil
	}
	var span *audit.Span
	e := Event(r, audit.Access, audit.Allowed)
	e.Operation, e.Resource = op.Name(), "Topic:"+topic
	switch {
	case op == acl.ClusterAction:
		c.Audit.RecordAsync(e)
	case time.Since(a.failed) < accessRetryPause:
		return errAccessNotRecorded
	default:
		var err error
		c.waitForAudit(r, func() { span, err = c.Audit.BeginSpan(e) })
		if err != nil {
			a.failed = time.Now()
			return errAccessNotRecorded
		}
	}
	if a.isClosed { // a parked request has outlived its connection
		span.End()
	}
	// A connection can outlive many topics and logins, so the map would grow without limit. Remove the keys that are no longer in use.
	// The next scan comes only when the map has doubled, which keeps the average cost constant.
	if len(a.recorded) >= a.pruneAt {
		maps.DeleteFunc(a.recorded, func(old access, _ *audit.Span) bool {
			return old.principal != key.principal || old.token != key.token || image.TopicByID(old.topic) == nil
		})
		a.pruneAt = 2*len(a.recorded) + 16
	}
	a.recorded[key] = span
	return nil
}

// EndAccesses ends the spans of a connection that has closed.
func (c *Client) EndAccesses() {
	a := c.accesses.Load()
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isClosed = true
	for _, span := range a.recorded {
		span.End()
	}
}
