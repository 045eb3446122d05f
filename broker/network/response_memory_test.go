package network

import (
	"context"
	"encoding/binary"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"reflect"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	responseLimit = 1 << 20

	// The API keys of sizedResponses.
	keyOnce       = 1
	keyRepeatable = 2
)

// sizedResponses is a Handler whose response has about as many bytes as the correlation id says.
type sizedResponses struct {
	noRequests
	onHandle func(*Request) // may be nil
	encoded  atomic.Int32   // responses
}

func (h *sizedResponses) Connect(*Conn) ConnHandler { return h }

func (h *sizedResponses) API(key int16) *API {
	return &API{Key: key, OwnDecoder: true, Repeatable: key == keyRepeatable}
}

func (h *sizedResponses) Handle(r *Request) {
	if h.onHandle != nil {
		h.onHandle(r)
	}
	r.Reply(&countedResponse{SyncGroupResponse: kmsg.SyncGroupResponse{MemberAssignment: make([]byte, r.CorrelationID)}, encoded: &h.encoded})
}

type countedResponse struct {
	kmsg.SyncGroupResponse
	encoded *atomic.Int32
}

func (r *countedResponse) AppendTo(b []byte) []byte {
	r.encoded.Add(1)
	return r.SyncGroupResponse.AppendTo(b)
}

// withSizedResponses runs a test on the clock of synctest, beginning between two sweeps.
func withSizedResponses(t *testing.T, test func(*testing.T, *Server, *sizedResponses)) {
	synctest.Test(t, func(t *testing.T) {
		h := new(sizedResponses)
		s := New(Options{Handler: h, RequestMemoryBytes: 2 * responseLimit, Settings: Settings{MaxConnections: math.MaxInt32, ConnectionsMaxIdle: -1}})
		s.Serve()
		t.Cleanup(func() {
			s.Close()
			s.Wait()
			if usage := s.ResponseUsage(); usage != (ResponseUsage{LimitBytes: responseLimit}) {
				t.Errorf("after the end: %+v", usage)
			}
		})
		time.Sleep(time.Second / 2)
		test(t, s, h)
	})
}

// askForBytes sends a request to sizedResponses on a new connection.
func askForBytes(t *testing.T, s *Server, user string, key int16, size int32) net.Conn {
	conn := attach(t, s, user)
	if _, err := conn.Write(request(key, size)); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return conn
}

func skipResponse(conn net.Conn) error {
	var size int32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return err
	}
	_, err := io.CopyN(io.Discard, conn, int64(size))
	return err
}

func TestResponseIsEncodedOnlyWithMemory(t *testing.T) {
	withSizedResponses(t, func(t *testing.T, s *Server, h *sizedResponses) {
		for range 10 {
			askForBytes(t, s, "idle", keyRepeatable, 200_000)
		}
		if encoded, usage := h.encoded.Load(), s.ResponseUsage(); encoded != 3 || usage.Waiting != 7 {
			t.Errorf("%d responses are encoded, want two in the share and one in a slot; %+v", encoded, usage)
		}
		askForBytes(t, s, "idle", keyOnce, 200_000)
		if err := skipResponse(askForBytes(t, s, "idle", keyOnce, 200_000)); err != io.EOF || h.encoded.Load() != 4 {
			t.Errorf("beyond the share of responses that cannot wait: %v, and %d are encoded", err, h.encoded.Load())
		}
	})
}

func TestReadingClientsGetResponsesOfAnySize(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	withSizedResponses(t, func(t *testing.T, s *Server, _ *sizedResponses) {
		var conns []net.Conn
		for range 60 {
			conns = append(conns, askForBytes(t, s, strconv.Itoa(random.IntN(5)), keyRepeatable, 2*responseLimit>>random.IntN(7)))
		}
		if held := s.Testing().UnsentBytes(); held > responseLimit+overflowSlots*2*responseLimit+len(conns)*bufferSize/2 {
			t.Errorf("%d bytes are unsent", held)
		}
		began := time.Now()
		var readers sync.WaitGroup
		for _, conn := range conns {
			readers.Go(func() {
				if err := skipResponse(conn); err != nil || time.Since(began) > 0 {
					t.Errorf("%v after %v", err, time.Since(began))
				}
			})
		}
		readers.Wait()
	})
}

// Without logins, all clients behind one address are one client.
func TestOneUnreadResponseDoesNotBlockItsClient(t *testing.T) {
	withSizedResponses(t, func(t *testing.T, s *Server, _ *sizedResponses) {
		for _, size := range []int32{responseLimit/2 - 100, 3 * responseLimit} {
			stuck, began := askForBytes(t, s, "ANONYMOUS", keyRepeatable, size), time.Now()
			if err := skipResponse(askForBytes(t, s, "ANONYMOUS", keyRepeatable, 400_000)); err != nil || time.Since(began) > 0 {
				t.Errorf("beside %d unread bytes: %v after %v", size, err, time.Since(began))
			}
			time.Sleep(time.Minute)
			if err := skipResponse(stuck); err != nil {
				t.Errorf("no request needed the memory, and the connection was closed: %v", err)
			}
			synctest.Wait()
		}
	})
}

