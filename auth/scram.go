package auth

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"io"
	"math/big"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	// scramMinIterations is Kafka's minimum; a stored credential with fewer iterations is rejected.
	scramMinIterations = 4096
	// scramMaxTokenBytes limits the size of a client's message. Real clients send much less.
	scramMaxTokenBytes = 4 << 10
	// scramNonceBytes is the number of random bytes in the server's half of the nonce.
	scramNonceBytes = 24
)

// ScramHash identifies one of Kafka's two SCRAM mechanisms. The values are the numbers that Kafka's protocol uses.
type ScramHash int8

// The SCRAM mechanisms.
const (
	ScramSHA256 ScramHash = 1
	ScramSHA512 ScramHash = 2
)

// Mechanism returns the mechanism's name.
func (h ScramHash) Mechanism() string {
	if h == ScramSHA256 {
		return MechanismScramSHA256
	}
	return MechanismScramSHA512
}

// Size returns the length of the keys.
func (h ScramHash) Size() int {
	if h == ScramSHA256 {
		return sha256.Size
	}
	return sha512.Size
}

func (h ScramHash) new() hash.Hash {
	if h == ScramSHA256 {
		return sha256.New()
	}
	return sha512.New()
}

// ScramCredential is what a broker stores instead of a user's password (RFC 5802). The broker verifies the client's proof with
// StoredKey. With ServerKey it signs its last message, which shows the client that the broker knows the credential.
type ScramCredential struct {
	Salt       []byte
	StoredKey  []byte
	ServerKey  []byte
	Iterations int32
	// OldStoredKey and OldServerKey are the keys of the user's previous password, if that password is still accepted after a
	// change. Otherwise they are nil. Both passwords have the same salt, because the server must send the salt before it knows
	// which password the client has.
	OldStoredKey, OldServerKey []byte
}

// isUsable reports whether a client can log in with the credential.
func (c *ScramCredential) isUsable(h ScramHash) bool {
	return len(c.Salt) > 0 && len(c.StoredKey) == h.Size() && len(c.ServerKey) == h.Size() && c.Iterations >= scramMinIterations
}

// DelegationTokenLogin holds the data of a delegation token that a SCRAM exchange needs.
type DelegationTokenLogin struct {
	Owner      Principal
	ExpiresAt  time.Time
	Credential ScramCredential
}

// ScramOptions configure a Scram.
type ScramOptions struct {
	Hash ScramHash
	// Credential looks up a user's credential. The name comes from a client that is not yet authenticated.
	Credential func(user string) (ScramCredential, bool)
	// IsUser reports whether a user has a credential for any hash. The reason of a failure names only such a user. It may be nil.
	IsUser func(user string) bool
	// Token looks up a delegation token by its id, which comes from a client that is not yet authenticated. It is nil if
	// tokens are not enabled.
	Token func(id string) (DelegationTokenLogin, bool)
	// Iterations returns the iteration count that the broker shows for users that do not exist.
	// It should match the count of most existing users. If the function is nil or returns less than 4096, 4096 is used.
	Iterations func() int32
	// Pepper is the secret from which fake salts are derived. The broker sends a fake salt for a user that does not exist, so that
	// clients cannot find out which users exist. A fake salt would be recognized if it differed between attempts, so all brokers of a
	// cluster should have the same Pepper. If Pepper is empty, a random secret is used.
	Pepper Secret
	// Rand is the source of nonces. The default is crypto/rand.
	Rand io.Reader
	// Now is the clock for token expiry. The default is time.Now.
	Now func() time.Time
}

// Scram is the mechanism SCRAM-SHA-256 or SCRAM-SHA-512 (RFC 5802, RFC 7677), with Kafka's
// extension tokenauth=true for delegation tokens (KIP-48).
type Scram struct {
	options ScramOptions
	pepper  []byte
}

// NewScram returns a SCRAM mechanism.
func NewScram(options ScramOptions) *Scram {
	if options.Rand == nil {
		options.Rand = rand.Reader
	}
	if options.Now == nil {
		options.Now = time.Now
	}
	s := &Scram{options: options, pepper: []byte(options.Pepper.Reveal())}
	if len(s.pepper) == 0 {
		s.pepper = make([]byte, 32)
		rand.Read(s.pepper)
	}
	return s
}

