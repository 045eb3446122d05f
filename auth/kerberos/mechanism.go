package kerberos

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
)

const (
	// maxTokenBytes leaves room for tickets with a lot of authorization data, such as a large Active Directory issues.
	maxTokenBytes = 62 << 10
	// replayLimit limits how many authenticators are remembered per client, at about 70 bytes each. The limit for all
	// clients together is twice as high.
	replayLimit = 500_000

	defaultClockSkew = 5 * time.Minute
)

// Options configure a Mechanism.
type Options struct {
	// Principal is the service's name, e.g. kafka/broker1.example.com@EXAMPLE.COM, as in the principal option of the
	// Krb5LoginModule. A ticket must be encrypted with one of its keys, and may be for any name that shares the key.
	Principal string
	// Keytab is the content of the key table.
	Keytab []byte
	// KeytabPath is the file of the key table, if it can change. It is also read for a ticket that no known key decrypts.
	KeytabPath string
	// Rules map names to users.
	Rules *Rules
	// UsesPAC makes the principal the account in the ticket's PAC, with its groups. Rules do not apply then.
	UsesPAC bool
	// LookUp completes the identity of a client from a directory, or returns an [auth.Failure]. It may be nil. It is not called for
	// the other hosts of this service, which are nodes.
	LookUp func(peer *auth.Peer, client Name, who auth.Identity) (auth.Identity, error)
	// ClockSkew is how far a client's clock may be off. The default is 5 minutes.
	ClockSkew time.Duration
	// PermittedTypes restricts the encryption types of tickets and sessions. If it is empty, all AES types are permitted.
	PermittedTypes []int32
	// Conf has the paths between realms that [capaths] allows besides their hierarchy. It may be nil.
	Conf *Conf
	// Replays is the replay cache shared with other mechanisms of the same service. If it is nil, a new one is created.
	Replays *ReplayCache
	// Now defaults to time.Now.
	Now func() time.Time
}

// Mechanism is GSSAPI with Kerberos.
type Mechanism struct {
	// These fields do not change after New.
	service Name
	rules   *Rules
	usesPAC bool
	lookUp  func(*auth.Peer, Name, auth.Identity) (auth.Identity, error)
	skew    time.Duration
	etypes  []int32
	conf    *Conf
	now     func() time.Time
	path    string // of the key table

	reading sync.Mutex // serializes readCurrentKeys
	keys    atomic.Pointer[serviceKeys]
	keytab  atomic.Pointer[[sha256.Size]byte] // digest of the key table that the keys came from
	replays *ReplayCache
}

// New makes the mechanism. It fails if the key table has no usable key of the principal.
func New(options Options) (*Mechanism, error) {
	if err := checkFIPS(); err != nil {
		return nil, err
	}
	service, err := ParseName(options.Principal)
	if err != nil {
		return nil, err
	}
	m := &Mechanism{
		service: service, rules: options.Rules, usesPAC: options.UsesPAC, lookUp: options.LookUp, skew: options.ClockSkew,
		etypes:  options.PermittedTypes,
		conf:    options.Conf,
		now:     options.Now,
		path:    options.KeytabPath,
		replays: options.Replays,
	}
	if m.replays == nil {
		m.replays = NewReplayCache()
	}
	if m.rules == nil {
		return nil, errors.New("auth_to_local rules are missing")
	}
	if m.skew <= 0 {
		m.skew = defaultClockSkew
	}
	if m.now == nil {
		m.now = time.Now
	}
	if err := m.SetKeytab(options.Keytab); err != nil {
		return nil, err
	}
	return m, nil
}

// ReadKeytab returns the bytes of a key table in a file, for SetKeytab.
func ReadKeytab(path string) ([]byte, error) { return auth.ReadFile(path, 4<<20) }

// SetKeytab replaces the keys by those of a new key table. If the table is not valid, the old keys
// stay. Key tables keep older versions of a key, so tickets that were issued before still work.
func (m *Mechanism) SetKeytab(data []byte) error {
	keys, err := parseKeytab(data, m.service)
	if err != nil {
		return err
	}
	digest := sha256.Sum256(data)
	m.keys.Store(&keys)
	m.keytab.Store(&digest)
	return nil
}

// KeyVersion returns the highest key version (kvno) that is held, for metrics.
func (m *Mechanism) KeyVersion() int { return (*m.keys.Load())[0].version }

// Name returns GSSAPI.
func (*Mechanism) Name() string { return auth.MechanismGSSAPI }

// MaxTokenBytes bounds a token.
func (*Mechanism) MaxTokenBytes() int { return maxTokenBytes }

// Start begins an exchange.
func (m *Mechanism) Start(peer auth.Peer) auth.Exchange { return &exchange{m: m, peer: peer} }

// exchangeStage is what an exchange waits for.
type exchangeStage int8

const (
	expectTicket exchangeStage = iota
	expectEmpty                // after the AP-REP: the initiator sends an empty token, and our offer follows
	expectChoice               // after our offer
	ended
)

// noSecurityLayer is our offer of security layers, and the only choice that a client can make (RFC 4752). It consists of a
// bit mask of layers and three bytes of buffer size.
var noSecurityLayer = []byte{1, 0, 0, 0}

