package auth

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"net"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/fips"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

const (
	// hashedMaxIterations limits the CPU time of one login to about half a second.
	hashedMaxIterations = 1_000_000
	hashedMinIterations = 10_000
	hashedSaltBytes     = 16

	// hashedMaxWaiting limits the logins that wait for their turn to hash a password. It applies to each pair of client network and
	// listener. A longer queue would be useless: the last of these logins already waits about as long as the authentication timeout.
	hashedMaxWaiting = 100
)

var errTooManyHashes = errors.New("too many logins from this address are waiting for password hashing")

// NewHashing returns the semaphore that limits how many passwords are hashed at a time: a quarter of the processors, but at least one.
// Clients cause this work before they are authenticated, so without a limit any client could use up the CPU. All user tables should share
// one semaphore.
func NewHashing() *limit.FairSemaphore {
	return limit.NewFairSemaphore(max(1, runtime.GOMAXPROCS(0)/4), hashedMaxWaiting)
}

// hashedPassword is a password that is stored only as a hash:
//
//	{pbkdf2-sha512}<iterations>$<salt in base64>$<hash in base64>
//
// The prefix may also be {pbkdf2-sha256}. Apache Kafka has no such feature and would use the whole text as the password.
type hashedPassword struct {
	newHash    func() hash.Hash
	iterations int
	salt, hash []byte
	last       atomic.Pointer[[sha256.Size]byte] // digest of the last correct password; a login with the same password skips PBKDF2
}

var passwordHashes = map[string]func() hash.Hash{"{pbkdf2-sha256}": sha256.New, "{pbkdf2-sha512}": sha512.New}

// HashPlainPassword hashes a password with PBKDF2 and SHA-512. The result can replace the password
// in the option user_<name> of a PlainLoginModule.
func HashPlainPassword(password string, iterations int) (string, error) {
	if iterations < hashedMinIterations || iterations > hashedMaxIterations {
		return "", fmt.Errorf("iterations must be between %d and %d", hashedMinIterations, hashedMaxIterations)
	}
	salt := make([]byte, hashedSaltBytes)
	rand.Read(salt)
	sum, err := pbkdf2.Key(sha512.New, password, salt, iterations, sha512.Size)
	if err != nil {
		return "", err
	}
	enc := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("{pbkdf2-sha512}%d$%s$%s", iterations, enc(salt), enc(sum)), nil
}

// ParsePlainUsers is like NewPlainUsers, but for tables that may hold hashed passwords. Its errors never contain any part of
// a password. The argument hashing comes from [NewHashing].
func ParsePlainUsers(options map[string]string, hashing *limit.FairSemaphore) (*PlainUsers, error) {
	u := NewPlainUsers(options)
	u.hashing = hashing
	for user := range u.digests {
		text := options["user_"+user]
		kind, rest, ok := strings.Cut(text, "}")
		newHash := passwordHashes[kind+"}"]
		if !ok || newHash == nil {
			continue
		}
		h, err := parseHashedPassword(newHash, rest)
		if err != nil {
			return nil, fmt.Errorf("the password of user %q begins with %s}: %w", user, kind, err)
		}
		delete(u.digests, user)
		if u.hashed == nil {
			u.hashed = map[string]*hashedPassword{}
		}
		u.hashed[user] = h
		// The password of an unknown user is checked against a dummy hash, so that a fast failure does not reveal that the user is
		// unknown. The dummy has the highest number of iterations in the table, and random bytes that no password matches.
		if u.dummyHash == nil || h.iterations > u.dummyHash.iterations {
			u.dummyHash = &hashedPassword{newHash: h.newHash, iterations: h.iterations, salt: h.salt, hash: make([]byte, len(h.hash))}
			rand.Read(u.dummyHash.hash)
		}
	}
	return u, nil
}

func parseHashedPassword(newHash func() hash.Hash, text string) (*hashedPassword, error) {
	parts := strings.Split(text, "$")
	if len(parts) != 3 {
		return nil, errors.New("expected <iterations>$<salt>$<hash> after the prefix")
	}
	iterations, err := strconv.Atoi(parts[0])
	if err != nil || iterations < hashedMinIterations || iterations > hashedMaxIterations {
		return nil, fmt.Errorf("iterations must be between %d and %d", hashedMinIterations, hashedMaxIterations)
	}
	h := &hashedPassword{newHash: newHash, iterations: iterations}
	var err2 error
	h.salt, err = base64.StdEncoding.DecodeString(parts[1])
	h.hash, err2 = base64.StdEncoding.DecodeString(parts[2])
	if err != nil || err2 != nil || len(h.salt) < 8 || len(h.hash) < 16 || len(h.hash) > 1024 {
		return nil, errors.New("salt or hash is not base64, or too short or too long")
	}
	if err := fips.CheckSalt(h.salt); err != nil {
		return nil, err
	}
	return h, nil
}

// verifyHashed reports whether password matches the hash h. got is the SHA-256 digest of password, for the comparison with h.last.
// Hashing is slow, so it runs through Peer.RunSlowWork, and waits for its turn at the semaphore u.hashing. verifyHashed returns an error if too
// many logins are already waiting, or if the connection is closed during the wait.
func (u *PlainUsers) verifyHashed(peer *Peer, h *hashedPassword, got [sha256.Size]byte, password []byte) (fits bool, err error) {
	if h.matchesCachedDigest(&got) {
		return true, nil
	}
	peer.DoCostly(func() {
		if !u.hashing.AcquireUnless(limit.ByNetwork(peer.Listener, peer.Address), peer.Gone) {
			err = errTooManyHashes
			if peer.isGone() {
				err = net.ErrClosed
			}
			return
		}
		defer u.hashing.Release()
		switch {
		case peer.isGone():
			err = net.ErrClosed
		case h.matchesCachedDigest(&got): // while this login waited, another one verified the same password
			fits = true
		default:
			var sum []byte
			sum, err = pbkdf2.Key(h.newHash, string(password), h.salt, h.iterations, len(h.hash))
			fits = err == nil && subtle.ConstantTimeCompare(sum, h.hash) == 1
		}
	})
	if fits {
		h.last.Store(&got)
	}
	return fits, err
}

// matchesCachedDigest reports whether this is the digest of the last correct password.
func (h *hashedPassword) matchesCachedDigest(got *[sha256.Size]byte) bool {
	last := h.last.Load()
	return last != nil && subtle.ConstantTimeCompare(got[:], last[:]) == 1
}
