package network

import (
	"encoding/binary"
	"io"
	"math"
	"net"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// expiringSessions is the Authenticator of a listener whose clients authenticate by PLAIN, again and again.
type expiringSessions struct {
	plaintext
	users *auth.PlainUsers
}

func (e expiringSessions) Gate() *auth.GateOptions {
	return &auth.GateOptions{
		Mechanisms: []auth.Mechanism{auth.NewPlain(e.users)},
		MaxReauth:  func(string) time.Duration { return time.Hour }, Now: time.Now,
	}
}

// loginFrames are a SaslHandshake and a SaslAuthenticate by PLAIN.
func loginFrames(user, password string) []byte {
	handshake, token := kmsg.NewPtrSASLHandshakeRequest(), kmsg.NewPtrSASLAuthenticateRequest()
	handshake.Version, handshake.Mechanism, token.SASLAuthBytes = 1, auth.MechanismPlain, []byte("\x00"+user+"\x00"+password)
	var frames []byte
	for _, r := range []kmsg.Request{handshake, token} {
		frame := request(r.Key(), 1)
		binary.BigEndian.PutUint16(frame[6:], uint16(r.GetVersion()))
		frame = r.AppendTo(frame)
		binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
		frames = append(frames, frame...)
	}
	return frames
}

// serveLogins starts a server with a listener for each Authenticator. It is closed at the end of the test.
func serveLogins(t *testing.T, h Handler, listeners ...Authenticator) (s *Server, addresses []string) {
	t.Helper()
	s = New(Options{Handler: h, Settings: Settings{MaxConnections: math.MaxInt32, MaxConnectionsPerIP: math.MaxInt32,
		MaxConnectionCreationRate: math.MaxInt32, ConnectionsMaxIdle: time.Minute}})
	for i, a := range listeners {
		l, err := s.Listen(t.Context(), ListenerOptions{Name: string(rune('A' + i)), Host: "127.0.0.1", Authenticator: a})
		if err != nil {
			t.Fatal(err)
		}
		addresses = append(addresses, l.Addr().String())
	}
	s.Serve()
	t.Cleanup(func() { s.Close(); s.Wait() })
	return s, addresses
}

// holdsBack is a Handler that responds to requests when it is flushed.
type holdsBack struct {
	correlations
	held    []*Request
	flushed chan bool // whether the body of a request was still there
}

func (h *holdsBack) Connect(*Conn) ConnHandler { return h }

func (h *holdsBack) Handle(r *Request) { h.held = append(h.held, r) }

func (h *holdsBack) Flush() {
	for _, r := range h.held {
		h.flushed <- r.Conn.buf != nil
		h.correlations.Handle(r)
	}
	h.held = nil
}

// Requests that a handler has held back lie in the connection's buffer. They must still be there when the next frame is
// an authentication that fails.
func TestRequestsBeforeAFailedReauthenticationKeepTheirBuffer(t *testing.T) {
	h := &holdsBack{flushed: make(chan bool, 1)}
	_, addresses := serveLogins(t, h, expiringSessions{users: auth.NewPlainUsers(map[string]string{"user_a": "right"})})
	conn, err := net.Dial("tcp", addresses[0])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	conn.Write(loginFrames("a", "right"))
	for range 2 {
		var size [4]byte
		io.ReadFull(conn, size[:])
		io.ReadFull(conn, make([]byte, binary.BigEndian.Uint32(size[:])))
	}
	conn.Write(append(request(0, 2), loginFrames("a", "wrong")...))
	if !<-h.flushed {
		t.Error("the buffer had been given back")
	}
}
