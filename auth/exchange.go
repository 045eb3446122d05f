package auth

import (
	"errors"
	"net/netip"
	"time"
)

// Names of the mechanisms.
const (
	MechanismPlain       = "PLAIN"
	MechanismScramSHA256 = "SCRAM-SHA-256"
	MechanismScramSHA512 = "SCRAM-SHA-512"
	MechanismGSSAPI      = "GSSAPI"
	MechanismOAuthBearer = "OAUTHBEARER"
)

// Peer is what the broker knows of a client before it authenticates.
type Peer struct {
	Listener string
	Address  netip.Addr
	TLS      bool
	// RunSlowWork runs slow or blocking work, such as hashing a password, and returns when the work is done. The broker limits how many
	// authentication steps run at a time, so slow work inside a step would delay the logins of other clients. RunSlowWork runs the work outside
	// that limit. If it is nil, the work runs directly.
	RunSlowWork func(work func())
	// Gone is closed when the connection is closed. It may be nil.
	Gone <-chan struct{}
	// Admit returns an error for a principal that must not log in here. The mechanism then fails as it does for an unknown
	// user, so the client does not learn whether its credential was right. If Admit is nil, every principal may log in.
	Admit func(Principal) error
}

// CheckAdmission calls p.Admit, unless it is nil. Each mechanism calls it before it returns an identity.
func (p *Peer) CheckAdmission(who Principal) error {
	if p.Admit == nil {
		return nil
	}
	return p.Admit(who)
}

// isGone reports whether the connection has been closed.
func (p *Peer) isGone() bool {
	select {
	case <-p.Gone:
		return true
	default:
		return false
	}
}

// DoCostly runs slow or blocking work through p.RunSlowWork, unless that is nil.
func (p *Peer) DoCostly(work func()) {
	if p.RunSlowWork == nil {
		work()
		return
	}
	p.RunSlowWork(work)
}

// Identity describes a client that has authenticated successfully.
type Identity struct {
	Principal Principal
	Mechanism string
	// Validity returns an error once the password or the account of this login is no longer valid, which ends the session. It is nil if
	// the credential is not checked again after the login.
	Validity Validity
	// ExpiresAt is when the credential, and with it the session, expires. Zero means never.
	ExpiresAt time.Time
	// TokenID is the id of the delegation token that was used, else "". Principal is then
	// the token's owner.
	TokenID string
	// ScramKey is the stored key that matched the client's proof in a SCRAM login. During a password change, a user can have an old and a
	// new password, and the key shows which of them the client has used.
	ScramKey Secret
	// ByOldPassword is true if, at the time of the login, ScramKey belonged to the user's old password.
	ByOldPassword bool
	// HasOldPassword reports whether ScramKey belongs to the user's old password now. It is nil if the credential cannot become one.
	HasOldPassword func() bool
}

// TokenAuthenticated reports whether the client has logged in with a delegation token. Such a session may not create or renew tokens.
func (i *Identity) TokenAuthenticated() bool { return i.TokenID != "" }

// Mechanism is the server's side of a SASL mechanism. It creates an [Exchange] for each authentication attempt.
type Mechanism interface {
	// Name is the mechanism's name as it appears in SaslHandshake.
	Name() string
	// MaxTokenBytes is the size limit of a client's token (a SASL message). A larger token fails without being parsed.
	MaxTokenBytes() int
	// Start begins the exchange with one client.
	Start(peer Peer) Exchange
}

// Exchange is the server's side of one SASL exchange. It ends with the first Step that returns an identity or an error, and
// must not be used afterwards.
type Exchange interface {
	// Step takes the client's next token, and does not keep it. An error is always a
	// *Failure.
	Step(token []byte) (Step, error)
}

// Step is an exchange's response to one token.
type Step struct {
	// Token is the token to send to the client. When tokens are sent as bare frames (SaslHandshake v0), an empty token is
	// sent as an empty frame, and a nil token is not sent at all.
	Token []byte
	// Done is the authenticated identity, and ends the exchange. If it is nil, the exchange expects another token.
	Done *Identity
	// Rejected is set if the login has failed, and Token is the message that tells the client so. It holds the reason. [Exchange.Step]
	// returns its error only later, when the client acknowledges that message. But the client may close the connection instead, and the
	// broker would then never learn the reason without this field.
	Rejected error
}

// Failure is the reason why a client could not be authenticated. Only Message may reach the client.
type Failure struct {
	// Message goes to the client with SASL_AUTHENTICATION_FAILED. If it is empty, the client
	// gets a general sentence that names only the mechanism.
	Message string
	// Reason is for the broker's log. It must not quote a name from the client unless an account has that name; see User.
	Reason error
	// User is the principal whose password was wrong. It is zero if the user does not exist. An unknown name must not be shown as a user,
	// because it may be a password that a person has typed into the wrong field.
	User Principal
	// Tried is the user name that the client has sent, whether or not the user exists. Only the audit log may get it, which hides it
	// unless the reason is an [AccountError].
	Tried string
	// Retriable means that the broker closes the connection without a response, so that the client tries again with the same credentials.
	// Some Kerberos errors are retriable, for example.
	Retriable bool
	// IsOutage is true for a retriable failure that happened because a user directory or a token issuer is down. The client is not at
	// fault then. So the node reports the outage itself to operators, and does not count a failed login for this client.
	IsOutage bool

	isMessagePrivate bool // Message quotes a name that no account need have, so Error leaves it out
}

func (f *Failure) Error() string {
	switch {
	case f.Reason == nil:
		return f.Message
	case f.Message == "", f.isMessagePrivate:
		return f.Reason.Error()
	}
	return f.Message + ": " + f.Reason.Error()
}

// AccountError is the reason of a failed login whose name is that of a local user, or of an account of a directory.
type AccountError struct {
	Account Principal
	Reason  error
}

func (e *AccountError) Error() string { return e.Reason.Error() }

// Unwrap returns the reason.
func (e *AccountError) Unwrap() error { return e.Reason }

// TriedUser returns the user whose login has failed with err, such as User:alice, or "" if the client has named none. For an account
// of a directory it returns the principal of its successful logins, so that one search of the audit log finds both. Unless exists is
// true, the name may be a password.
func TriedUser(err error) (user string, exists bool) {
	if e, ok := errors.AsType[*AccountError](err); ok {
		return e.Account.String(), true
	}
	if f, ok := errors.AsType[*Failure](err); ok && f.Tried != "" {
		return User(f.Tried).String(), false
	}
	return "", false
}

// withTriedUser returns err with [Failure.Tried], if it is a Failure. It makes a copy, because a directory may return the same
// error for many logins.
func withTriedUser(err error, user string) error {
	f, isFailure := err.(*Failure) //nolint:errorlint // a copy of a wrapped Failure would lose the wrapper
	if !isFailure {
		return err
	}
	named := *f
	named.Tried = user
	return &named
}

// IsRetriable reports whether err is a retriable [Failure].
func IsRetriable(err error) bool {
	f, ok := errors.AsType[*Failure](err)
	return ok && f.Retriable
}

// Unwrap returns the reason.
func (f *Failure) Unwrap() error { return f.Reason }
