package network

import (
	"encoding/binary"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// longIDs is a Handler that responds with a member id or a topic name that no response can carry.
type longIDs struct{ noRequests }

func (longIDs) Connect(*Conn) ConnHandler { return longIDs{} }

func (longIDs) API(key int16) *API { return &API{Key: key, Max: 9} }

func (longIDs) Handle(r *Request) {
	long := strings.Repeat("a", protocol.MaxStringBytes+1)
	if r.Key == protocol.KeyMetadata {
		r.Reply(&kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{Topic: &long}}})
		return
	}
	r.Reply(&kmsg.JoinGroupResponse{MemberID: long})
}

func TestUnencodableResponseFailsOnlyItsRequest(t *testing.T) {
	_, address := startServer(t, longIDs{})
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	call := func(req kmsg.Request) ([]byte, error) {
		frame, _ := protocol.AppendRequest(nil, req, "test", 1)
		conn.Write(frame)
		var head [8]byte
		if _, err := io.ReadFull(conn, head[:]); err != nil {
			return nil, err
		}
		body := make([]byte, binary.BigEndian.Uint32(head[:])-4)
		_, err := io.ReadFull(conn, body)
		return body, err
	}
	for version := range int16(3) {
		resp := kmsg.JoinGroupResponse{Version: version}
		body, err := call(&kmsg.JoinGroupRequest{Version: version})
		if err != nil || resp.ReadFrom(body) != nil || resp.ErrorCode != int16(protocol.ErrUnknownServerError) {
			t.Fatalf("v%d: %+v, %v", version, resp, err)
		}
	}
	// The response to a request for all topics has no place for an error, and would look like a cluster without topics.
	if _, err := call(&kmsg.MetadataRequest{Version: 4}); err != io.EOF {
		t.Errorf("got %v, want the end of the connection", err)
	}
}
