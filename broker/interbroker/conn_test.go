package interbroker

import (
	"bytes"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/auth"
)

// With connections.max.reauth.ms a broker closes connections whose client does not log in again in time.
func TestConnectionsLogInAnewBeforeTheirSessionExpires(t *testing.T) {
	users, err := auth.ParsePlainUsers(map[string]string{"user_broker": "broker-secret"}, auth.NewHashing())
	if err != nil {
		t.Fatal(err)
	}
	var passed atomic.Int64
	gate := auth.NewGate(&auth.GateOptions{Mechanisms: []auth.Mechanism{auth.NewPlain(users)}, MaxReauth: func(string) time.Duration { return time.Hour },
		Now: func() time.Time { return time.Unix(1e9, passed.Load()) }}, auth.Peer{})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		for {
			frame, err := readFrame(conn, 1<<20, nil)
			if err != nil {
				return
			}
			response := kmsg.NewPtrApiVersionsResponse()
			response.Version, response.ApiKeys = 3, []kmsg.ApiVersionsResponseApiKey{{ApiKey: 18, MaxVersion: 3}}
			switch v := gate.HandleFrame(frame); v.Do {
			case auth.Reply:
				conn.Write(v.Response)
			case auth.Serve:
				body := response.AppendTo(bytes.Clone(frame[4:8])) // behind the correlation id
				conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
			default:
				return
			}
		}
	}()
	d := &Dialer{mechanism: plain.Auth{User: "broker", Pass: "broker-secret"}.AsMechanism()}
	c, err := d.Connect(t.Context(), listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if left := time.Until(c.renewAt); left < 45*time.Minute || left > 55*time.Minute {
		t.Errorf("it logs in anew after %v", left)
	}
	for range 3 {
		passed.Add(int64(51 * time.Minute))
		c.renewAt = time.Now().Add(-time.Second)
		request := kmsg.NewPtrApiVersionsRequest()
		request.Version = 3
		if _, err := c.Request(t.Context(), request); err != nil {
			t.Fatal(err)
		}
	}
}

// Frames that come one after the other lie in the same memory, and an idle connection keeps no large buffer.
func TestLargeFramesReuseMemory(t *testing.T) {
	var reuse reusedBuffer
	read := func(size int, fill byte) []byte {
		t.Helper()
		want := bytes.Repeat([]byte{fill}, size)
		got, err := readFrame(bytes.NewReader(append(binary.BigEndian.AppendUint32(nil, uint32(size)), want...)), 8<<20, &reuse)
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("a frame of %d bytes: %d bytes, %v", size, len(got), err)
		}
		return got
	}
	first := read(5<<20, 1)
	read(100, 2)
	if second := read(3<<20, 3); &second[0] != &first[0] {
		t.Error("the second large frame has memory of its own")
	}
	read(6<<20, 4)
	for range maxUnusedFrames + 1 {
		read(100, 5)
	}
	if cap(reuse.b) > largeFrameBytes {
		t.Error("an idle connection keeps its memory")
	}
}
