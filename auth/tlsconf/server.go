package tlsconf

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Server holds the TLS settings of one listener, and can reload its key store and trust store. A new connection uses the latest
// valid content of these files. An open connection keeps the settings of its handshake.
type Server struct {
	current atomic.Pointer[loadedStores]
	revoked *revocations // constant; nil without revocation lists

	checksOpenConnections bool // constant

	mu      sync.Mutex // serializes Reload and Alter; never held by a handshake
	options Options
	seen    [sha256.Size]byte // digest of the files when they were last read, whether valid or not
}

// NewServer loads the key store, the trust store and the revocation lists. It fails if any of them, or an option, is invalid.
func NewServer(options Options) (*Server, error) {
	// Compute the digest before loading. If a file changes in between, Reload sees a different digest and loads it again.
	s := &Server{options: options, seen: options.storeFilesDigest(), checksOpenConnections: options.ChecksOpenConnections}
	m, err := options.load()
	if err != nil {
		return nil, err
	}
	if s.revoked, err = newRevocations(options, m.trusted); err != nil {
		return nil, err
	}
	s.revoked.enforce(m.config)
	s.current.Store(m)
	return s, nil
}

// Config returns settings for tls.Server. They stay valid across reloads: each handshake uses the files that were loaded
// last.
func (s *Server) Config() *tls.Config {
	return &tls.Config{
		GetConfigForClient:     func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.current.Load().config, nil },
		SessionTicketsDisabled: true,
		MinVersion:             tls.VersionTLS12, // has no effect: each handshake uses the result of GetConfigForClient
	}
}

// Current returns the settings that the next handshake uses. The caller must not change them.
func (s *Server) Current() *tls.Config { return s.current.Load().config }

// Warnings describes settings that work but are questionable. They are meant to be logged at startup.
func (s *Server) Warnings() []string { return s.current.Load().warnings }

// Reload loads the key store and the trust store again if their content has changed. If the new content is invalid, the old
// settings stay in use. Only the first call after the change returns the error, so that a periodic caller does not log it again
// and again.
func (s *Server) Reload() (changed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	digest := s.options.storeFilesDigest()
	if digest == s.seen {
		return false, nil
	}
	s.seen = digest
	return s.replaceLocked(s.options)
}

// Alter replaces the options, for AlterConfigs. If the new ones are not valid, the old settings
// stay.
func (s *Server) Alter(options Options) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	digest := options.storeFilesDigest() // compute the digest before loading; see NewServer
	if _, err := s.replaceLocked(options); err != nil {
		return err
	}
	s.options, s.seen = options, digest
	return nil
}

// Check returns the error that Alter would return, and changes nothing. Unlike Alter, it also fails if the revocation lists
// cannot be loaded with the new trust store, because NewServer would then fail at the next start.
func (s *Server) Check(options Options) error {
	next, err := options.load()
	if err != nil {
		return err
	}
	if _, err := newRevocations(options, next.trusted); err != nil {
		return err
	}
	return options.checkReloadAllowed(s.current.Load(), next)
}

func (s *Server) replaceLocked(options Options) (changed bool, err error) {
	next, err := options.load()
	if err != nil {
		return false, err
	}
	if err := options.checkReloadAllowed(s.current.Load(), next); err != nil {
		return false, err
	}
	s.revoked.enforce(next.config)
	s.current.Store(next)
	return true, nil
}

// Watch reloads the files when they change, until ctx is done. It checks them every interval and
// reloads only after two checks in a row have seen the same content, so that it does not read a
// file that is half written.
func (s *Server) Watch(ctx context.Context, interval time.Duration, logger *slog.Logger) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	last := s.digest()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		digest := s.digest()
		settled := digest == last
		last = digest
		if !settled {
			continue
		}
		switch changed, err := s.Reload(); {
		case err != nil:
			logger.Error("the changed TLS files are invalid; the old ones stay in use", "err", err)
		case changed:
			logger.Info("reloaded TLS files", "expires", s.NextExpiry())
		}
	}
}

func (s *Server) digest() [sha256.Size]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.options.storeFilesDigest()
}

