// Package scramclient is the client's side of SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677), with which nodes log in
// to each other and the command line logs in to brokers.
//
// The protocol is implemented by github.com/xdg-go/scram. This package adds limits on the work that a server can ask for,
// since the library has only a minimum for the number of iterations. Delegation tokens need an extension in the first
// message, which xdg-go/scram cannot send, so they log in with the mechanism of franz-go, under the same limits.
package scramclient

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	franz "github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/xdg-go/scram"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/fips"
)

// Login is what a client logs in with.
type Login struct {
	User, Password string
	Token          bool // User is the id of a delegation token and Password its HMAC
}

// New returns the mechanism of a name, which is auth.MechanismScramSHA256 or auth.MechanismScramSHA512.
func New(name string, login Login) sasl.Mechanism { return &mechanism{name, login} }

type mechanism struct {
	name  string
	login Login
}

// Name implements sasl.Mechanism.
func (m *mechanism) Name() string { return m.name }

// Authenticate implements sasl.Mechanism.
func (m *mechanism) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	sha256 := m.name == auth.MechanismScramSHA256
	if m.login.Token {
		token := franz.Auth{User: m.login.User, Pass: m.login.Password, IsToken: true}
		mechanism := token.AsSha512Mechanism()
		if sha256 {
			mechanism = token.AsSha256Mechanism()
		}
		s, first, err := mechanism.Authenticate(ctx, host)
		return serverCheckingSession{s}, first, err
	}
	hash := scram.SHA512
	if sha256 {
		hash = scram.SHA256
	}
	// Kafka hashes names and passwords as they are, without SASLprep. Use a new client for each login, or the library would
	// cache a key for every salt that a server has ever sent.
	client, err := hash.NewClientUnprepped(m.login.User, m.login.Password, "")
	if err != nil {
		return nil, nil, err
	}
	c := conversation{client.NewConversation()}
	_, first, err := c.Challenge(nil)
	return serverCheckingSession{c}, first, err
}

// conversation adapts the library's ClientConversation to sasl.Session.
type conversation struct{ *scram.ClientConversation }

// Challenge implements sasl.Session.
func (c conversation) Challenge(message []byte) (bool, []byte, error) {
	response, err := c.Step(string(message))
	if err != nil {
		return false, nil, fmt.Errorf("SCRAM: %q", err.Error()) // quoted, because the error may contain text from the server
	}
	return c.Done(), []byte(response), nil
}

const (
	maxMessageBytes = 4 << 10
	maxIterations   = 1_000_000
)

// serverCheckingSession checks each message of the server before a library reads it, so that a hostile server cannot keep this process
// computing.
type serverCheckingSession struct{ sasl.Session }

// Challenge implements sasl.Session.
func (s serverCheckingSession) Challenge(message []byte) (bool, []byte, error) {
	if len(message) > maxMessageBytes {
		return false, nil, errors.New("SCRAM: the server's message is too long")
	}
	for _, field := range strings.Split(string(message), ",") {
		if text, ok := strings.CutPrefix(field, "s="); ok {
			salt, _ := base64.StdEncoding.DecodeString(text) // the library rejects a malformed salt
			if err := fips.CheckSalt(salt); err != nil {
				return false, nil, fmt.Errorf("SCRAM: %w; set the password again", err)
			}
		}
		if count, ok := strings.CutPrefix(field, "i="); ok {
			if n, err := strconv.Atoi(count); err != nil || n > maxIterations {
				return false, nil, fmt.Errorf("SCRAM: the server asks for more than %d iterations", maxIterations)
			}
		}
	}
	return s.Session.Challenge(message)
}
