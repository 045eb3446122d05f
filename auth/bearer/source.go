package bearer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

const (
	// missingPause is the least time between two refreshes for unknown key ids. Without it a
	// client that makes up key ids could flood the issuer.
	missingPause = 10 * time.Second

	fetchTimeout = 15 * time.Second
)

// SourceOptions configure a KeySource.
type SourceOptions struct {
	// URL is sasl.oauthbearer.jwks.endpoint.url. Its scheme must be https or file; http is allowed only for a loopback host.
	URL string
	// AllowsHTTP allows http for any host. The caller has checked that the operator permits it.
	AllowsHTTP bool
	// Refresh is sasl.oauthbearer.jwks.endpoint.refresh.ms (default 1 hour). RetryBackoff and RetryBackoffMax are
	// retry.backoff.ms (default 100 ms) and retry.backoff.max.ms (default 10 s) with the same prefix.
	Refresh, RetryBackoff, RetryBackoffMax time.Duration
	// Transport fetches the keys. The default is http.DefaultTransport.
	Transport http.RoundTripper
	Logger    *slog.Logger
	// Now defaults to time.Now.
	Now func() time.Time

	// Only Strimzi's options set these fields.
	maxAge                time.Duration // keys are not used for longer after their fetch; 0 means no limit
	missingPause, timeout time.Duration // the defaults are missingPause and fetchTimeout
	setHeaders            func(http.Header) error
	narrow                func(*KeySet) (*KeySet, error) // returns the keys to use, also with an error
}

// KeySource keeps an issuer's keys. If they cannot be fetched, the last ones stay in use.
type KeySource struct {
	o      SourceOptions
	file   string // if set, the keys are read from this file and not from the network
	client *http.Client

	keys    atomic.Pointer[KeySet]
	fetched atomic.Int64          // time of the last successful fetch, in Unix seconds; 0 if there was none
	failure atomic.Pointer[error] // of the last fetch; nil if that has succeeded

	missing chan struct{} // capacity 1; signals that a token had an unknown key id
}

// NewKeySource makes a source that holds no keys yet.
func NewKeySource(o SourceOptions) (*KeySource, error) {
	u, err := url.Parse(o.URL)
	if err != nil {
		return nil, errors.New("the address of the issuer's keys is not a URL") // err would quote a password in the URL
	}
	s := &KeySource{o: o, missing: make(chan struct{}, 1)}
	switch {
	case u.Scheme == "file" && (u.Host == "" || u.Host == "localhost") && u.Path != "":
		s.file = u.Path
	case u.Scheme == "https" && u.Host != "":
	case u.Scheme == "http" && u.Host != "" && (o.AllowsHTTP || isLoopback(u.Hostname())):
	default:
		return nil, errors.New("the address of the issuer's keys is neither https nor a file")
	}
	setDefault(&s.o.Refresh, time.Hour)
	setDefault(&s.o.RetryBackoff, 100*time.Millisecond)
	setDefault(&s.o.RetryBackoffMax, 10*time.Second)
	setDefault(&s.o.missingPause, missingPause)
	setDefault(&s.o.timeout, fetchTimeout)
	if s.o.Logger == nil {
		s.o.Logger = slog.New(slog.DiscardHandler)
	}
	if s.o.Now == nil {
		s.o.Now = time.Now
	}
	s.client = &http.Client{
		Transport: o.Transport, Timeout: s.o.timeout,
		CheckRedirect: func(r *http.Request, via []*http.Request) error {
			if len(via) > 3 || r.URL.Host != u.Host || r.URL.Scheme != u.Scheme {
				return errors.New("too many redirects, or a redirect to another host or scheme")
			}
			return nil
		},
	}
	return s, nil
}

func setDefault(d *time.Duration, value time.Duration) {
	if *d <= 0 {
		*d = value
	}
}

func isLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	a, err := netip.ParseAddr(host)
	return err == nil && a.IsLoopback()
}

// KeySet returns the keys that were fetched last. It returns nil before the first fetch, and if they have expired.
func (s *KeySource) KeySet() *KeySet {
	if s.o.maxAge > 0 && s.o.Now().Sub(s.FetchedAt()) >= s.o.maxAge {
		return nil
	}
	return s.keys.Load()
}

