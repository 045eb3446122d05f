package brokerclient

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Up to version 14 and from version 15 on, Fetch has the follower's id in different fields. With the id in the wrong
// field, Apache's brokers reject the request or treat it as a consumer's.
func TestFollowerNamesItselfWhereTheLeaderLooks(t *testing.T) {
	for _, version := range []int16{12, 13, 14, 15, 17} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		got := make(chan *kmsg.FetchRequest, 1)
		go func() {
			defer close(got)
			if r := serveFetch(listener, version); r != nil {
				got <- r
			}
		}()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		conn, err := new(interbroker.Dialer).Connect(ctx, listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		r := kmsg.NewPtrFetchRequest()
		r.Version, r.ReplicaState.ID, r.ReplicaState.Epoch = 17, 2, 5
		if _, err := (Connection{Conn: conn, timeout: 10 * time.Second}).Fetch(ctx, r); err == nil {
			t.Error("the leader has not responded")
		}
		want := [2]int32{2, -1}
		if version >= 15 {
			want = [2]int32{-1, 2}
		}
		if r := <-got; r == nil || [2]int32{r.ReplicaID, r.ReplicaState.ID} != want {
			t.Errorf("version %d: %+v", version, r)
		}
		conn.Close()
		cancel()
		listener.Close()
	}
}

// serveFetch acts as a broker that supports Fetch up to a version. It returns the first Fetch request and closes the
// connection.
func serveFetch(listener net.Listener, version int16) *kmsg.FetchRequest {
	conn, err := listener.Accept()
	if err != nil {
		return nil
	}
	defer conn.Close()
	for {
		var size [4]byte
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			return nil
		}
		frame := make([]byte, binary.BigEndian.Uint32(size[:]))
		if _, err := io.ReadFull(conn, frame); err != nil {
			return nil
		}
		h, err := protocol.ParseRequestHeader(frame)
		if err != nil {
			return nil
		}
		if h.Key == int16(kmsg.Fetch) {
			r := kmsg.NewPtrFetchRequest()
			r.SetVersion(h.Version)
			if h.Version != version || r.ReadFrom(frame[h.BodyPos:]) != nil {
				return nil
			}
			return r
		}
		versions := kmsg.NewPtrApiVersionsResponse()
		versions.Version, versions.ApiKeys = h.Version, []kmsg.ApiVersionsResponseApiKey{{ApiKey: int16(kmsg.Fetch), MaxVersion: version}}
		response := versions.AppendTo(binary.BigEndian.AppendUint32(make([]byte, 4), uint32(h.CorrelationID)))
		binary.BigEndian.PutUint32(response, uint32(len(response)-4))
		if _, err := conn.Write(response); err != nil {
			return nil
		}
	}
}
