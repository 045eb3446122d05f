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

// plainMaxTokenBytes allows three names of 1,000 characters; RFC 4616 asks for 255 octets.
const plainMaxTokenBytes = 4 << 10

// PlainVerifier checks the passwords of users. The check takes as long for a user that does not exist as for
// a wrong password. An error means that the password could not be checked now.
type PlainVerifier interface {
	VerifyPlain(peer *Peer, user string, password []byte) (bool, error)
}

// PlainUsers is the user table of a PlainLoginModule.
type PlainUsers struct {
	key         [sha256.Size]byte // random; mixed into each digest, so that digests differ between processes
	digests     map[string][sha256.Size]byte
	dummyDigest [sha256.Size]byte // a random digest to compare with if the user does not exist

	hashed  map[string]*hashedPassword // users whose password is stored only as a hash
	costly  *hashedPassword            // a dummy hash, see VerifyPlain; nil if no password is hashed
	hashing *limit.FairSemaphore       // limits concurrent hash computations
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

// digest returns a digest of a password. All digests have one length, so comparing them takes
// the same time for all passwords.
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
	if u.costly == nil {
		return false, nil
	}
	// Compute a dummy hash. If a wrong password failed faster here than for a user with a hashed password, the timing would
	// reveal which users exist.
	_, err := u.verifyHashed(peer, u.costly, got, password)
	return false, err
}

// Directory checks the passwords of accounts.
type Directory interface {
	// IsLocal reports whether a name is that of a local user, whose password must not go to the directory.
	IsLocal(user string) bool
	// LogIn returns the identity of an account, with a Validity. An error is a [Failure].
	LogIn(peer *Peer, user, password string) (*Identity, error)
}

// Plain is the mechanism PLAIN (RFC 4616).
type Plain struct {
	// Directory checks the names that are not local. It may be nil, and is set before the first exchange.
	Directory Directory

	verifier PlainVerifier
}

// NewPlain returns the mechanism. It asks the verifier about each password.
func NewPlain(verifier PlainVerifier) *Plain { return &Plain{verifier: verifier} }

// Name returns PLAIN.
func (*Plain) Name() string { return MechanismPlain }

// MaxTokenBytes bounds authorization id, user and password together.
func (*Plain) MaxTokenBytes() int { return plainMaxTokenBytes }

// Start begins an exchange.
func (p *Plain) Start(peer Peer) Exchange { return &plainExchange{p, peer} }

type plainExchange struct {
	*Plain
	peer Peer
}

// Step takes the only token, [authzid] NUL authcid NUL passwd. The error messages are the same as Apache Kafka's.
func (e *plainExchange) Step(token []byte) (Step, error) {
	parts := bytes.SplitN(token, []byte{0}, 4)
	if len(parts) != 3 {
		return Step{}, &Failure{Message: fmt.Sprintf("Invalid SASL/PLAIN response: expected 3 tokens, got %d", len(parts))}
	}
	authzid, user, password := parts[0], string(parts[1]), parts[2]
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
		return Step{}, &Failure{Message: differentAuthorizationID, Reason: fmt.Errorf("user %.128q requested a different authorization id, %.128q", user, authzid)}
	}
	return Step{Token: []byte{}, Done: who}, nil
}

// logIn checks a password. The name alone decides where: a failed local login does not go on to the directory.
func (e *plainExchange) logIn(user string, password []byte) (*Identity, error) {
	users, isTable := e.verifier.(*PlainUsers)
	isInTable := isTable && users.has(user)
	checked, rejection := user, e.peer.CheckAdmission(User(user))
	if rejection != nil {
		checked = "" // no user has this name, so the check takes as long for the right password as for a wrong one
	} else if !isInTable && e.Directory != nil && !e.Directory.IsLocal(user) {
		return e.logInAtDirectory(user, password)
	}
	fits, err := e.verifier.VerifyPlain(&e.peer, checked, password)
	switch {
	case err != nil:
		return nil, &Failure{Reason: err, Retriable: true}
	case rejection != nil:
		return nil, invalidPasswordFailure(rejection)
	case !fits:
		failure := invalidPasswordFailure(fmt.Errorf("unknown user %.128q or wrong password", user))
		if isInTable {
			failure.User = User(user)
		}
		return nil, failure
	}
	return &Identity{Principal: User(user), Mechanism: MechanismPlain}, nil
}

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