type exchange struct {
	m    *Mechanism
	peer auth.Peer

	stage    exchangeStage
	context  securityContext
	identity auth.Identity
	sequence uint64 // sequence number of the next token that we send
}

// Step takes the next token:
//
//	mutual:     AP-REQ -> AP-REP;  empty -> offer;  choice -> done
//	otherwise:  AP-REQ -> offer;   choice -> done
//
// An AP-REP is sent if and only if the initiator asked for it. Clients fail both on a missing and on an unexpected one.
func (e *exchange) Step(token []byte) (step auth.Step, err error) {
	defer func() {
		// Much of this code is an unmaintained library that parses bytes from unauthenticated clients, so recover from
		// panics.
		if r := recover(); r != nil {
			e.stage = ended
			step, err = auth.Step{}, &auth.Failure{Reason: fmt.Errorf("panic on a token: %v", r)}
		}
	}()
	return e.step(token)
}

func (e *exchange) step(token []byte) (auth.Step, error) {
	var response []byte
	var err error
	at := e.stage
	e.stage = ended
	switch at {
	case expectTicket:
		response, err = e.handleTicket(token)
	case expectEmpty:
		if len(token) != 0 {
			return auth.Step{}, authFailuref("got a token of %d bytes, expected an empty one", len(token))
		}
		response, err = e.offerSecurityLayers()
	case expectChoice:
		return e.handleLayerChoice(token)
	default:
		return auth.Step{}, authFailuref("unexpected token after the exchange was complete")
	}
	if err != nil {
		var failure *auth.Failure
		if !errors.As(err, &failure) {
			err = &auth.Failure{Reason: err}
		}
		return auth.Step{}, err
	}
	return auth.Step{Token: response}, nil
}

func authFailuref(format string, args ...any) *auth.Failure {
	return &auth.Failure{Reason: fmt.Errorf(format, args...)}
}

// handleTicket handles the AP-REQ, which authenticates the client, and returns the next token: an AP-REP
// if the client asked for one, otherwise the offer of security layers.
func (e *exchange) handleTicket(token []byte) ([]byte, error) {
	context, err := e.m.acceptInitialToken(token, e.peer)
	if err != nil {
		return nil, err
	}
	if e.identity, err = e.m.identityOf(&context); err != nil {
		return nil, err
	}
	e.context = context
	if !context.mutual {
		e.sequence = context.initiatorSequence
		return e.offerSecurityLayers()
	}
	var random [4]byte
	rand.Read(random[:])
	e.sequence = uint64(binary.BigEndian.Uint32(random[:]) & 0x3fffffff)
	response, err := context.buildAPRep(e.sequence)
	if err != nil {
		return nil, err
	}
	e.stage = expectEmpty
	return response, nil
}

// identityOf returns the identity of a client. The session of an account ends with its ticket, which has its groups. That time
// includes the clock skew, so a client whose ticket is about to expire need not re-authenticate at ever shorter intervals.
func (m *Mechanism) identityOf(c *securityContext) (auth.Identity, error) {
	if m.usesPAC {
		return auth.Identity{Principal: c.account, Mechanism: auth.MechanismGSSAPI, ExpiresAt: c.expiresAt}, nil
	}
	user, err := m.rules.User(c.client)
	return auth.Identity{Principal: auth.User(user), Mechanism: auth.MechanismGSSAPI}, err
}

func (e *exchange) offerSecurityLayers() ([]byte, error) {
	token, err := wrapToken(noSecurityLayer, e.context.key, e.sequence)
	if err != nil {
		return nil, err
	}
	e.stage = expectChoice
	return token, nil
}

// handleLayerChoice reads the client's last token: the security layer that it chose and the name that it wants to act under. That name
// must be empty, the client's Kerberos principal, or its mapped user name. The name of this service is accepted too, because
// kafka-python sends that. Whichever name it sends, the client is authenticated as its mapped user.
func (e *exchange) handleLayerChoice(token []byte) (auth.Step, error) {
	payload, err := unwrapInitiatorToken(token, e.context.key)
	if err != nil {
		return auth.Step{}, &auth.Failure{Reason: fmt.Errorf("choice of a security layer: %w", err)}
	}
	if len(payload) < 4 || payload[0] != noSecurityLayer[0] {
		return auth.Step{}, authFailuref("the client chose a security layer that was not offered")
	}
	switch authzid := string(payload[4:]); authzid {
	case "", e.identity.Principal.Name, e.context.client.String(), e.m.service.Service + "@" + e.m.service.Host, e.context.service:
	default:
		if !e.m.usesPAC { // an account has more names than its ticket shows
			return auth.Step{}, authFailuref("%v requested a different authorization id", e.context.client)
		}
	}
	if err := e.peer.CheckAdmission(e.identity.Principal); err != nil {
		return auth.Step{}, &auth.Failure{Reason: err}
	}
	client, own := e.context.client, e.m.service
	isNode := client.Host != "" && client.Service == own.Service && client.Realm == own.Realm
	if e.m.lookUp != nil && !isNode {
		if e.identity, err = e.m.lookUp(&e.peer, client, e.identity); err != nil {
			return auth.Step{}, err
		}
	}
	return auth.Step{Done: new(e.identity)}, nil
}
