package network

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/protocol"
)

// parksRequests is a Handler that leaves the responses to the test. Only Produce is pipelined, and only WriteTxnMarkers
// is multiplexed.
type parksRequests struct {
	noRequests
	started chan *Request
}

func newParksRequests() parksRequests { return parksRequests{started: make(chan *Request, 8)} }

func (h parksRequests) Connect(*Conn) ConnHandler { return h }
func (h parksRequests) Handle(r *Request)         { h.started <- r }

func (parksRequests) API(key int16) *API {
	return &API{Key: key, OwnDecoder: true, Pipelined: key == protocol.KeyProduce, Multiplexed: key == protocol.KeyWriteTxnMarkers}
}

// takeStarted returns the requests that have started since the last call, once the server has nothing more to do.
func (h parksRequests) takeStarted(t *testing.T, want int) (started []*Request) {
	t.Helper()
	synctest.Wait()
	for len(h.started) > 0 {
		started = append(started, <-h.started)
	}
	if len(started) != want {
		t.Fatalf("%d requests have started, want %d", len(started), want)
	}
	return started
}

// sendParked starts a server inside a synctest bubble, and sends it a request for each key in one write.
func sendParked(t *testing.T, keys ...int16) (parksRequests, *Server, net.Conn) {
	h := newParksRequests()
	s := New(Options{Handler: h, Settings: Settings{MaxConnections: 10, ConnectionsMaxIdle: -1}})
	s.Serve()
	t.Cleanup(s.Wait)
	t.Cleanup(s.Close)
	conn := attach(t, s, "app")
	var frames []byte
	for i, key := range keys {
		frames = append(frames, request(key, int32(i))...)
	}
	if _, err := conn.Write(frames); err != nil {
		t.Fatal(err)
	}
	return h, s, conn
}

func TestOnlyRequestsOfOnePipelinedAPIOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const produce, fetch = protocol.KeyProduce, protocol.KeyFetch
		h, _, _ := sendParked(t, produce, produce, produce, fetch, fetch, produce, produce)
		for _, together := range []int{3, 1, 1, 2} {
			started := h.takeStarted(t, together)
			if waited := time.Since(started[0].Received); waited != 0 {
				t.Errorf("a request starts with %v of its timeout used", waited)
			}
			for _, r := range started {
				time.Sleep(time.Minute)
				h.takeStarted(t, 0)
				r.ReplyNothing()
			}
		}
	})
}

func TestOnlyMultiplexedResponsesOvertake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const markers, fetch = protocol.KeyWriteTxnMarkers, protocol.KeyFetch
		h, _, conn := sendParked(t, markers, markers, markers, markers, markers, fetch, markers)
		first := h.takeStarted(t, 1)[0]
		first.Conn.Multiplex()
		first.ReplyNothing()
		started := h.takeStarted(t, 4)
		for _, i := range []int{1, 3, 0, 2} {
			h.takeStarted(t, 0)
			r := started[i]
			r.Encoded = r.BeginResponse(false)
			r.ReplyEncoded()
			var response [8]byte
			if _, err := io.ReadFull(conn, response[:]); err != nil || int(binary.BigEndian.Uint32(response[4:])) != i+1 {
				t.Fatalf("the response to request %d is %x: %v", i+1, response, err)
			}
		}
		h.takeStarted(t, 1)[0].ReplyNothing()
		h.takeStarted(t, 1)[0].ReplyNothing()
	})
}

// The handler blocks, as on a hanging disk. The sender repeats the markers behind it on another connection, and goes on.
func TestStalledMultiplexedConnectionDropsItsUnreadRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s, _ := sendParked(t, slices.Repeat([]int16{protocol.KeyWriteTxnMarkers}, 12)...)
		first := h.takeStarted(t, 1)[0]
		first.Conn.Multiplex()
		first.ReplyNothing()
		time.Sleep(maxMultiplexedStall + time.Second) // h.started is full
		h.takeStarted(t, cap(h.started)+1)
		h.takeStarted(t, 0)
		if open := s.Testing().Connections(); open != 0 {
			t.Error("the connection stays open")
		}
	})
}

func TestNoRequestStartsAfterALateHangUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _, _ := sendParked(t, protocol.KeyProduce, protocol.KeyProduce, protocol.KeyFetch)
		started := h.takeStarted(t, 2)
		correlations{}.Handle(started[0]) // the unread response keeps the connection open
		started[1].HangUp(errors.New("test"))
		h.takeStarted(t, 0)
	})
}

