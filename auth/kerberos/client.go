package kerberos

import (
	"cmp"
	"context"
	"crypto/hmac"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

// acceptanceTime is how long a server may take to accept a ticket before the ticket counts as rejected. A SASL mechanism is not
// notified of a rejection, and some servers only close the connection. A wrong guess costs one login at the KDC.
const acceptanceTime = 500 * time.Millisecond

var (
	// ticketBackoff paces the requests for one server's ticket.
	ticketBackoff = pace.Backoff{First: 250 * time.Millisecond, Max: 8 * time.Second}
	// rejectedKeyBackoff paces logins with a key table that the KDC has rejected. Its maximum is that of Apache Kafka.
	rejectedKeyBackoff = pace.Backoff{First: 5 * time.Second, Max: time.Minute}
)

// ClientOptions specify how a client logs in: with a key table (keytab) and a principal, or with a ticket cache that kinit
// has filled.
type ClientOptions struct {
	Krb5Conf    string // path of krb5.conf
	ServiceName string // first part of the brokers' principals, usually kafka
	Keytab      string // path of a key table; if empty, the ticket cache is used
	Principal   string // the principal to use with the key table: alice@REALM or alice/host@REALM
	TicketCache string // path of a ticket cache; if empty, the user's default cache is used
}

// Client logs in to servers with GSSAPI, as the principal from its key table or ticket cache. Any number of goroutines may use it.
//
// It never renews a ticket. It replaces one that is old or was not accepted, with what its files hold then. Until that
// succeeds, it uses the old ticket as long as that is valid.
type Client struct {
	options   ClientOptions
	rotations kdcRotations

	mu      sync.Mutex         // a leaf
	servers map[string]*server // by host

	loginMu    sync.Mutex // a leaf; held during a login at the KDC, so that the requests for all servers share one
	account    *account
	tgt        *ticket
	loginErr   error // of the last login
	rejections int   // logins in a row that have failed with ErrKeyRejected
	nextLogin  time.Time
}

// server is the state of the logins at one host. Client.mu guards it.
type server struct {
	ticket     *ticket
	unaccepted time.Time // when the ticket was first sent since it was last accepted; zero if it was not

	pending     chan struct{} // closed when the running request for a ticket ends; nil if none runs
	err         error         // of the last request
	requests    int           // since a new ticket was last accepted
	nextRequest time.Time
}

// NewClient reads the key table or the ticket cache. It does not contact a KDC yet.
func NewClient(o ClientOptions) (*Client, error) {
	if err := checkFIPS(); err != nil {
		return nil, err
	}
	rotations := newKDCRotations(net.DefaultResolver)
	a, err := readAccount(o, rotations)
	if err != nil {
		return nil, err
	}
	c := &Client{options: o, rotations: rotations, account: a, servers: map[string]*server{}}
	for service, t := range a.cached {
		if host, ok := strings.CutPrefix(service, o.ServiceName+"/"); ok {
			c.servers[host] = &server{ticket: t}
		}
	}
	return c, nil
}

// Options returns the argument of NewClient.
func (c *Client) Options() ClientOptions { return c.options }

// Name implements sasl.Mechanism.
func (c *Client) Name() string { return auth.MechanismGSSAPI }

// Authenticate implements sasl.Mechanism. The address of the server may have a port.
func (c *Client) Authenticate(ctx context.Context, address string) (sasl.Session, []byte, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	host = strings.ToLower(strings.TrimSuffix(host, ".")) // as in Java and MIT Kerberos
	t, err := c.takeTicket(ctx, host)
	if err != nil {
		return nil, nil, fmt.Errorf("get a ticket for %s/%s: %w", c.options.ServiceName, host, err)
	}
	token, err := t.initialToken()
	if err != nil {
		return nil, nil, err
	}
	return &clientSession{key: t.key, accepted: func() { c.noteAccepted(host, t) }}, token, nil
}

// takeTicket returns the ticket to send to a host.
func (c *Client) takeTicket(ctx context.Context, host string) (*ticket, error) {
	if pending, hasValid := c.replaceIfDue(host); pending != nil {
		var patience <-chan time.Time
		if hasValid {
			patience = time.After(acceptanceTime)
		}
		select {
		case <-pending:
		case <-patience:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", ErrNoKDC, ctx.Err())
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s, now := c.servers[host], time.Now()
	if s.err != nil && !s.ticket.isValid(now) {
		return nil, s.err
	}
	if s.unaccepted.IsZero() {
		s.unaccepted = now
	}
	return s.ticket, nil
}

// replaceIfDue starts the request for a new ticket if one is needed, and the backoff allows it. The request outlives its caller, so
// that a slow KDC serves the next attempt. It ends by the time limit for each KDC.
func (c *Client) replaceIfDue(host string) (pending <-chan struct{}, hasValid bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, now := c.servers[host], time.Now()
	if s == nil {
		s = &server{}
		c.servers[host] = s
	}
	isRejected := !s.unaccepted.IsZero() && now.Sub(s.unaccepted) >= acceptanceTime
	mayRequest := s.pending == nil && !now.Before(s.nextRequest)
	if mayRequest && (isRejected || !s.ticket.isFresh(now)) {
		s.pending = make(chan struct{})
		go c.replace(s, host, isRejected)
	}
	return s.pending, s.ticket.isValid(now)
}

func (c *Client) replace(s *server, host string, afresh bool) {
	t, err := c.requestTicket(host, afresh)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		s.ticket, s.unaccepted = t, time.Time{}
	}
	s.requests++
	s.err, s.nextRequest = err, time.Now().Add(ticketBackoff.After(s.requests))
	close(s.pending)
	s.pending = nil
}

func (c *Client) noteAccepted(host string, t *ticket) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.servers[host]; s.ticket == t {
		s.unaccepted = time.Time{}
		if s.err == nil {
			s.requests, s.nextRequest = 0, time.Time{}
		}
	}
}

// recoverFromLibrary turns a panic into an error, because the library parses files and responses. It must be deferred.
func recoverFromLibrary(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("malformed Kerberos data: %v", r)
	}
}