// FetchedAt returns when the keys were last fetched, or the zero time if they never were. It is used for metrics.
func (s *KeySource) FetchedAt() time.Time {
	if at := s.fetched.Load(); at != 0 {
		return time.Unix(at, 0)
	}
	return time.Time{}
}

var errNoKeys = errors.New("the issuer's keys have not been fetched yet, or have expired")

// Problem returns an error if the last fetch has failed, or if there are no keys. No token can cause either: an unknown key id
// only starts a fetch.
func (s *KeySource) Problem() error {
	failure, hasKeys := s.failure.Load(), s.KeySet() != nil
	switch {
	case failure != nil && hasKeys:
		return fmt.Errorf("%w; only tokens with known keys can log in", *failure)
	case failure != nil:
		return fmt.Errorf("%w; no token can log in", *failure)
	case !hasKeys:
		return errNoKeys
	}
	return nil
}

// Load fetches the keys once.
func (s *KeySource) Load(ctx context.Context) error {
	if err := s.fetch(ctx); err != nil {
		s.failure.Store(&err)
		return err
	}
	s.failure.Store(nil)
	return nil
}

func (s *KeySource) fetch(ctx context.Context) error {
	data, err := s.read(ctx)
	if err != nil {
		return fmt.Errorf("fetch the issuer's keys: %w", err)
	}
	set, err := ParseKeySet(data)
	if err != nil {
		return err
	}
	if s.o.narrow != nil {
		set, err = s.o.narrow(set)
	}
	s.keys.Store(set)
	s.fetched.Store(s.o.Now().Unix())
	return err
}

func (s *KeySource) read(ctx context.Context) ([]byte, error) {
	if s.file != "" {
		return auth.ReadFile(s.file, keySetMaxBytes)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, s.o.URL, nil)
	if err != nil {
		return nil, err
	}
	// The API server of Kubernetes offers only the type of RFC 7517.
	r.Header.Set("Accept", "application/jwk-set+json, application/json, */*;q=0.1")
	if s.o.setHeaders != nil {
		if err := s.o.setHeaders(r.Header); err != nil {
			return nil, err
		}
	}
	response, err := s.client.Do(r)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // the outer error quotes the URL, whose user or query may be a secret
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %d", response.StatusCode) // leave out the body, which is untrusted
	}
	return io.ReadAll(io.LimitReader(response.Body, keySetMaxBytes+1))
}

// Run refreshes the keys until ctx is done: in regular intervals, when a token names an
// unknown key, and with growing pauses after a failure.
func (s *KeySource) Run(ctx context.Context) {
	backoff := pace.Backoff{First: s.o.RetryBackoff, Max: s.o.RetryBackoffMax}
	var due, pausedUntil time.Time
	if set := s.keys.Load(); set != nil && len(set.keys) > 0 {
		due = time.Now().Add(s.o.Refresh)
	}
	for failures, isRequested := 0, false; ; {
		select {
		case <-ctx.Done():
			return
		case <-s.missing:
			// A request during the pause is served when the pause ends. If it were dropped, a token with a made-up key id
			// would keep a new key of the issuer unknown until a further login had failed.
			isRequested = true
			if pausedUntil.Before(due) {
				due = pausedUntil
			}
			continue
		case <-time.After(time.Until(due)):
		}
		if isRequested {
			isRequested, pausedUntil = false, time.Now().Add(s.o.missingPause)
		}
		wait := s.o.Refresh
		switch err := s.Load(ctx); {
		case ctx.Err() != nil:
			return
		case err != nil:
			failures++
			wait = backoff.After(failures)
			s.o.Logger.Warn("the issuer's keys could not be refreshed", "err", err, "retryMs", wait.Milliseconds(), "fetched", s.FetchedAt())
		default:
			failures = 0
		}
		due = time.Now().Add(wait)
	}
}

// RequestRefresh requests a refresh because a token names an unknown key. The refresh follows within missingPause.
func (s *KeySource) RequestRefresh() {
	select {
	case s.missing <- struct{}{}:
	default:
	}
}