// Name returns the mechanism's name.
func (s *Scram) Name() string { return s.options.Hash.Mechanism() }

// MaxTokenBytes limits the size of each of the client's two messages.
func (s *Scram) MaxTokenBytes() int { return scramMaxTokenBytes }

// Start begins an exchange.
func (s *Scram) Start(peer Peer) Exchange { return &scramExchange{scram: s, peer: peer} }

// scramExchange is one SCRAM login. It has four messages:
//
//	client-first   the user name and the client's nonce
//	server-first   the combined nonce, the salt and the iteration count
//	client-final   the combined nonce and the proof
//	server-final   the server's signature
//
// The proof is a value that the client computes from its password and the messages so far. It shows that the client knows the
// password, without revealing the password.
//
// If the user does not exist, the exchange continues with a fake credential, and fails only at the proof, as it does for a wrong
// password. If it failed earlier, the responses would reveal which users exist.
type scramExchange struct {
	scram *Scram
	peer  Peer

	started     bool
	user        string // the name that the client has sent; empty for a delegation token
	isUser      bool   // a user has that name
	known       error  // why the login must fail whatever the proof is, such as an unknown user; nil if the proof decides
	credential  ScramCredential
	identity    Identity
	gs2Header   string
	clientNonce string
	nonce       string // the client's nonce followed by the server's
	authMessage []byte // client-first-bare "," server-first ",", exactly as they were sent
}

// Step handles the client-first message in its first call, and the client-final message in its second call.
func (e *scramExchange) Step(token []byte) (_ Step, err error) {
	defer func() { err = withTriedUser(err, e.user) }()
	if !e.started {
		e.started = true
		return e.handleClientFirst(token)
	}
	return e.handleClientFinal(token)
}

// handleClientFirst looks up the credential and returns the server-first message.
func (e *scramExchange) handleClientFirst(token []byte) (Step, error) {
	first, err := parseScramClientFirst(token)
	if err != nil {
		return Step{}, &Failure{Reason: err}
	}
	if !first.tokenAuth {
		e.user = first.user
	}
	if first.authzid != "" && first.authzid != first.user {
		return Step{}, &Failure{Message: differentAuthorizationID}
	}
	e.lookUpCredentialOrFake(first)
	ours := make([]byte, scramNonceBytes)
	if _, err := io.ReadFull(e.scram.options.Rand, ours); err != nil {
		return Step{}, &Failure{Reason: fmt.Errorf("make a nonce: %w", err)}
	}
	e.nonce = first.nonce + base64.RawStdEncoding.EncodeToString(ours)
	e.clientNonce, e.gs2Header = first.nonce, first.gs2Header
	response := "r=" + e.nonce + ",s=" + base64.StdEncoding.EncodeToString(e.credential.Salt) +
		",i=" + strconv.Itoa(int(e.credential.Iterations))
	e.authMessage = append(e.authMessage, first.bare...)
	e.authMessage = append(e.authMessage, ',')
	e.authMessage = append(e.authMessage, response...)
	e.authMessage = append(e.authMessage, ',')
	return Step{Token: []byte(response)}, nil
}

