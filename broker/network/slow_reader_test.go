package network

import (
	"encoding/binary"
	"net"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// decoded is a Handler that serves requests of all APIs that kmsg decodes.
type decoded struct{ correlations }

func (decoded) Connect(*Conn) ConnHandler { return decoded{} }

func (decoded) API(key int16) *API { return &API{Key: key, Name: protocol.APIName(key), Max: 1} }

// A request that waits until its client takes earlier responses holds no memory that others need.
func TestMemoryDoesNotWaitForSlowReaders(t *testing.T) {
	s, _ := startServer(t, decoded{})
	metadata := kmsg.NewPtrMetadataRequest()
	for range 600 {
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = kmsg.StringPtr("t")
		metadata.Topics = append(metadata.Topics, topic)
	}
	frame := metadata.AppendTo(request(metadata.Key(), 1))
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	client, conn := net.Pipe()
	defer client.Close()
	client.SetDeadline(time.Now().Add(time.Minute))
	go s.Testing().ServeFullConn(conn)
	if _, err := client.Write(frame); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if held := s.Memory.Held(); held > 0 {
		t.Errorf("%d bytes are held", held)
	}
}