// storeFilesDigest returns the digest of the files' content. If a file cannot be read, the digest changes too.
func (o *Options) storeFilesDigest() [sha256.Size]byte {
	h := sha256.New()
	for _, path := range []string{o.KeystoreLocation, o.TruststoreLocation} {
		if path == "" {
			continue
		}
		data, err := o.read(path)
		fmt.Fprintf(h, "%d %t\n", len(data), err == nil)
		h.Write(data)
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// checkReloadAllowed returns an error if the new stores must not replace the old ones while the broker runs. A reload may not add
// or remove the trust store. And for each old certificate, the new key store must contain a renewal, as checkRenewal defines it.
// The aliases of the keys do not matter, because clients do not see them.
func (o *Options) checkReloadAllowed(before, after *loadedStores) error {
	if (before.trusted == nil) != (after.trusted == nil) {
		return errors.New("a trust store cannot be added or removed while the broker runs")
	}
	allowsAnyChange := o.AllowDNChanges && o.AllowSANChanges
	if len(after.keys) < len(before.keys) && !allowsAnyChange {
		return fmt.Errorf("the key store had %d keys, and now has %d", len(before.keys), len(after.keys))
	}
	for _, old := range before.keys {
		var mismatches []error
		for _, next := range after.keys {
			mismatches = append(mismatches, o.checkRenewal(old.Chain[0], next.Chain[0]))
		}
		if !slices.Contains(mismatches, nil) {
			return fmt.Errorf("key %q: %w", old.Alias, errors.Join(mismatches...))
		}
	}
	return nil
}

// checkRenewal returns an error unless the certificate next is a renewal of old: it has the same subject, and is valid for all of
// old's subject alternative names. AllowDNChanges turns the first condition off, and AllowSANChanges the second.
func (o *Options) checkRenewal(old, next *x509.Certificate) error {
	if !o.AllowDNChanges && !slices.EqualFunc(old.Subject.Names, next.Subject.Names, isSameAttribute) {
		return fmt.Errorf("the subject changed from %v to %v and ssl.allow.dn.changes is not set", old.Subject, next.Subject)
	}
	names := subjectAltNames(next)
	lost := slices.DeleteFunc(subjectAltNames(old), func(name string) bool {
		host, isHost := strings.CutPrefix(name, "DNS:")
		return slices.Contains(names, name) || (isHost && next.VerifyHostname(host) == nil)
	})
	if !o.AllowSANChanges && len(lost) > 0 {
		return fmt.Errorf("the new certificate lacks the names %v and ssl.allow.san.changes is not set", lost)
	}
	return nil
}

// isSameAttribute compares two parts of a subject as Java does. It ignores the string type, case and extra spaces.
func isSameAttribute(a, b pkix.AttributeTypeAndValue) bool {
	return a.Type.Equal(b.Type) && slices.EqualFunc(strings.Fields(fmt.Sprint(a.Value)), strings.Fields(fmt.Sprint(b.Value)), strings.EqualFold)
}

// subjectAltNames are the subject alternative names, sorted.
func subjectAltNames(c *x509.Certificate) []string {
	var out []string
	for _, n := range c.DNSNames {
		out = append(out, "DNS:"+n)
	}
	for _, a := range c.IPAddresses {
		out = append(out, "IP:"+a.String())
	}
	for _, e := range c.EmailAddresses {
		out = append(out, "email:"+e)
	}
	for _, u := range c.URIs {
		out = append(out, "URI:"+u.String())
	}
	slices.Sort(out)
	return out
}

// Expiry says when a certificate expires.
type Expiry struct {
	Role     string // key, chain or trusted
	Alias    string
	Subject  string
	NotAfter time.Time
}

// Expiries lists all certificates in use, ordered by expiry time.
func (s *Server) Expiries() []Expiry {
	m := s.current.Load()
	var out []Expiry
	add := func(role, alias string, c *x509.Certificate) {
		subject, err := FormatDN(c.RawSubject)
		if err != nil {
			subject = c.Subject.String()
		}
		out = append(out, Expiry{Role: role, Alias: alias, Subject: subject, NotAfter: c.NotAfter})
	}
	for _, k := range m.keys {
		for i, c := range k.Chain {
			add([]string{"key", "chain"}[min(i, 1)], k.Alias, c)
		}
	}
	for _, t := range m.trusted {
		add("trusted", t.Alias, t.Certificate)
	}
	slices.SortStableFunc(out, func(a, b Expiry) int { return a.NotAfter.Compare(b.NotAfter) })
	return out
}

// NextExpiry returns the earliest expiry time of the certificates that are presented to clients.
func (s *Server) NextExpiry() time.Time {
	for _, e := range s.Expiries() {
		if e.Role != "trusted" {
			return e.NotAfter
		}
	}
	return time.Time{}
}