// lookUpCredentialOrFake sets e.credential and e.identity for the user or the delegation token that the client has named. The
// login may already be certain to fail, for example because the user does not exist or the token has expired. In that case
// e.credential is a fake that looks real but matches no password, and e.known holds the reason.
func (e *scramExchange) lookUpCredentialOrFake(first scramClientFirst) {
	o := &e.scram.options
	e.identity = Identity{Mechanism: o.Hash.Mechanism()}
	found := false
	if first.tokenAuth {
		e.known = errors.New("there is no such delegation token")
		if o.Token != nil {
			var login DelegationTokenLogin
			if login, found = o.Token(first.user); found {
				e.identity.Principal, e.identity.ExpiresAt = login.Owner, login.ExpiresAt
				e.identity.TokenID = first.user
				e.credential = login.Credential
				if !login.ExpiresAt.IsZero() && !o.Now().Before(login.ExpiresAt) {
					found, e.known = false, fmt.Errorf("delegation token %.128q has expired", first.user)
				}
			}
		}
	} else {
		e.known = fmt.Errorf("%s has no such user", o.Hash.Mechanism())
		e.identity.Principal = User(first.user)
		e.credential, found = o.Credential(first.user)
		e.isUser = (o.IsUser != nil && o.IsUser(first.user)) || found
		if e.isUser {
			e.known = fmt.Errorf("user %.128q has no credential for %s", first.user, o.Hash.Mechanism())
		}
	}
	if found && !e.credential.isUsable(o.Hash) {
		found, e.known = false, fmt.Errorf("the credential of %.128q is not usable: %d iterations", first.user, e.credential.Iterations)
	}
	if err := e.peer.CheckAdmission(e.identity.Principal); err != nil {
		found, e.known = false, err
	}
	// The fake is computed even if it is not needed, so existing and unknown users cause the same work here.
	pretended := e.scram.fakeCredential(first)
	if found {
		e.known = nil
	} else {
		e.credential = pretended
	}
}

// fakeCredential makes a credential for a user that does not exist, so that a client cannot find out
// which users exist. The salt has the format that Apache Kafka's tools use, and is always the same for a name. The keys are
// random and match no password.
func (s *Scram) fakeCredential(first scramClientFirst) ScramCredential {
	mac := hmac.New(sha512.New, s.pepper)
	fmt.Fprintf(mac, "%s\x00%t\x00%s", s.Name(), first.tokenAuth, first.user)
	sum := mac.Sum(nil)
	iterations := int32(scramMinIterations)
	if s.options.Iterations != nil && !first.tokenAuth { // tokens always use the minimum
		iterations = max(iterations, s.options.Iterations())
	}
	size := s.options.Hash.Size()
	keys := make([]byte, 2*size)
	rand.Read(keys)
	return ScramCredential{Salt: scramSalt(sum), StoredKey: keys[:size], ServerKey: keys[size:], Iterations: iterations}
}

// scramSaltRandom is the number of random bytes from which a salt is derived.
const scramSaltRandom = 17

// scramSalt turns random bytes into a salt in the format of Apache Kafka's tools: a 130-bit number in base 36.
func scramSalt(random []byte) []byte {
	n := new(big.Int).SetBytes(random[:scramSaltRandom])
	return n.Rsh(n, 8*scramSaltRandom-130).Append(nil, 36)
}

// NewScramSalt returns a random salt. It has the same format as the salts from Apache Kafka's tools and the fake salts of
// nonexistent users.
func NewScramSalt() []byte {
	random := make([]byte, scramSaltRandom)
	rand.Read(random)
	return scramSalt(random)
}

// handleClientFinal verifies the client's proof, and returns the server-final message together with the identity.
func (e *scramExchange) handleClientFinal(token []byte) (Step, error) {
	final, err := parseScramClientFinal(token)
	if err != nil {
		return Step{}, &Failure{Reason: err}
	}
	h := e.scram.options.Hash
	// librdkafka before 2.6.1 sends its own nonce a second time, in front of the combined nonce. Accept that form too.
	if final.nonce != e.nonce && final.nonce != e.clientNonce+e.nonce {
		return Step{}, &Failure{Reason: errors.New("the nonce is not the one that was agreed")}
	}
	// The field c= should repeat the header of the first message. Some clients send only "n,," here, although that header also had an
	// authorization id. That is safe to accept: the id has already been checked, and these clients use no channel binding.
	if c := string(final.channelBinding); c != "n,," && c != e.gs2Header {
		return Step{}, &Failure{Reason: errors.New("the channel binding does not match the header of the first message")}
	}
	if len(final.proof) != h.Size() {
		return Step{}, &Failure{Reason: fmt.Errorf("the proof has the wrong size: %d bytes", len(final.proof))}
	}
	e.authMessage = append(e.authMessage, final.withoutProof...)
	// The proof is verified and the signature is computed before we look at e.known. So a login with a fake credential does the
	// same work as a login with a wrong password.
	storedKey, serverKey, matches := e.credential.matchProof(h, e.authMessage, final.proof)
	signature := macOf(h, serverKey, e.authMessage)
	if e.known != nil {
		return Step{}, &Failure{Reason: e.reason(e.known)}
	}
	if !matches {
		return Step{}, &Failure{User: e.identity.Principal, Reason: e.reason(fmt.Errorf("the proof does not match the credential of %v", e.identity.Principal))}
	}
	done := e.identity
	done.ScramKey = NewSecret(string(storedKey))
	done.ByOldPassword = !hmac.Equal(storedKey, e.credential.StoredKey)
	return Step{Token: []byte("v=" + base64.StdEncoding.EncodeToString(signature)), Done: &done}, nil
}

