package zkstore

import (
	"context"
	"crypto/hmac"
	"crypto/md5"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
)

// Digest returns a SASL mechanism that logs in to ZooKeeper with DIGEST-MD5 (RFC 2831), the only password-based mechanism
// that ZooKeeper supports.
func Digest(user, password string) sasl.Mechanism { return digestMechanism{user, password} }

type digestMechanism struct{ user, password string }

// Name implements sasl.Mechanism.
func (digestMechanism) Name() string { return "DIGEST-MD5" }

// Authenticate implements sasl.Mechanism. There is no initial response: the server sends the first challenge.
func (d digestMechanism) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	return &digestSession{digestMechanism: d, clientNonce: strings.ToLower(rand.Text())}, nil, nil
}

type digestSession struct {
	digestMechanism
	clientNonce string
	expected    string // the password proof that the server must send; "" before the first challenge
}

// digestURI is the service name that ZooKeeper servers expect.
const digestURI = "zookeeper/zk-sasl-md5"

// Challenge implements sasl.Session.
func (s *digestSession) Challenge(challenge []byte) (done bool, response []byte, err error) {
	fields, err := parseDigestFields(string(challenge))
	if err != nil {
		return false, nil, err
	}
	if s.expected != "" {
		if !hmac.Equal([]byte(fields["rspauth"]), []byte(s.expected)) {
			return false, nil, errors.New("the server does not know the password")
		}
		return true, nil, nil
	}
	realm, nonce := fields["realm"], fields["nonce"]
	if nonce == "" {
		return false, nil, errors.New("the server's challenge has no nonce")
	}
	secret := md5.Sum([]byte(s.user + ":" + realm + ":" + s.password))
	secret = md5.Sum(append(secret[:], ":"+nonce+":"+s.clientNonce...))
	proof := func(request string) string {
		hash := md5.Sum([]byte(request + ":" + digestURI))
		hash = md5.Sum([]byte(hex.EncodeToString(secret[:]) + ":" + nonce + ":00000001:" + s.clientNonce + ":auth:" + hex.EncodeToString(hash[:])))
		return hex.EncodeToString(hash[:])
	}
	s.expected = proof("")
	return false, fmt.Appendf(nil, `charset=utf-8,username=%s,realm=%s,nonce=%s,nc=00000001,cnonce=%s,digest-uri=%s,qop=auth,response=%s`,
		quoteDigest(s.user), quoteDigest(realm), quoteDigest(nonce), quoteDigest(s.clientNonce), quoteDigest(digestURI), proof("AUTHENTICATE")), nil
}

func quoteDigest(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"`
}

// parseDigestFields parses comma-separated name=value pairs. Values may be quoted.
func parseDigestFields(text string) (map[string]string, error) {
	fields := map[string]string{}
	for text != "" {
		name, rest, ok := strings.Cut(text, "=")
		if !ok {
			return nil, errors.New("the server's challenge cannot be understood")
		}
		var value strings.Builder
		if strings.HasPrefix(rest, `"`) {
			i := 1
			for ; i < len(rest) && rest[i] != '"'; i++ {
				if rest[i] == '\\' && i+1 < len(rest) {
					i++
				}
				value.WriteByte(rest[i])
			}
			rest = rest[min(i+1, len(rest)):]
			_, text, _ = strings.Cut(rest, ",")
		} else {
			rest, text, _ = strings.Cut(rest, ",")
			value.WriteString(strings.TrimSpace(rest))
		}
		fields[strings.ToLower(strings.TrimSpace(name))] = value.String()
	}
	return fields, nil
}
