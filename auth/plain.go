package auth

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// plainMaxTokenBytes leaves room for 1,000 characters in each of the token's three fields. RFC 4616 requires only 255 bytes for
// each.
const plainMaxTokenBytes = 4 << 10

// PlainVerifier checks a user's password. The check must take as long for an unknown user as for a wrong password, so that its
// duration does not reveal which users exist. A wrong password is not an error: an error means that the password could not be
// checked at the moment.
type PlainVerifier interface {
	VerifyPlain(peer *Peer, user string, password []byte) (bool, error)
}

// PlainUsers is a [PlainVerifier] for the users that are listed in the JAAS options of a PlainLoginModule.
type PlainUsers struct {
	key         [sha256.Size]byte            // random; mixed into each digest, so that digests differ between processes
	digests     map[string][sha256.Size]byte // for each user whose password is configured in clear text, the digest of the password
	dummyDigest [sha256.Size]byte            // a random digest to compare with if the user does not exist

	hashed    map[string]*hashedPassword // users whose password is stored only as a hash
	dummyHash *hashedPassword            // a dummy hash, see VerifyPlain; nil if no password is hashed
	hashing   *limit.FairSemaphore       // limits concurrent hash computations
}

// NewPlainUsers reads the options of a PlainLoginModule: each user_<name> is the password of a user. Other options, such as
// username and password, are ignored.
func NewPlainUsers(options map[string]string) *PlainUsers {
	u := &PlainUsers{digests: make(map[string][sha256.Size]byte)}
	rand.Read(u.key[:])
	rand.Read(u.dummyDigest[:])
	for name, password := range options {
		if user, ok := strings.CutPrefix(name, "user_"); ok && user != "" && password != "" {
			u.digests[user] = u.digest([]byte(password))
		}
	}
	return u
}

// Len returns the number of users.
func (u *PlainUsers) Len() int { return len(u.digests) + len(u.hashed) }

func (u *PlainUsers) has(user string) bool {
	_, hasDigest := u.digests[user]
	return hasDigest || u.hashed[user] != nil
}

// digest returns a keyed digest of a password. We compare digests instead of passwords because all digests have the same length,
// so the comparison takes the same time for every password.
func (u *PlainUsers) digest(password []byte) [sha256.Size]byte {
	h := sha256.New()
	h.Write(u.key[:])
	h.Write(password)
	return [sha256.Size]byte(h.Sum(nil))
}

// VerifyPlain reports whether the password is the user's.
func (u *PlainUsers) VerifyPlain(peer *Peer, user string, password []byte) (bool, error) {
	got := u.digest(password)
	if h := u.hashed[user]; h != nil {
		return u.verifyHashed(peer, h, got, password)
	}
	want, known := u.digests[user]
	if !known {
		want = u.dummyDigest
	}
	if subtle.ConstantTimeCompare(got[:], want[:]) == 1 && known {
		return true, nil
	}
	if u.dummyHash == nil {
		return false, nil
	}
	// The login has failed, but we compute a dummy hash before we say so. A wrong password takes that long for a user whose password is
	// hashed. If other failures were faster, a client could find out from the timing which of those users exist.
	_, err := u.verifyHashed(peer, u.dummyHash, got, password)
	return false, err
}

// Directory checks the passwords of accounts, which are the users of an LDAP directory; see [AccountType].
type Directory interface {
	// IsLocal reports whether the name belongs to a user that the cluster itself defines. The password of such a local user must
	// not be sent to the directory.
	IsLocal(user string) bool
	// LogIn checks the password at the directory and returns the account's identity, with its Validity set. An error is always a
	// [Failure].
	LogIn(peer *Peer, user, password string) (*Identity, error)
}

// Plain is the mechanism PLAIN (RFC 4616).
type Plain struct {
	// Directory checks the passwords of users that are not local. It may be nil. It must not be changed after the first exchange
	// has begun.
	Directory Directory

	verifier PlainVerifier
}

// NewPlain returns a PLAIN mechanism that checks passwords with verifier.
func NewPlain(verifier PlainVerifier) *Plain { return &Plain{verifier: verifier} }

// Name returns PLAIN.
func (*Plain) Name() string { return MechanismPlain }

