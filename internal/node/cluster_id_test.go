package node

import (
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/protocol"
)

// startingController responds to DescribeCluster with each of the error codes once, on a connection of its own, and then with an id.
func startingController(t *testing.T, codes ...protocol.ErrorCode) *apacheControllers {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() { listener.Close(); serving.Wait() })
	serving.Go(func() {
		for _, code := range append(codes, protocol.None) {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			for _, response := range []kmsg.Response{
				&kmsg.ApiVersionsResponse{Version: 3, ApiKeys: []kmsg.ApiVersionsResponseApiKey{{ApiKey: int16(kmsg.DescribeCluster), MaxVersion: 1}}},
				&kmsg.DescribeClusterResponse{Version: 1, ErrorCode: int16(code), ClusterID: "the-cluster"},
			} {
				var size uint32
				binary.Read(conn, binary.BigEndian, &size) // an error shows as an empty header
				frame := make([]byte, size)
				io.ReadFull(conn, frame)
				h, err := protocol.ParseRequestHeader(frame)
				if err != nil {
					break
				}
				body := response.AppendTo(protocol.AppendResponseHeader(nil, h.Key, h.Version, h.CorrelationID))
				conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
			}
			conn.Close()
		}
	})
	return &apacheControllers{dialer: new(interbroker.Dialer), addresses: []string{listener.Addr().String()}}
}

// A controller of Apache Kafka 4.4.0 responds with UNSUPPORTED_VERSION while it has no metadata.
func TestNewBrokerWaitsForAControllerThatIsStarting(t *testing.T) {
	logger := slog.New(slog.DiscardHandler)
	if id, err := startingController(t, protocol.ErrUnsupportedVersion).awaitClusterID(t.Context(), logger); id != "the-cluster" || err != nil {
		t.Errorf("id %q, error %v", id, err)
	}
	if _, err := startingController(t, protocol.ErrClusterAuthorizationFailed).awaitClusterID(t.Context(),
		logger); !errors.Is(err, protocol.ErrClusterAuthorizationFailed) {
		t.Errorf("a rejection ends the wait with %v", err)
	}
}
