package auth

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

// bearerMaxTokenBytes allows 64 KiB for the access token and another 64 KiB for extensions.
const bearerMaxTokenBytes = 128 << 10

// BearerToken is a valid access token.
type BearerToken struct {
	Principal string    // the user
	ExpiresAt time.Time // never zero
	Scope     []string
	Groups    []string // empty unless the settings name the claim that holds the user's groups
}

// BearerValidator checks access tokens. It works from memory and does not block. If it lacks the issuer's key that has signed a token, it
// rejects the token. It then fetches the key in the background, so that the client's next attempt can succeed.
type BearerValidator interface {
	// ValidateBearer returns the token, or an error if it is not valid. If the error is a *BearerError, its status is sent
	// to the client. A retriable *Failure means that the token cannot be checked now.
	ValidateBearer(token string) (BearerToken, error)
}

// BearerError rejects an access token. The client receives Status and Scope in the error message of RFC 7628.
type BearerError struct {
	Status string // e.g. insufficient_scope; errors of other types are reported as invalid_token
	Scope  string // the scope that would be sufficient; may be empty
	Reason error
}

func (e *BearerError) Error() string { return e.Status + ": " + e.Reason.Error() }

// Unwrap returns the reason.
func (e *BearerError) Unwrap() error { return e.Reason }

// OAuthBearer is the mechanism OAUTHBEARER (RFC 7628, KIP-255). SASL extensions (KIP-342) are read and dropped.
type OAuthBearer struct{ validator BearerValidator }

// NewOAuthBearer makes the mechanism.
func NewOAuthBearer(v BearerValidator) *OAuthBearer { return &OAuthBearer{v} }

// Name returns OAUTHBEARER.
func (*OAuthBearer) Name() string { return MechanismOAuthBearer }

// MaxTokenBytes bounds access token and extensions together.
func (*OAuthBearer) MaxTokenBytes() int { return bearerMaxTokenBytes }

// Start begins an exchange.
func (o *OAuthBearer) Start(peer Peer) Exchange {
	return &bearerExchange{validator: o.validator, peer: peer}
}

type bearerExchange struct {
	validator BearerValidator
	peer      Peer
	rejected  string // the JSON error sent to the client, if any; the next token then ends the exchange
	reason    error
}

// Step takes the client's message. If the token is rejected, the client gets the error in a challenge, which it acknowledges with
// the single byte 0x01. Only then does the exchange fail.
func (e *bearerExchange) Step(message []byte) (Step, error) {
	if e.rejected != "" {
		return Step{}, &Failure{Message: e.rejected, Reason: e.reason}
	}
	first, err := parseBearerClientFirst(message)
	if err != nil {
		return Step{}, &Failure{Reason: err}
	}
	token, err := e.validator.ValidateBearer(first.token)
	if IsRetriable(err) { // no rejection is sent, because Java clients take it as final and would exit during an outage of the issuer
		return Step{}, err
	}
	if err != nil {
		return e.reject(err), nil
	}
	if token.Principal == "" || token.ExpiresAt.IsZero() {
		return e.reject(errors.New("the token has no principal or no expiry time")), nil
	}
	if err := e.peer.CheckAdmission(User(token.Principal)); err != nil {
		return e.reject(err), nil
	}
	if first.authzid != "" && first.authzid != token.Principal {
		return Step{}, &Failure{
			Message: fmt.Sprintf("Authentication failed: Client requested an authorization id (%s) that is different from the token's principal name (%s)",
				first.authzid, token.Principal),
			Reason: fmt.Errorf("user %.128q requested a different authorization id", token.Principal), isMessagePrivate: true,
		}
	}
	who, err := User(token.Principal).WithGroups(token.Groups)
	if err != nil {
		return e.reject(err), nil
	}
	return Step{Token: []byte{}, Done: &Identity{Principal: who, Mechanism: MechanismOAuthBearer, ExpiresAt: token.ExpiresAt}}, nil
}

func (e *bearerExchange) reject(reason error) Step {
	response := struct {
		Status string `json:"status"`
		Scope  string `json:"scope,omitempty"`
	}{Status: "invalid_token"}
	var bearerErr *BearerError
	if errors.As(reason, &bearerErr) {
		response.Status, response.Scope = bearerErr.Status, bearerErr.Scope
	}
	text, err := json.Marshal(response)
	if err != nil {
		text = []byte(`{"status":"invalid_token"}`)
	}
	e.rejected, e.reason = string(text), reason
	return Step{Token: text, Rejected: reason}
}

// bearerClientFirst is a client's first message, where ^A is the byte 0x01:
//
//	n,[a=<authzid>],^A(<key>=<value>^A)*^A
//
// One of the pairs is auth=Bearer <token>; the others are extensions.
type bearerClientFirst struct{ authzid, token string }

func parseBearerClientFirst(message []byte) (bearerClientFirst, error) {
	var f bearerClientFirst
	fail := func(what string) (bearerClientFirst, error) {
		return bearerClientFirst{}, errors.New("OAUTHBEARER message: " + what)
	}
	header, rest, ok := strings.Cut(string(message), "\x01")
	if !ok {
		return fail("the 0x01 separator is missing")
	}
	header, ok = strings.CutPrefix(header, "n,")
	if !ok {
		return fail(`it must begin with "n," (channel binding is not supported)`)
	}
	if header, ok = strings.CutSuffix(header, ","); !ok {
		return fail("the header is not terminated")
	}
	if header != "" {
		name, ok := strings.CutPrefix(header, "a=")
		if !ok || strings.ContainsAny(name, ",") {
			return fail("the header is malformed")
		}
		if f.authzid, ok = unescapeSaslName(name); !ok {
			return fail("the authorization id is malformed")
		}
	}
	auth, found, extensions := "", false, map[string]bool{}
	for rest != "\x01" {
		var pair string
		if pair, rest, ok = strings.Cut(rest, "\x01"); !ok {
			return fail("it does not end with 0x01 0x01")
		}
		key, value, ok := strings.Cut(pair, "=")
		if !ok || !isLetters(key) || !isValidBearerValue(value) {
			return fail("a key or value is malformed")
		}
		if key == "auth" {
			if found {
				return fail("the auth key appears twice")
			}
			auth, found = value, true
			continue
		}
		if extensions[key] {
			return fail("an extension appears twice")
		}
		extensions[key] = true
	}
	if !found {
		return fail("the auth key is missing")
	}
	scheme, token, _ := strings.Cut(auth, " ")
	if !strings.EqualFold(scheme, "bearer") {
		return fail("the scheme is not Bearer")
	}
	f.token = strings.TrimLeft(token, " ")
	if !isB64Token(f.token) {
		return fail("no token follows Bearer")
	}
	return f, nil
}

// isValidBearerValue reports whether s is a valid value for a key: not empty, and only visible ASCII and white space.
func isValidBearerValue(s string) bool {
	for i := range len(s) {
		if c := s[i]; (c < 0x20 || c > 0x7e) && c != '\t' && c != '\r' && c != '\n' {
			return false
		}
	}
	return s != ""
}

// isB64Token reports whether s is a b64token of RFC 6750.
func isB64Token(s string) bool {
	body := strings.TrimRight(s, "=")
	for i := range len(body) {
		switch c := body[i]; {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', strings.IndexByte("-._~+/", c) >= 0:
		default:
			return false
		}
	}
	return body != ""
}