func TestUnreadResponseIsClosedAfterTenSecondsIfARequestWaits(t *testing.T) {
	withSizedResponses(t, func(t *testing.T, s *Server, _ *sizedResponses) {
		paused := askForBytes(t, s, "holds less", keyRepeatable, 100_000)
		askForBytes(t, s, "app", keyRepeatable, responseLimit)
		began := time.Now()
		err := skipResponse(askForBytes(t, s, "app", keyRepeatable, responseLimit))
		if waited := time.Since(began); err != nil || waited.Truncate(time.Second) != maxUnreadWhenShort {
			t.Errorf("%v after %v", err, waited)
		}
		if err := skipResponse(paused); err != nil {
			t.Errorf("a client that holds less was closed: %v", err)
		}
	})
}

func TestDisconnectEndsTheWaitForResponseMemory(t *testing.T) {
	withSizedResponses(t, func(t *testing.T, s *Server, _ *sizedResponses) {
		askForBytes(t, s, "app", keyRepeatable, responseLimit)
		askForBytes(t, s, "app", keyRepeatable, responseLimit).Close()
		time.Sleep(2 * disconnectCheckInterval)
		if open, usage := s.Testing().Connections(), s.ResponseUsage(); open != 1 || usage.Waiting != 0 {
			t.Errorf("%d connections are open; %+v", open, usage)
		}
	})
}

func TestMediumResponsesCountWhenTheBuffersAreUsedUp(t *testing.T) {
	withSizedResponses(t, func(t *testing.T, s *Server, _ *sizedResponses) {
		s.Testing().SetBuffers(0)
		for range 40 {
			askForBytes(t, s, "idle", keyRepeatable, 50_000)
		}
		if held := s.Testing().UnsentBytes(); held > responseLimit {
			t.Errorf("%d bytes are unsent", held)
		}
	})
}

func TestClientsGetOverflowSlotsInTurn(t *testing.T) {
	m := newResponseMemory(mempool.Fixed(10))
	var all []*responseReservation
	for _, user := range []string{"a", "b", "a", "b", "c"} {
		v := &responseReservation{memory: m, client: limit.ByPrincipal(auth.User(user))}
		v.request(100)
		all = append(all, v)
	}
	all[0].release()
	if last := all[4]; m.slots[last.client] != last {
		t.Errorf("the slots are %v", m.slots)
	}
}

func TestBuildPermitsLimitHandlersAndExpire(t *testing.T) {
	withSizedResponses(t, func(t *testing.T, s *Server, h *sizedResponses) {
		s.permits[keyRepeatable] = limit.NewFairSemaphore(2, math.MaxInt)
		var running atomic.Int32
		awaited, blocked := make(chan struct{}), make(chan struct{})
		defer close(blocked)
		h.onHandle = func(r *Request) {
			r.Wait(ForStore, OwnDeadline, func(context.Context) { <-awaited })
			running.Add(1)
			<-blocked
		}
		for range 6 {
			askForBytes(t, s, "app", keyRepeatable, 1)
		}
		if n := s.permits[keyRepeatable].InUse(); n != 0 {
			t.Errorf("handlers in Wait hold %d permits", n)
		}
		close(awaited)
		for _, want := range []int32{2, 4, 6} {
			synctest.Wait()
			if got := running.Load(); got != want {
				t.Errorf("%d handlers run, want %d", got, want)
			}
			time.Sleep(maxPermitTime)
		}
	})
}

func TestOneRequestCannotExceedTheMemoryLimit(t *testing.T) {
	s := New(Options{Handler: correlations{}, Memory: mempool.New(smallLimit)})
	defer s.Close()
	r := &Request{Conn: &Conn{server: s}}
	if _, err := r.ReserveElements(smallLimit/elementMemory, 0); err == nil {
		t.Error("a request with too many elements is accepted")
	}
	if _, err := r.ReserveElements(1, smallLimit/16+1); err == nil {
		t.Error("a request with too long names is accepted")
	}
}

func TestRequestTooLargeForTheMemoryLimitIsNotReceived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for key, size := range map[uint16]int{uint16(protocol.KeyProduce): 2 * largestBytes, keyOnce: smallLimit / 16} {
			frame := largeFrame(0, size) // it has no batch that could be left out
			binary.BigEndian.PutUint16(frame[4:], key)
			if n, err := attach(t, startSmallServer(t), "app").Write(frame); err == nil || n > bufferSize {
				t.Errorf("key %d: the server has read %d bytes: %v", key, n, err)
			}
		}
	})
}

func TestEncodedSizeBoundCoversEveryResponse(t *testing.T) {
	var fill func(v reflect.Value)
	fill = func(v reflect.Value) {
		switch {
		case !v.CanSet():
		case v.CanInt():
			v.SetInt(7)
		case v.Kind() == reflect.String:
			v.SetString("a name")
		case v.Kind() == reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem())
		case v.Kind() == reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 2, 2))
			fill(v.Index(0))
			fill(v.Index(1))
		case v.Kind() == reflect.Struct:
			for i := range v.NumField() {
				fill(v.Field(i))
			}
		}
	}
	for key := range int16(kmsg.MaxKey + 1) {
		resp := kmsg.ResponseForKey(key)
		if resp == nil {
			continue
		}
		fill(reflect.ValueOf(resp).Elem())
		for version := range resp.MaxVersion() + 1 {
			resp.SetVersion(version)
			if size, bound := len(resp.AppendTo(nil)), encodedSizeBound(reflect.ValueOf(resp)); size > bound {
				t.Errorf("%T v%d has %d bytes, and the bound is %d", resp, version, size, bound)
			}
		}
	}
}
