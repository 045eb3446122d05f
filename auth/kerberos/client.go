package kerberos

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-broker/barnabas/auth"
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

// Client logs in to brokers with GSSAPI, as the principal from its key table or ticket cache.
type Client struct {
	options ClientOptions

	mu     sync.Mutex
	krb    *client.Client
	digest [sha256.Size]byte // digest of the key table from which krb was created
}

// NewClient reads the key table or the ticket cache. It does not contact a KDC yet.
func NewClient(o ClientOptions) (*Client, error) {
	if err := checkFIPS(); err != nil {
		return nil, err
	}
	conf, err := LoadConf(o.Krb5Conf)
	if err != nil {
		return nil, err
	}
	if o.Keytab == "" {
		path := cmp.Or(o.TicketCache, os.Getenv("KRB5CCNAME"), conf.defaultTicketCache())
		path = strings.TrimPrefix(path, "FILE:")
		cache, err := credentials.LoadCCache(path)
		if err != nil {
			return nil, fmt.Errorf("read the ticket cache %s (it must be a file; kinit -c FILE:PATH creates one): %w", path, err)
		}
		settings, err := conf.clientSettings(cache.GetClientRealm())
		if err != nil {
			return nil, err
		}
		krb, err := client.NewFromCCache(cache, settings, client.DisablePAFXFAST(true))
		if err != nil {
			return nil, fmt.Errorf("ticket cache %s: %w", path, err)
		}
		return &Client{options: o, krb: krb}, nil
	}
	data, err := ReadKeytab(o.Keytab)
	if err != nil {
		return nil, err
	}
	table := new(keytab.Keytab)
	if err := table.Unmarshal(data); err != nil {
		return nil, fmt.Errorf("the keytab %s is malformed", o.Keytab)
	}
	principal, err := conf.Qualify(o.Principal)
	if err != nil {
		return nil, err
	}
	name, err := ParseName(principal)
	if err != nil {
		return nil, err
	}
	keepNewestKeys(table, name)
	if len(table.Entries) == 0 {
		return nil, fmt.Errorf("the keytab %s has no key for %v", o.Keytab, name)
	}
	krb, err := conf.newKeytabClient(name, table)
	if err != nil {
		return nil, err
	}
	return &Client{options: o, krb: krb, digest: sha256.Sum256(data)}, nil
}

// Close forgets all keys.
func (c *Client) Close() { c.withCurrentKeys().Destroy() }

// withCurrentKeys returns a client with the keys that are in the key table now, because keys are renewed while brokers run. If the
// table is not valid, the old keys stay in use.
func (c *Client) withCurrentKeys() *client.Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.options.Keytab == "" {
		return c.krb
	}
	if data, err := ReadKeytab(c.options.Keytab); err == nil && sha256.Sum256(data) != c.digest {
		if next, err := NewClient(c.options); err == nil {
			c.krb, c.digest = next.krb, next.digest
		}
	}
	return c.krb
}

// ClientSession is the client's side of one GSSAPI exchange.
type ClientSession struct {
	key  types.EncryptionKey
	done bool
}

// Name implements sasl.Mechanism.
func (c *Client) Name() string { return auth.MechanismGSSAPI }

// Authenticate implements sasl.Mechanism. The address of the broker may have a port.
func (c *Client) Authenticate(ctx context.Context, address string) (sasl.Session, []byte, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	// The library takes no context. The goroutine ends by the library's own time limit for each KDC.
	var s *ClientSession
	var token []byte
	done := make(chan struct{})
	go func() {
		defer close(done)
		s, token, err = c.Begin(host)
	}()
	select {
	case <-done:
	case <-ctx.Done():
		return nil, nil, fmt.Errorf("get a ticket from the KDC: %w", ctx.Err())
	}
	if err != nil {
		return nil, nil, err
	}
	return s, token, nil
}

// Begin gets a ticket for the broker on a host and returns the first token. Like Java's clients, it does not request mutual
// authentication: TLS authenticates the broker.
func (c *Client) Begin(host string) (*ClientSession, []byte, error) {
	host = strings.ToLower(strings.TrimSuffix(host, ".")) // as in Java and MIT Kerberos
	krb := c.withCurrentKeys()
	ticket, key, err := krb.GetServiceTicket(c.options.ServiceName + "/" + host)
	if err != nil {
		return nil, nil, fmt.Errorf("get a ticket for %s/%s: %w", c.options.ServiceName, host, err)
	}
	authenticator, err := types.NewAuthenticator(krb.Credentials.Domain(), krb.Credentials.CName())
	if err != nil {
		return nil, nil, err
	}
	sum := make([]byte, 24)
	binary.LittleEndian.PutUint32(sum, 16)
	binary.LittleEndian.PutUint32(sum[20:], 0x30) // request confidentiality and integrity, as other clients do
	authenticator.Cksum = types.Checksum{CksumType: checksumGSSAPI, Checksum: sum}
	request, err := messages.NewAPReq(ticket, key, authenticator)
	if err != nil {
		return nil, nil, err
	}
	der, err := request.Marshal()
	if err != nil {
		return nil, nil, err
	}
	return &ClientSession{key: key}, frameContextToken(tokenAPReq, der), nil
}

// Challenge implements sasl.Session. The first call takes the broker's offer of security layers and chooses none, because
// TLS protects the connection. The next call returns true and an empty token.
func (s *ClientSession) Challenge(token []byte) (done bool, response []byte, err error) {
	if s.done {
		return true, nil, nil
	}
	payload, err := s.unwrapOffer(token)
	if err != nil {
		return false, nil, fmt.Errorf("the broker's offer of security layers: %w", err)
	}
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

func (s *ClientSession) unwrapOffer(token []byte) ([]byte, error) {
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
