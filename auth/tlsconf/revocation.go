package tlsconf

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
)

const (
	// crlInterval is how often the files of revocation lists are read.
	crlInterval = 2 * time.Second
	// maxPeerCertificates limits how many certificates a peer may send, and thereby how many signatures the revocation check
	// verifies.
	maxPeerCertificates = 16
)

// ErrRevoked means that a revocation list names a certificate, or one of the authorities in its chain.
var ErrRevoked = errors.New("the certificate is revoked")

// revocations holds every certificate that the revocation lists in barnabas.tls.crl.files have named since the start. These files
// are reloaded independently of the key store and the trust store, so that an invalid key store does not delay a revocation.
//
// Invariant: the set only grows. So a revoked certificate stays revoked even if a file is later missing, half written, or
// replaced by an older version.
type revocations struct {
	// Constant.
	paths []string
	read  func(path string) ([]byte, error)

	current atomic.Pointer[revokedSet] // never nil

	mu   sync.Mutex        // serializes reload; never held by a check
	seen [sha256.Size]byte // digest of the files and the trusted certificates at the last reload
}

// revokedSet is the result of one reload. It is immutable.
type revokedSet struct {
	ids map[certificateID]bool
	// authorities are the known certificate authorities that are revoked, or whose own chain contains a revoked authority. They
	// are kept because a peer need not send the certificate of an authority that is in the trust store. A lookup of the peer's
	// certificates in ids would then miss the revocation.
	authorities []*x509.Certificate
	lists       []RevocationList // the valid lists that this reload found in the files
}

// newRevocations reads the lists that the options name. It returns nil if they name none.
func newRevocations(o Options, trusted []TrustedCertificate) (*revocations, error) {
	if len(o.CRLFiles) == 0 {
		return nil, nil
	}
	r := &revocations{paths: o.CRLFiles, read: o.read}
	r.current.Store(&revokedSet{ids: map[certificateID]bool{}})
	_, err := r.reload(trusted)
	return r, err
}

// reload reads the files, and updates the set if they or the trusted certificates have changed. Each valid list takes effect,
// even if other lists are invalid. Only the first call after a change returns the error.
func (r *revocations) reload(trusted []TrustedCertificate) (changed bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := sha256.New()
	files := make([]crlFile, len(r.paths))
	for i, path := range r.paths {
		data, err := r.read(path)
		files[i] = crlFile{path: path, data: data, err: err}
		fmt.Fprintf(h, "%d %v\n", len(data), err)
		h.Write(data)
	}
	var authorities []*x509.Certificate
	for _, t := range trusted {
		authorities = append(authorities, t.Certificate)
		h.Write(t.Certificate.Raw)
	}
	digest := [sha256.Size]byte(h.Sum(nil))
	if digest == r.seen {
		return false, nil
	}
	r.seen = digest
	next, err := r.current.Load().with(files, authorities)
	r.current.Store(next)
	return true, err
}

// crlFile is one file of revocation lists during a reload.
type crlFile struct {
	path  string
	data  []byte
	lists [][]byte // in DER
	err   error
}

// with returns a copy of the set, extended by the entries of all valid lists in the files. The error describes the invalid files.
// The returned set is usable even if there is an error.
func (s *revokedSet) with(files []crlFile, trusted []*x509.Certificate) (*revokedSet, error) {
	// A list must be signed by a known authority. That may be an intermediate authority whose certificate is in any of the files,
	// so we collect the certificates of all files before we verify the first list.
	var intermediates []*x509.Certificate
	for i := range files {
		if f := &files[i]; f.err == nil {
			var found []*x509.Certificate
			f.lists, found, f.err = splitCRLFile(f.data)
			intermediates = append(intermediates, found...)
		}
	}
	authorities := withSubordinates(trusted, intermediates)
	next := &revokedSet{ids: maps.Clone(s.ids), authorities: slices.Clone(s.authorities)}
	var problems []error
	for _, f := range files {
		for _, der := range f.lists {
			if list, err := readCRL(der, authorities, next.ids); err != nil {
				f.err = err
			} else {
				list.Path = f.path
				next.lists = append(next.lists, list)
			}
		}
		if f.err != nil {
			problems = append(problems, fmt.Errorf("barnabas.tls.crl.files %s: %w", f.path, f.err))
		}
	}
	// The lists may have revoked authorities. Record these, and all known authorities below them.
	listed := slices.DeleteFunc(slices.Clone(authorities), func(c *x509.Certificate) bool { return !next.ids[idOf(c)] })
	for _, c := range withSubordinates(listed, authorities) {
		if !slices.ContainsFunc(next.authorities, c.Equal) {
			next.authorities = append(next.authorities, c)
		}
	}
	return next, errors.Join(problems...)
}