// MaxTokenBytes limits the total size of the authorization id, the user name and the password.
func (*Plain) MaxTokenBytes() int { return plainMaxTokenBytes }

// Start begins an exchange.
func (p *Plain) Start(peer Peer) Exchange { return &plainExchange{p, peer} }

type plainExchange struct {
	*Plain
	peer Peer
}

// Step handles the only token of PLAIN, which has the form [authorization id] NUL user NUL password. The error messages are the
// same as Apache Kafka's.
func (e *plainExchange) Step(token []byte) (_ Step, err error) {
	parts := bytes.SplitN(token, []byte{0}, 4)
	if len(parts) != 3 {
		return Step{}, &Failure{Message: fmt.Sprintf("Invalid SASL/PLAIN response: expected 3 tokens, got %d", len(parts))}
	}
	authzid, user, password := parts[0], string(parts[1]), parts[2]
	defer func() { err = withTriedUser(err, user) }()
	switch {
	case user == "":
		return Step{}, &Failure{Message: "Authentication failed: username not specified"}
	case len(password) == 0:
		return Step{}, &Failure{Message: "Authentication failed: password not specified"}
	case !utf8.Valid(token):
		return Step{}, invalidPasswordFailure(errors.New("the token is not UTF-8"))
	}
	who, err := e.logIn(user, password)
	if err != nil {
		return Step{}, err
	}
	if len(authzid) > 0 && string(authzid) != user {
		// This comes after the password check, so that a client without the password learns nothing from it.
		return Step{}, &Failure{Message: differentAuthorizationID, Reason: &AccountError{Account: who.Principal.WithoutGroups(),
			Reason: fmt.Errorf("user %.128q requested a different authorization id", user)}}
	}
	return Step{Token: []byte{}, Done: who}, nil
}

// logIn checks a password, either locally or at the directory. The user name alone decides which of the two is asked. If the
// local check fails, the password is not tried at the directory.
func (e *plainExchange) logIn(user string, password []byte) (*Identity, error) {
	users, isTable := e.verifier.(*PlainUsers)
	isInTable := isTable && users.has(user)
	checked, rejection := user, e.peer.CheckAdmission(User(user))
	if rejection != nil {
		// This user may not log in here, and the client must not learn whether its password was right. So we check the password
		// against the empty name, which no user has. That check takes the same time for every password.
		checked = ""
	} else if !isInTable && e.Directory != nil && !e.Directory.IsLocal(user) {
		return e.logInAtDirectory(user, password)
	}
	fits, err := e.verifier.VerifyPlain(&e.peer, checked, password)
	switch {
	case err != nil:
		return nil, &Failure{Reason: err, Retriable: true}
	case rejection != nil:
		return nil, invalidPasswordFailure(&AccountError{Account: User(user), Reason: rejection}) // the settings name it
	case !fits && isInTable:
		wrong := &AccountError{Account: User(user), Reason: fmt.Errorf("user %.128q has sent a wrong password", user)}
		return nil, &Failure{Message: invalidPassword, Reason: wrong, User: User(user)}
	case !fits:
		return nil, invalidPasswordFailure(errors.New("PLAIN has no such user"))
	}
	return &Identity{Principal: User(user), Mechanism: MechanismPlain}, nil
}

// logInAtDirectory lets the directory check a password. If the directory rejects the login, the client gets the same message as
// for a wrong local password.
func (e *plainExchange) logInAtDirectory(user string, password []byte) (*Identity, error) {
	who, err := e.Directory.LogIn(&e.peer, user, string(password))
	if failure, ok := errors.AsType[*Failure](err); ok {
		if !failure.Retriable {
			failure.Message = invalidPassword
		}
		return nil, failure
	}
	if err == nil {
		err = e.peer.CheckAdmission(who.Principal)
	}
	if err != nil {
		return nil, invalidPasswordFailure(err)
	}
	return who, nil
}

const invalidPassword = "Authentication failed: Invalid username or password"

func invalidPasswordFailure(reason error) *Failure {
	return &Failure{Message: invalidPassword, Reason: reason}
}

// differentAuthorizationID is Kafka's message for a client that asks to act as a user other than the one it authenticated
// as.
const differentAuthorizationID = "Authentication failed: Client requested an authorization id that is different from username"
