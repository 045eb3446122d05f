package broker

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// openAudit opens the audit log with the sinks that the configuration names.
func (b *Broker) openAudit(ctx context.Context, c config.Audit) error {
	opts := audit.Options{DeletesOldest: c.DeletesOldest(), FailClosed: c.FailClosed, Node: b.NodeID, Logger: b.Logger}
	if b.opts.DefaultAudit != nil {
		opts.Default, opts.NameKey = b.opts.DefaultAudit, b.opts.DefaultAudit.NameKey
	}
	if c.LogFile != "" {
		var dirs []string
		if !b.opts.Env.IsSimulated() { // package audit uses the real disk
			dirs = b.onlineDirs()
		}
		f, err := audit.Open(ctx, c, b.NodeID, dirs, b.Metadata, b.Logger)
		if err != nil {
			return fmt.Errorf("barnabas.audit.log.file: %w", err)
		}
		opts.Sinks, opts.NameKey = append(opts.Sinks, f), audit.OpenNameKey(c.LogFile, b.Logger)
	}
	if c.Topic != "" {
		if err := b.ensureAuditTopic(ctx, c.Topic); err != nil {
			for _, s := range opts.Sinks {
				_ = s.Close()
			}
			return fmt.Errorf("barnabas.audit.topic: %w", err)
		}
		b.auditTopic = newAuditTopic(b.Context, c.Topic, b.peers, b.admin.EnsureTopic)
		opts.Sinks = append(opts.Sinks, b.auditTopic)
	}
	b.Audit = audit.New(opts)
	b.auditScanner = audit.NewScanner(b.Audit, c.LogFile, b.opts.DefaultAudit)
	hasFile := c.LogFile != "" || b.opts.DefaultAudit != nil
	unauditedSince, isKnown := b.usage.BeginRun(hasFile)
	if hasFile {
		b.Audit.RecordStart(audit.EarlierRuns{AreNone: b.opts.IsNew && !isKnown, AreUnknown: !isKnown, UnauditedSince: unauditedSince})
		b.stopCoverage = b.watchCoverage()
	}
	return nil
}

// onlineDirs returns the paths of the data directories that have not failed.
func (b *Broker) onlineDirs() (paths []string) {
	for _, dir := range b.logs.Dirs() {
		if dir.Err == nil {
			paths = append(paths, dir.Path)
		}
	}
	return paths
}

// watchCoverage records which topics are audited, and which brokers leave, until stop is called. A sink may wait for a disk or for the
// metadata, so the entries are not written in the store's goroutine.
func (b *Broker) watchCoverage() (stop func()) {
	var writing sync.WaitGroup
	isFirst := true // the first delta has the whole image, and not a change
	unsubscribe := b.Metadata.Subscribe(func(d *metadata.Delta, _ *metadata.Image) {
		if isFirst {
			isFirst = false
			return
		}
		if changes := audit.CoverageChanges(d); len(changes) > 0 {
			e := audit.Event{Time: time.Now(), Kind: audit.Coverage, Outcome: audit.Observed, Changes: changes}
			writing.Go(func() { b.Audit.RecordAsync(e) })
		}
	})
	return sync.OnceFunc(func() {
		unsubscribe()
		writing.Wait()
	})
}

// warnOfUnauditedTopics logs each topic that asks for entries while this broker has no audit log.
func (b *Broker) warnOfUnauditedTopics(d *metadata.Delta) {
	if b.opts.Config.Broker().Audit.Enabled() {
		return
	}
	for _, r := range d.Configs {
		if r.Type == metadata.TopicResource && b.Config().TopicAuditsAccess(d.After.Config(r.Type, r.Name)) {
			b.Logger.Error("a topic has barnabas.audit.access, but this broker has no audit log; set barnabas.audit.log.file", "topic", r.Name)
		}
	}
}

// Authenticated implements [network.Handler]. It records a login in the audit log. If a successful login cannot be recorded and
// barnabas.audit.fail.closed is set, it returns an error, which closes the connection. A failed login is recorded in the background.
func (h connectionHandler) Authenticated(c *network.Conn, a *network.Authentication) error {
	if a.Err == nil && h.OnLogin != nil {
		h.OnLogin(a.Principal)
	}
	if !h.Audit.Enabled() {
		return nil
	}
	e := loginEvent(c, audit.Succeeded, a.TokenID, a.Certificate)
	e.Mechanism, e.OldPassword = a.Mechanism, a.ByOldPassword
	e.SetGroups(a.Principal)
	if token := h.Image().DelegationToken(a.TokenID); token != nil {
		e.Requester = token.Requester
	}
	if a.Principal.Name != "" || a.Principal.Type != "" {
		e.Principal = a.Principal.String()
	}
	if a.Previous.Name != "" || a.Previous.Type != "" {
		e.Previous = a.Previous.String()
	}
	if a.Err != nil {
		e.SetFailure(a.Err)
		h.Audit.RecordAsync(e)
		return nil
	}
	own := c.Handler().(*client)
	own.login.span.End() // of the login that this one replaces
	span, err := h.Audit.BeginSpan(e)
	own.login = auditedLogin{span: span}
	if !a.ByOldPassword {
		own.login.hasOldPassword = a.HasOldPassword
	}
	return err
}

// oldPasswordCheckInterval is the least time between two checks whether the password of a connection has become the old one.
const oldPasswordCheckInterval = time.Second

// auditedLogin is what the audit log knows about the login of a connection.
type auditedLogin struct {
	span           *audit.Span // nil without a login or an audit log
	hasOldPassword func() bool // nil if the span says so already, or if the login cannot get one
	checkedAt      time.Time
}

// use notes a request. It begins a new span if the last one has ended, or if the login's password has become the old one. Applications stay
// connected through a change of their password. Without that new span, an operator would find none of them, and expire the password.
func (l *auditedLogin) use(now time.Time) {
	hasBecomeOld := false
	if l.hasOldPassword != nil && now.Sub(l.checkedAt) >= oldPasswordCheckInterval {
		l.checkedAt, hasBecomeOld = now, l.hasOldPassword()
	}
	if hasBecomeOld {
		l.hasOldPassword = nil
	}
	if hasBecomeOld || !l.span.Use(now) {
		l.span = l.span.ContinueLogin(hasBecomeOld)
	}
}

func loginEvent(c *network.Conn, outcome audit.Outcome, token string, certificate auth.CertificateID) audit.Event {
	return audit.Event{Kind: audit.Authentication, Outcome: outcome, Peer: acl.HostText(c.Peer().Addr()), Listener: c.Listener().Name(),
		Connection: c.ID(), Token: token, Serial: certificate.Serial, Issuer: certificate.Issuer}
}

// auditClose ends the spans of a connection, and records it if the broker has cut the client off.
func (c *client) auditClose() {
	c.EndAccesses()
	c.login.span.End()
	if reason := c.conn.Revocation(); reason != "" && c.h.Audit.Enabled() {
		s := c.conn.Session()
		e := loginEvent(c.conn, audit.Closed, s.TokenID, s.Certificate)
		e.Principal, e.ClientID, e.Reason = s.Principal.String(), c.conn.ClientID(), reason
		c.h.Audit.RecordAsync(e)
	}
}