// reason returns err as an [AccountError] if the client has named a user that exists.
func (e *scramExchange) reason(err error) error {
	if !e.isUser {
		return err
	}
	return &AccountError{Account: e.identity.Principal, Reason: err}
}

// matchProof checks a proof against the user's current and old password, and returns the keys of the password that matches. If
// neither matches, it returns the current keys and false. If the user has no old password, it checks the current key twice, so
// that its duration does not reveal whether there is an old password.
func (c *ScramCredential) matchProof(h ScramHash, authMessage, proof []byte) (storedKey, serverKey []byte, matches bool) {
	oldStoredKey, oldServerKey := c.StoredKey, c.ServerKey
	if c.OldStoredKey != nil {
		oldStoredKey, oldServerKey = c.OldStoredKey, c.OldServerKey
	}
	matchesNew := isProofOf(h, c.StoredKey, authMessage, proof)
	if isProofOf(h, oldStoredKey, authMessage, proof) {
		return oldStoredKey, oldServerKey, true
	}
	return c.StoredKey, c.ServerKey, matchesNew
}

// isProofOf reports whether the proof was computed from the password to which storedKey belongs.
func isProofOf(h ScramHash, storedKey, authMessage, proof []byte) bool {
	// RFC 5802 defines the proof as ClientKey XOR HMAC(StoredKey, AuthMessage), and StoredKey as the hash of ClientKey. So we
	// compute the HMAC, recover ClientKey by another XOR, and compare its hash with the stored key.
	clientKey := macOf(h, storedKey, authMessage)
	subtle.XORBytes(clientKey, clientKey, proof)
	return subtle.ConstantTimeCompare(digestOf(h, clientKey), storedKey) == 1
}

func macOf(h ScramHash, key, message []byte) []byte {
	mac := hmac.New(h.new, key)
	mac.Write(message)
	return mac.Sum(nil)
}

func digestOf(h ScramHash, b []byte) []byte {
	d := h.new()
	d.Write(b)
	return d.Sum(nil)
}

// scramClientFirst is a client's first message:
//
//	n,[a=<authzid>],n=<user>,r=<nonce>[,<name>=<value>]...
type scramClientFirst struct {
	gs2Header string
	authzid   string
	user      string
	nonce     string
	tokenAuth bool
	bare      []byte // the message starting at n=, as received
}

