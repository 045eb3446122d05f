package brokerclient

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// If the other broker does not support a request, for example because it has an older version, no connection to it is
// kept.
func TestConnectionOfNoUseIsClosed(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	ended := make(chan error, 1)
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			ended <- err
			return
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(time.Minute))
		head := make([]byte, 4)
		io.ReadFull(conn, head)
		io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint32(head)))
		versions := kmsg.NewPtrApiVersionsResponse()
		versions.SetVersion(3)
		body := versions.AppendTo(binary.BigEndian.AppendUint32(nil, 1))
		conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
		_, err = conn.Read(head)
		ended <- err
	}()
	conn, err := new(interbroker.Dialer).Connect(t.Context(), listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	s := NewSender(New(&request.Context{Ctx: t.Context(), Metadata: metadatatest.FixedStore{Served: new(metadata.Image)}}, nil),
		SenderOptions[int]{Request: func([]int) kmsg.Request { return kmsg.NewPtrReadShareGroupStateRequest() }})
	q := &sendQueue[int]{conn: &Connection{Conn: conn}}
	if _, err := s.send(2, q, []queued[int]{{item: 1, watch: new(watch)}}); err == nil {
		t.Fatal("the request got a response")
	}
	if err := <-ended; err != io.EOF {
		t.Errorf("the connection stays open: %v", err)
	}
}