// The pipe has no buffer, so the response is still being written when the bad frame is parsed.
func TestBadFrameWaitsForAResponseThatIsBeingWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _, conn := sendParked(t, protocol.KeyFetch)
		correlations{}.Handle(h.takeStarted(t, 1)[0])
		synctest.Wait()
		if _, err := conn.Write([]byte{0, 0, 0, 4, 0, 1, 0, 0}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if response, err := io.ReadAll(conn); len(response) == 0 || err != nil {
			t.Errorf("the connection has closed after %d bytes: %v", len(response), err)
		}
	})
}

func TestLateThrottleDelaysTheNextRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _, _ := sendParked(t, protocol.KeyFetch, protocol.KeyFetch)
		first := h.takeStarted(t, 1)[0]
		first.Conn.Mute(time.Hour)
		first.ReplyNothing()
		h.takeStarted(t, 0)
		time.Sleep(time.Hour)
		h.takeStarted(t, 1)
	})
}

func TestDisconnectDropsAWaitingRequestExceptProduce(t *testing.T) {
	for key, kept := range map[int16]int{protocol.KeyMetadata: 0, protocol.KeyProduce: 1} {
		synctest.Test(t, func(t *testing.T) {
			h, s, conn := sendParked(t, protocol.KeyFetch, key)
			first := h.takeStarted(t, 1)[0]
			conn.Close()
			time.Sleep(2 * disconnectCheckInterval)
			if open := s.Testing().Connections(); open != kept {
				t.Errorf("key %d: %d connections are open, want %d", key, open, kept)
			}
			first.ReplyNothing()
			h.takeStarted(t, kept)
		})
	}
}

func TestDisconnectIsNoticedBehindUnreadBytes(t *testing.T) {
	h := newParksRequests()
	_, address := startServer(t, h)
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if rawSocket(conn.(*net.TCPConn)) == nil {
		t.Skip("only Linux reports a disconnect without a read")
	}
	conn.Write(slices.Repeat(request(protocol.KeyFetch, 1), 2))
	first, closed := <-h.started, make(chan struct{})
	first.Park(ForRecords, OwnDeadline, func() { close(closed) })
	conn.Write(request(protocol.KeyFetch, 2))
	if isClosedByPeer(first.Conn.tcp) {
		t.Error("unread bytes count as a disconnect")
	}
	conn.Close()
	select {
	case <-closed:
	case <-time.After(30 * time.Second):
		t.Error("the first request still waits")
	}
}

func TestLargeRequestReservesNoMemoryWhileEarlierOnesWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _, conn := sendParked(t, protocol.KeyFetch)
		first := h.takeStarted(t, 1)[0]
		large := append(request(protocol.KeyProduce, 1), make([]byte, 2<<20)...)
		large[1] = 2 << 20 >> 16 // adds the body to the size
		go conn.Write(large)
		h.takeStarted(t, 0)
		if reserved := first.Conn.arrival.heldBytes; reserved != 0 {
			t.Errorf("%d bytes are reserved", reserved)
		}
		first.ReplyNothing()
		h.takeStarted(t, 1)
	})
}

// The time limit of a login includes neither the wait for an earlier request nor the transfer of its large response.
func TestReauthenticationBehindAWaitingRequestDoesNotTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s, _ := sendParked(t)
		conn, far := net.Pipe()
		defer conn.Close()
		users := auth.NewPlainUsers(map[string]string{"user_a": "right"})
		s.serve(&Listener{server: s, attached: true, auth: expiringSessions{users: users}}, far)
		login := loginFrames("a", "right")
		go conn.Write(slices.Concat(login, request(protocol.KeyFetch, 2)))
		conn.Read(make([]byte, 1000)) // both responses of the login
		waiting := h.takeStarted(t, 1)[0]

		handshakeEnd := 4 + int(login[3])
		conn.Write(login[:handshakeEnd])
		time.Sleep(2 * authTimeout)
		waiting.Encoded = make([]byte, 2*maxUnsent)
		waiting.ReplyEncoded()
		time.Sleep(2 * authTimeout)
		go io.Copy(io.Discard, conn)
		conn.Write(login[handshakeEnd:])
		synctest.Wait()
		if logins, failed := s.Metrics.Authentications.Load(), s.Metrics.FailedAuthentications.Load(); logins != 2 || failed != 0 {
			t.Errorf("%d logins succeeded and %d failed", logins, failed)
		}
	})
}