func parseScramClientFirst(token []byte) (scramClientFirst, error) {
	var f scramClientFirst
	fail := func(what string) (scramClientFirst, error) {
		return scramClientFirst{}, errors.New("first message: " + what)
	}
	if !utf8.Valid(token) || bytes.IndexByte(token, 0) >= 0 {
		return fail("it is not UTF-8 without NUL")
	}
	rest, ok := strings.CutPrefix(string(token), "n,")
	if !ok {
		return fail(`it must begin with "n," (channel binding is not supported)`)
	}
	authzid, bare, ok := strings.Cut(rest, ",")
	if !ok {
		return fail("the header is not terminated")
	}
	f.gs2Header = "n," + authzid + ","
	f.bare = token[len(f.gs2Header):]
	if authzid != "" {
		name, ok := strings.CutPrefix(authzid, "a=")
		if !ok {
			return fail("the authorization id in the header does not begin with a=")
		}
		if f.authzid, ok = unescapeSaslName(name); !ok {
			return fail("the authorization id is malformed")
		}
	}
	fields := strings.Split(bare, ",")
	if len(fields) < 2 {
		return fail("user or nonce is missing")
	}
	name, ok := strings.CutPrefix(fields[0], "n=")
	if !ok {
		return fail("n= is missing after the header")
	}
	if f.user, ok = unescapeSaslName(name); !ok {
		return fail("the user name is malformed")
	}
	if f.nonce, ok = strings.CutPrefix(fields[1], "r="); !ok || !isPrintable(f.nonce) {
		return fail("r= after the user name is missing or invalid")
	}
	for _, field := range fields[2:] {
		name, value, ok := strings.Cut(field, "=")
		if !ok || !isLetters(name) || value == "" {
			return fail("an extension is malformed")
		}
		if name == "tokenauth" {
			f.tokenAuth = strings.EqualFold(value, "true")
		}
	}
	return f, nil
}

// scramClientFinal is a client's final message:
//
//	c=<base64>,r=<nonce>[,<name>=<value>]...,p=<base64>
type scramClientFinal struct {
	channelBinding []byte
	nonce          string
	proof          []byte
	withoutProof   []byte // the message up to the proof, as received
}

func parseScramClientFinal(token []byte) (scramClientFinal, error) {
	var f scramClientFinal
	fail := func(what string) (scramClientFinal, error) {
		return scramClientFinal{}, errors.New("final message: " + what)
	}
	at := bytes.LastIndex(token, []byte(",p="))
	if at < 0 {
		return fail("there is no proof")
	}
	f.withoutProof = token[:at]
	var err error
	if f.proof, err = base64.StdEncoding.Strict().DecodeString(string(token[at+3:])); err != nil || bytes.ContainsAny(token[at:], "\r\n") {
		return fail("the proof is not base64")
	}
	fields := strings.Split(string(f.withoutProof), ",")
	if len(fields) < 2 {
		return fail("channel binding or nonce is missing")
	}
	binding, ok := strings.CutPrefix(fields[0], "c=")
	if !ok {
		return fail("it does not begin with c=")
	}
	if f.channelBinding, err = base64.StdEncoding.Strict().DecodeString(binding); err != nil || strings.ContainsAny(binding, "\r\n") {
		return fail("the channel binding is not base64")
	}
	if f.nonce, ok = strings.CutPrefix(fields[1], "r="); !ok || !isPrintable(f.nonce) {
		return fail("r= after the channel binding is missing or invalid")
	}
	for _, field := range fields[2:] {
		if name, value, ok := strings.Cut(field, "="); !ok || !isLetters(name) || value == "" {
			return fail("an extension is malformed")
		}
	}
	return f, nil
}

// unescapeSaslName decodes a user name, in which =2C stands for a comma and =3D for an equals sign. It returns false if the name
// is empty or contains any other =.
func unescapeSaslName(s string) (string, bool) {
	if s == "" {
		return "", false
	}
	var b strings.Builder
	for {
		before, after, found := strings.Cut(s, "=")
		b.WriteString(before)
		if !found {
			return b.String(), true
		}
		switch {
		case strings.HasPrefix(after, "2C"):
			b.WriteByte(',')
		case strings.HasPrefix(after, "3D"):
			b.WriteByte('=')
		default:
			return "", false
		}
		s = after[2:]
	}
}

// isPrintable reports whether s is not empty and consists of visible ASCII other than commas.
func isPrintable(s string) bool {
	for i := range len(s) {
		if s[i] < 0x21 || s[i] > 0x7e || s[i] == ',' {
			return false
		}
	}
	return s != ""
}

// isLetters reports whether s is not empty and consists of ASCII letters.
func isLetters(s string) bool {
	for i := range len(s) {
		if c := s[i] | 0x20; c < 'a' || c > 'z' {
			return false
		}
	}
	return s != ""
}
