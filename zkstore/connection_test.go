package zkstore

import (
	"bytes"
	"encoding/binary"
	"net"
	"testing"
	"time"
)

// scripted is a connection whose server has responded already.
type scripted struct {
	net.Conn
	responses bytes.Buffer
}

func (s *scripted) Read(b []byte) (int, error)  { return s.responses.Read(b[:min(3, len(b))]) }
func (s *scripted) Write(b []byte) (int, error) { return len(b), nil }

func (s *scripted) respond(id int32, body string) {
	s.responses.Write(binary.BigEndian.AppendUint32(nil, uint32(4+len(body))))
	s.responses.Write(binary.BigEndian.AppendUint32(nil, uint32(id)))
	s.responses.WriteString(body)
}

// A process that was paused reads responses from before the pause after it has sent new requests. They do not prove that the
// session still lasts.
func TestResponsesFromBeforeAPauseProveNothing(t *testing.T) {
	server := &scripted{}
	l := &sessionLease{}
	l.timeout.Store(int64(time.Minute))
	c := &connection{Conn: server, lease: l, begun: true, asked: true}
	l.notePing(time.Now().Add(-time.Hour)) // before the pause
	ping := binary.BigEndian.AppendUint32([]byte{0, 0, 0, 8}, 0xfffffffe)
	if _, err := c.Write(append(ping, 0, 0, 0, 11)); err != nil {
		t.Fatal(err)
	}
	read := func() {
		for b := make([]byte, 64); server.responses.Len() > 0; {
			if _, err := c.Read(b); err != nil {
				t.Fatal(err)
			}
		}
	}
	server.respond(7, "a request from before the pause")
	server.respond(-1, "a change of a znode")
	server.respond(pingID, "the ping from before the pause")
	read()
	if l.isCertainlyAlive() {
		t.Error("the session is taken for one that lasts")
	}
	server.respond(pingID, "the new ping")
	read()
	if !l.isCertainlyAlive() {
		t.Error("the session lasts, and that is not known")
	}
	l.notePing(time.Now().Add(-time.Hour)) // gets no response: the connection is lost
	l.noteConnect(time.Now())
	l.begin(time.Minute)
	if !l.isCertainlyAlive() {
		t.Error("a new connection does not prove that the session lasts")
	}
}
