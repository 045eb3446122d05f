package interbroker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Represented is a client that has authenticated at this broker, and whose requests this broker sends to others.
type Represented struct {
	Principal   auth.Principal
	Address     netip.Addr // the client's IP address, which ACLs may match
	Listener    string     // the HTTP listener at which the client has logged in, for the audit record
	ClientID    string
	MaxResponse int // the largest response to read, in bytes; 0: maxResponseBytes

	Certificate auth.CertificateID // that the client has sent, for the audit record
}

// versionWithGroups is our version of DefaultPrincipalData for a principal with groups, which follow the name as one
// string. They are not a tagged field, because a broker that does not know them must reject the client.
const versionWithGroups = 10_000

// errBadEnvelope is the error for an Envelope request that does not identify a client.
var errBadEnvelope = protocol.Errorf(protocol.ErrInvalidRequest, "the envelope names no client")

// envelopeRequest returns the request that makes the other broker treat all later requests on the connection as the client's. It
// has the format that Apache Kafka's brokers use to forward a client's request to the controller (KIP-590), but contains no
// embedded request.
func (r *Represented) envelopeRequest() *kmsg.EnvelopeRequest {
	e := kmsg.NewPtrEnvelopeRequest()
	e.RequestPrincipal = []byte{0, 0} // version 0 of DefaultPrincipalData
	e.RequestPrincipal = protocol.AppendString(e.RequestPrincipal, true, r.Principal.Type)
	e.RequestPrincipal = protocol.AppendString(e.RequestPrincipal, true, r.Principal.Name)
	if r.Principal.Groups != "" {
		binary.BigEndian.PutUint16(e.RequestPrincipal, versionWithGroups)
		e.RequestPrincipal = protocol.AppendString(e.RequestPrincipal, true, r.Principal.Groups)
	}
	tagCount, tags := byte(1), appendTaggedStrings(nil, protocol.TagListener, r.Listener)
	if c := r.Certificate; c != (auth.CertificateID{}) {
		tagCount, tags = 2, appendTaggedStrings(tags, protocol.TagCertificate, c.Issuer, c.Serial)
	}
	e.RequestPrincipal = append(e.RequestPrincipal, 0, tagCount) // no delegation token was used
	e.RequestPrincipal = append(e.RequestPrincipal, tags...)
	e.ClientHostAddress = r.Address.Unmap().AsSlice()
	return e
}

// appendTaggedStrings appends one tagged field that consists of strings.
func appendTaggedStrings(dst []byte, tag uint32, texts ...string) []byte {
	var value []byte
	for _, text := range texts {
		value = protocol.AppendString(value, true, text)
	}
	dst = protocol.AppendUvarint(dst, tag)
	dst = protocol.AppendUvarint(dst, uint32(len(value)))
	return append(dst, value...)
}

// ReadEnvelope returns the client that an envelope names: its principal, address, listener and certificate. The listener is
// CONSOLE if the envelope names none.
func ReadEnvelope(e *kmsg.EnvelopeRequest) (Represented, error) {
	r := protocol.NewReader(e.RequestPrincipal)
	version := r.Int16()
	who := auth.Principal{Type: string(r.String(true)), Name: string(r.String(true))}
	if version == versionWithGroups {
		groups := r.Bytes(true) // the same encoding as a string, without its limit of 32 KiB
		if len(groups) > auth.MaxGroupsBytes {
			return Represented{}, errBadEnvelope
		}
		var err error
		if who, err = who.WithForwardedGroups(string(groups)); err != nil {
			return Represented{}, errBadEnvelope
		}
		version = 0 // the rest is the same
	}
	byToken := r.Bool()
	listener := config.ConsoleListener
	var certificate auth.CertificateID
	for n := r.TagCount(); n > 0 && r.Err() == nil; n-- {
		switch tag, value := r.Tag(); tag {
		case protocol.TagListener:
			listener = string(value.String(true))
		case protocol.TagCertificate:
			certificate.Issuer = string(value.String(true))
			certificate.Serial = string(value.String(true))
		}
	}
	if max(len(certificate.Issuer), len(certificate.Serial)) > auth.MaxCertificateIDBytes {
		return Represented{}, errBadEnvelope
	}
	if !slices.Contains([]string{"HTTP", "HTTPS", config.ConsoleListener}, listener) {
		return Represented{}, errBadEnvelope
	}
	address, ok := netip.AddrFromSlice(e.ClientHostAddress)
	if r.Err() != nil || r.Remaining() > 0 || version != 0 || byToken || who.Type == "" || who.Name == "" || !ok || len(e.RequestData) > 0 {
		return Represented{}, errBadEnvelope
	}
	return Represented{Principal: who, Address: address.Unmap(), Listener: listener, Certificate: certificate}, nil
}

// ConnectFor connects to another broker in order to send requests on behalf of a client.
func (d *Dialer) ConnectFor(ctx context.Context, address string, who Represented) (*Conn, error) {
	c, err := d.DialFor(ctx, address, who)
	if err != nil {
		return nil, err
	}
	return c.initForRepresentedClient(ctx, who)
}

// DialFor connects to another broker and sends the envelope, so that all later requests on the connection are attributed to
// the represented client.
func (d *Dialer) DialFor(ctx context.Context, address string, who Represented) (*Conn, error) {
	c, err := d.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	response, err := c.Request(ctx, who.envelopeRequest())
	if err != nil {
		return nil, fmt.Errorf("%s does not accept the client requests that this broker forwards: %w", address, err)
	}
	if code := protocol.ErrorCode(response.(*kmsg.EnvelopeResponse).ErrorCode); code != protocol.None {
		c.Close()
		return nil, fmt.Errorf("%s does not accept the client requests that this broker forwards: %w", address, code)
	}
	c.renewAt = time.Time{} // reauthenticating would attribute the requests to this broker again
	return c, nil
}

// Raw ends the use of c for requests, and returns the connection for use by a Kafka client.
func (c *Conn) Raw() net.Conn {
	c.conn.SetDeadline(time.Time{})
	return c.conn
}

// Attach returns a Conn for requests of a client to this broker itself. nc is a connection inside the process.
func Attach(ctx context.Context, nc net.Conn, who Represented) (*Conn, error) {
	return (&Conn{conn: nc}).initForRepresentedClient(ctx, who)
}

func (c *Conn) initForRepresentedClient(ctx context.Context, who Represented) (*Conn, error) {
	c.clientID, c.maxResponse = who.ClientID, who.MaxResponse
	if err := c.askVersions(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}