// requestTicket asks the KDC for a host's ticket. With afresh it logs in again first, as it also does if the KDC rejects the request.
func (c *Client) requestTicket(host string, afresh bool) (t *ticket, err error) {
	defer recoverFromLibrary(&err)
	a, tgt, loginErr := c.logIn(afresh)
	if loginErr != nil && !tgt.isValid(time.Now()) {
		return nil, loginErr
	}
	t, err = a.requestHostTicket(tgt, c.options.ServiceName, host)
	switch {
	case err == nil, errors.Is(err, ErrNoKDC), errors.Is(err, ErrUnknownService):
		return t, err
	case afresh:
		return nil, cmp.Or(loginErr, err)
	}
	return c.requestTicket(host, true)
}

// logIn reads the files again, and replaces the ticket-granting ticket if it is old, or with afresh. After a failure it returns the
// error and the old ticket. If the files are not valid, their earlier content stays in use.
func (c *Client) logIn(afresh bool) (*account, *ticket, error) {
	c.loginMu.Lock()
	defer c.loginMu.Unlock()
	a, readErr := readAccount(c.options, c.rotations)
	if readErr == nil {
		if a.digest != c.account.digest {
			c.rejections, c.nextLogin = 0, time.Time{}
		}
		c.account = a
	}
	if !afresh && c.tgt.isFresh(time.Now()) {
		return c.account, c.tgt, nil
	}
	if time.Now().Before(c.nextLogin) {
		return c.account, c.tgt, c.loginErr
	}
	tgt, err := c.account.logIn()
	pause := ticketBackoff.First
	switch {
	case err == nil:
		c.tgt, c.rejections = tgt, 0
	case errors.Is(err, ErrKeyRejected):
		c.rejections++
		pause = rejectedKeyBackoff.After(c.rejections)
	}
	if err != nil && readErr != nil {
		err = fmt.Errorf("%w; the files could not be read again: %v", err, readErr)
	}
	c.loginErr, c.nextLogin = err, time.Now().Add(pause)
	return c.account, c.tgt, err
}

// clientSession is the client's side of one GSSAPI exchange.
type clientSession struct {
	key      types.EncryptionKey
	accepted func() // called when the server has proved that it could read the ticket
	done     bool
}

// Challenge implements sasl.Session. The first call takes the broker's offer of security layers and chooses none, because
// TLS protects the connection. The next call returns true and an empty token.
func (s *clientSession) Challenge(token []byte) (done bool, response []byte, err error) {
	if s.done {
		return true, nil, nil
	}
	payload, err := s.unwrapOffer(token)
	if err != nil {
		return false, nil, fmt.Errorf("the broker's offer of security layers: %w", err)
	}
	s.accepted()
	if len(payload) != 4 || payload[0]&noSecurityLayer[0] == 0 {
		return false, nil, errors.New("the broker requires a Kerberos security layer, which is not supported; use TLS for encryption")
	}
	header := binary.BigEndian.AppendUint64([]byte{5, 4, 0, 0xff, 0, 0, 0, 0}, 0)
	sum, err := wrapChecksum(noSecurityLayer, header, s.key, usageInitiatorSeal)
	if err != nil {
		return false, nil, err
	}
	binary.BigEndian.PutUint16(header[4:], uint16(len(sum)))
	s.done = true
	return false, append(append(header, noSecurityLayer...), sum...), nil
}

func (s *clientSession) unwrapOffer(token []byte) ([]byte, error) {
	if len(token) < wrapHeaderSize || token[0] != 5 || token[1] != 4 || token[2] != wrapSentByAcceptor || token[3] != 0xff {
		return nil, errors.New("not an RFC 4121 per-message token")
	}
	extra := int(binary.BigEndian.Uint16(token[4:]))
	body := undoRightRotation(token[wrapHeaderSize:], int(binary.BigEndian.Uint16(token[6:])))
	if extra > len(body) {
		return nil, errors.New("the checksum is longer than the token")
	}
	payload := body[:len(body)-extra]
	sum, err := wrapChecksum(payload, token, s.key, usageAcceptorSeal)
	if err != nil {
		return nil, err
	}
	if !hmac.Equal(sum, body[len(payload):]) {
		return nil, errors.New("the checksum is wrong")
	}
	return payload, nil
}