// check returns an error if one of the certificates that a peer has sent is revoked, or comes from a revoked authority.
func (s *revokedSet) check(chain []*x509.Certificate) error {
	if len(chain) > maxPeerCertificates {
		return fmt.Errorf("the peer has sent more than %d certificates", maxPeerCertificates)
	}
	for _, c := range chain {
		if i := slices.IndexFunc(s.authorities, func(a *x509.Certificate) bool { return isIssuedBy(c, a) }); i >= 0 {
			return fmt.Errorf("%w: the authority %v", ErrRevoked, s.authorities[i].Subject)
		}
		if s.ids[idOf(c)] {
			return fmt.Errorf("%w: %.256s, serial number %X", ErrRevoked, c.Subject.String(), c.SerialNumber)
		}
	}
	return nil
}

// enforce makes the handshakes of a config reject revoked certificates. r may be nil.
func (r *revocations) enforce(config *tls.Config) {
	if r == nil {
		return
	}
	verify := config.VerifyConnection
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if verify != nil {
			if err := verify(state); err != nil {
				return err
			}
		}
		return r.current.Load().check(state.PeerCertificates)
	}
}

// validity returns a function that checks whether a certificate in a peer's chain has been revoked. It returns nil if r is nil or
// the chain is empty.
func (r *revocations) validity(chain []*x509.Certificate) auth.Validity {
	if r == nil || len(chain) == 0 {
		return nil
	}
	// The function is called again and again while the connection is open, and set.check may verify signatures. So we remember
	// the size of the last set that the chain passed. The set only grows: if its size is the same, so is its content, and we can
	// skip the check.
	var passedSize atomic.Int64
	return func() error {
		set := r.current.Load()
		size := int64(len(set.ids) + len(set.authorities))
		if passedSize.Load() == size {
			return nil
		}
		err := set.check(chain)
		if err == nil {
			passedSize.Store(size)
		}
		return err
	}
}

// Validity returns the check that a client's certificates have not been revoked since its handshake. The check does not
// block. It is nil without revocation lists or without certificates.
func (s *Server) Validity(chain []*x509.Certificate) auth.Validity { return s.revoked.validity(chain) }

// RevocationLists returns the valid lists that the files had when they were last read.
func (s *Server) RevocationLists() []RevocationList {
	if s.revoked == nil {
		return nil
	}
	return s.revoked.current.Load().lists
}

// CheckOwnCertificates returns an error if a certificate of the key store is revoked.
func (s *Server) CheckOwnCertificates() (err error) {
	for _, k := range s.current.Load().keys {
		err = errors.Join(err, s.Validity(k.Chain).Err())
	}
	return err
}

// WatchRevocationLists reads the lists again when they change, until ctx is done. It warns of stale lists every hour.
// Without lists it returns at once.
func (s *Server) WatchRevocationLists(ctx context.Context, logger *slog.Logger) {
	if s.revoked == nil {
		return
	}
	tick := time.NewTicker(crlInterval)
	defer tick.Stop()
	var warnedAt time.Time
	for {
		switch changed, err := s.revoked.reload(s.current.Load().trusted); {
		case err != nil:
			logger.Error("a revocation list is invalid; earlier revocations stay in force, but the node would not start with this file", "err", err)
		case changed:
			logger.Info("revocation lists reloaded", "revoked", len(s.revoked.current.Load().ids))
		}
		if now := time.Now(); now.Sub(warnedAt) >= time.Hour {
			for _, l := range s.RevocationLists() {
				if l.IsStale(now) {
					logger.Warn("a revocation list is out of date; it stays in force", "file", l.Path, "issuer", l.Issuer, "nextUpdate", l.NextUpdate)
					warnedAt = now
				}
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
