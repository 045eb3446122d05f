package interbroker

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The first request after the login decides what a connection to the controller listener is. With openStreamKey it is a
// stream between nodes. With any other key it belongs to a tool (KIP-919), and it never becomes a stream.
//
// An admin client without Alter on the cluster can only call ApiVersions. Its bytes reach no handler, and its connection stays
// under the limits of a login.

const (
	maxToolRequestBytes = 16 << 20
	// toolIdleLimit is how long a tool may take for one request and its response, including the pause before the request.
	toolIdleLimit = 10 * time.Minute
	// MaxAPIVersionsVersion is the highest version of ApiVersions that a controller listener serves.
	MaxAPIVersionsVersion = 4
)

// Tools serves the Kafka requests of tools on a controller listener. Many goroutines may call it.
type Tools interface {
	// Versions returns the APIs that Attach serves, and the features of the cluster. The caller does not change the result.
	Versions() *protocol.APIVersionsResponse
	// Attach returns a connection inside the process, whose requests are authorized as those of the principal.
	Attach(p auth.Principal, address netip.Addr, certificate auth.CertificateID) (net.Conn, error)
}

var (
	errNoTools     = errors.New("only other nodes of the cluster are served here")
	errToolByToken = errors.New("a controller listener does not accept delegation tokens")
)

// checkTool returns an error if the peer may not use the listener as a tool now.
func (n *Network) checkTool(s *stream) error {
	if n.opts.Tools == nil {
		return errNoTools
	}
	if s.byToken {
		return errToolByToken
	}
	certificateErr, passwordErr := s.certificate.Err(), s.password.Err()
	if err := cmp.Or(certificateErr, passwordErr, n.checkMachine(s)); err != nil || n.opts.AuthorizeTool == nil {
		return err
	}
	return n.opts.AuthorizeTool(s.principal, s.address)
}

// admitTool responds to the requests of a peer until it is authorized as a tool, and returns the request that is not
// handled yet. Without the permission, only ApiVersions keeps the connection open.
func (n *Network) admitTool(s *stream, frame []byte) (_ []byte, err error) {
	for {
		denied := n.checkTool(s)
		if denied == nil {
			return frame, nil
		}
		if err := n.rejectTool(s, frame, denied); err != nil {
			return nil, err
		}
		if frame, err = n.readRequest(s, maxFrameBeforeLogin); err != nil {
			return nil, err
		}
	}
}

// rejectTool responds to a request of a peer that may not be a tool. It returns an error unless the request is ApiVersions.
// Every tool begins with DescribeCluster, so that request gets the reason.
func (n *Network) rejectTool(s *stream, frame []byte, reason error) error {
	h, err := protocol.ParseRequestHeader(frame)
	if err != nil {
		return err
	}
	if h.Key == protocol.KeyAPIVersions {
		return n.serveAPIVersions(s, &h, false)
	}
	n.auditDenial(s, acl.Alter, reason)
	resp := kmsg.NewPtrDescribeClusterResponse()
	if h.Key == resp.Key() && h.Version >= 0 && h.Version <= resp.MaxVersion() {
		resp.Version, resp.ErrorCode = h.Version, int16(protocol.ErrClusterAuthorizationFailed)
		resp.ErrorMessage = new(protocol.CutMessage(fmt.Sprintf("The controller denies access to %s: %v.", s.principal, reason)))
		header := append(binary.BigEndian.AppendUint32(nil, uint32(h.CorrelationID)), 0) // no tagged fields
		_ = writeFrame(s.Conn, resp.AppendTo(header))                                    // the connection is closed anyway
	}
	return fmt.Errorf("%s of a tool: %w", protocol.APIName(h.Key), reason)
}

// serveTool handles the requests of an admitted tool one by one, beginning with frame, and closes the connection.
func (n *Network) serveTool(s *stream, frame []byte) {
	if displaced := n.tools.add(s.raw, s.address); displaced != nil {
		displaced.Close()
	}
	defer n.tools.remove(s.raw)
	stop := context.AfterFunc(n.ctx, s.closeSocket)
	defer stop()
	defer s.closeSocket()
	var err error
	for err == nil {
		s.SetDeadline(time.Now().Add(toolIdleLimit))
		if err = n.serveToolRequest(s, frame); err == nil {
			frame, err = n.readRequest(s, maxToolRequestBytes)
		}
	}
	n.opts.Logger.Debug("the connection of a tool to the controller listener has ended", "peer", s.raw.RemoteAddr().String(),
		"principal", s.principal.String(), "err", err)
}

// serveToolRequest handles one request. The permission is checked for each, because an ACL or a credential may have been revoked.
func (n *Network) serveToolRequest(s *stream, frame []byte) error {
	if denied := n.checkTool(s); denied != nil {
		if err := n.rejectTool(s, frame, denied); err != nil {
			n.logRejectedConn(s.raw, s.principal.String(), err)
			return err
		}
		return nil
	}
	h, err := protocol.ParseRequestHeader(frame)
	if err != nil {
		return err
	}
	if h.Key == protocol.KeyAPIVersions {
		return n.serveAPIVersions(s, &h, true)
	}
	// Each request has a connection of its own, because a new login may change the principal between two requests.
	inner, err := n.opts.Tools.Attach(s.principal, s.address, s.certificateID)
	if err != nil {
		return err
	}
	defer inner.Close()
	if err := writeFrame(inner, frame); err != nil {
		return err
	}
	return copyFrame(s.Conn, inner)
}

// copyFrame copies one frame through a small buffer. A response that a tool does not read thus stays with its sender, which
// counts its memory.
func copyFrame(to io.Writer, from io.Reader) error {
	buffered := bufio.NewReader(from)
	size, err := buffered.Peek(4)
	if err != nil {
		return err
	}
	_, err = io.CopyN(to, buffered, 4+int64(binary.BigEndian.Uint32(size)))
	return err
}

// serveAPIVersions handles ApiVersions. By openStreamKey in the response, a node recognizes this controller as Barnabas; see
// [Dialer.DetectControllerKind].
func (n *Network) serveAPIVersions(s *stream, h *protocol.RequestHeader, withFeatures bool) error {
	response := protocol.APIVersionsResponse{FinalizedFeaturesEpoch: -1}
	if n.opts.Tools != nil {
		known := n.opts.Tools.Versions()
		response.APIs = known.APIs
		if withFeatures {
			response = *known
		}
	}
	response.APIs = slices.Concat(response.APIs, []protocol.APIVersionRange{{Key: protocol.KeySASLHandshake, Max: 1},
		{Key: protocol.KeyAPIVersions, Max: MaxAPIVersionsVersion}, {Key: protocol.KeySASLAuthenticate, Max: 2}, {Key: openStreamKey}})
	version := h.Version
	if version < 0 || version > MaxAPIVersionsVersion {
		version, response.ErrorCode = 0, protocol.ErrUnsupportedVersion
	}
	_, err := s.Conn.Write(response.AppendFrame(nil, version, h.CorrelationID))
	return err
}

// writeFrame writes the size of a frame, and the frame.
func writeFrame(conn net.Conn, frame []byte) error {
	_, err := conn.Write(append(binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(frame)), uint32(len(frame))), frame...))
	return err
}
