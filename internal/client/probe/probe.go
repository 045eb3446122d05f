// Package probe finds out what a client needs to connect to an address: whether the server speaks Kafka's protocol at all,
// whether it uses TLS, and which SASL mechanisms it accepts. It never logs in and never presents a certificate.
package probe

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/env"
)

// Result is what the probe has found out about an address.
type Result struct {
	Kafka      bool // the server responds to ApiVersions requests
	TLS        bool
	SASL       bool
	Mechanisms []string // the SASL mechanisms that the broker offers

	// With TLS: whether the server asked for a client certificate, and whether it requires one.
	ClientCertAsked      bool
	ClientCertIsRequired bool
}

// SecurityProtocol returns the value of security.protocol that a client needs for this address.
func (r *Result) SecurityProtocol() string {
	name := "PLAINTEXT"
	if r.TLS {
		name = "SSL"
	}
	if r.SASL {
		name = "SASL_" + name
	}
	return name
}

// String describes the server as a sentence without a subject, such as "expects security.protocol=SSL".
func (r *Result) String() string {
	if !r.Kafka && !r.TLS {
		return "does not speak Kafka's protocol"
	}
	var s strings.Builder
	if !r.Kafka {
		s.WriteString("speaks TLS")
	} else {
		s.WriteString("expects security.protocol=" + r.SecurityProtocol())
	}
	if r.SASL {
		s.WriteString(" with sasl.mechanism " + strings.Join(r.Mechanisms, " or "))
	}
	if r.ClientCertIsRequired {
		s.WriteString(" and a certificate of the client (ssl.keystore.location)")
	}
	return s.String()
}

// responseMaxBytes is much larger than any response to the requests that the probe sends.
const responseMaxBytes = 1 << 20

// Ask probes the address, first without TLS and then with it. It returns an error only if it cannot connect or ctx ends.
func Ask(ctx context.Context, network env.Network, address string) (Result, error) {
	var r Result
	if err := probeOnce(ctx, network, address, false, &r); err != nil || r.Kafka {
		return r, err
	}
	err := probeOnce(ctx, network, address, true, &r)
	return r, err
}

// RejectsUser reports whether the address is that of a local broker that serves only another user of this machine.
func RejectsUser(ctx context.Context, network env.Network, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := env.Dial(ctx, network, address)
	if err != nil {
		return false
	}
	defer c.Close()
	deadline, _ := ctx.Deadline()
	c.SetDeadline(deadline)
	var versions kmsg.ApiVersionsResponse
	return roundTrip(c, c, kmsg.NewPtrApiVersionsRequest(), &versions) == nil && versions.ErrorCode == kerr.ClusterAuthorizationFailed.Code
}

// timeout limits one attempt, because a server for another protocol may never respond.
const timeout = 3 * time.Second

// probeOnce connects once and records its findings in r. It returns an error only if it cannot connect; a failed handshake or
// request is not an error.
func probeOnce(ctx context.Context, network env.Network, address string, useTLS bool, r *Result) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := env.Dial(ctx, network, address)
	if err != nil {
		return err
	}
	defer c.Close()
	deadline, _ := ctx.Deadline()
	c.SetDeadline(deadline)
	if useTLS {
		host, _, _ := net.SplitHostPort(address)
		t := tls.Client(c, &tls.Config{
			ServerName:         host,
			InsecureSkipVerify: true, // the probe only inspects the server and sends nothing secret
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				r.ClientCertAsked = true
				return &tls.Certificate{}, nil
			},
		})
		if err := t.HandshakeContext(ctx); err != nil {
			// Before TLS 1.3, a missing client certificate makes the handshake fail.
			if r.ClientCertAsked {
				r.TLS, r.ClientCertIsRequired = true, true
			}
			return nil
		}
		r.TLS = true
		c = t
	}
	if err := r.askVersionsAndMechanisms(c); err != nil && r.ClientCertAsked {
		var op *net.OpError
		r.ClientCertIsRequired = errors.As(err, &op) && op.Op == "remote error" // in TLS 1.3 the alert comes after the handshake
	}
	return nil
}

// askVersionsAndMechanisms sends ApiVersions, and then a SaslHandshake for a mechanism that does not exist. A SASL listener responds with
// the list of its mechanisms; any other listener responds with a different error.
func (r *Result) askVersionsAndMechanisms(c net.Conn) error {
	in := bufio.NewReader(c)
	var versions kmsg.ApiVersionsResponse
	if err := roundTrip(c, in, kmsg.NewPtrApiVersionsRequest(), &versions); err != nil {
		return err
	}
	if versions.ErrorCode == kerr.ClusterAuthorizationFailed.Code { // see RejectsUser
		r.Kafka = true
		return nil
	}
	if versions.ErrorCode != 0 {
		return errors.New("no response to ApiVersions")
	}
	r.Kafka = true
	var handshake kmsg.SASLHandshakeResponse
	if err := roundTrip(c, in, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PROBE"}, &handshake); err != nil {
		return err
	}
	if handshake.ErrorCode == kerr.UnsupportedSaslMechanism.Code {
		r.SASL, r.Mechanisms = true, handshake.SupportedMechanisms
	}
	return nil
}

// roundTrip sends a request and reads the response.
func roundTrip(out io.Writer, in io.Reader, req kmsg.Request, resp kmsg.Response) error {
	const correlationID = 1
	if _, err := out.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("barnabas-probe")).AppendRequest(nil, req, correlationID)); err != nil {
		return err
	}
	var head [8]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size < 4 || size > responseMaxBytes || binary.BigEndian.Uint32(head[4:]) != correlationID {
		return fmt.Errorf("the response begins with % x, which is not Kafka's", head)
	}
	var body bytes.Buffer // grows with the bytes received, not with the announced size
	if _, err := io.CopyN(&body, in, int64(size)-4); err != nil {
		return err
	}
	return resp.ReadFrom(body.Bytes())
}
