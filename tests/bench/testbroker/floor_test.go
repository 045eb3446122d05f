//go:build peers && unix

package testbroker

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// startFloor starts a server that acknowledges records without looking at them. It only reads the requests from the socket,
// as every broker must, so the time that a client takes with it is the least that it can take with any broker. It has
// one partition of the topic orders, and no reset.
func startFloor(b *testing.B) broker {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go acknowledge(conn)
		}
	}()
	return broker{address: listener.Addr().String(), reset: func() {}, stop: func() { listener.Close() }, create: func() {}}
}

// acknowledge responds to the requests of a producer until it closes the connection.
func acknowledge(conn net.Conn) {
	defer conn.Close()
	be := binary.BigEndian
	var size [4]byte
	var in, out []byte
	for {
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			return
		}
		n := int(be.Uint32(size[:]))
		in = slices.Grow(in[:0], n)[:n]
		if _, err := io.ReadFull(conn, in); err != nil {
			return
		}
		key, version, correlationID := kmsg.Key(be.Uint16(in)), int16(be.Uint16(in[2:])), in[4:8]
		response := fixedResponse(key, int32(conn.LocalAddr().(*net.TCPAddr).Port))
		response.SetVersion(version)
		out = append(append(out[:0], 0, 0, 0, 0), correlationID...)
		if response.IsFlexible() && key != kmsg.ApiVersions {
			out = append(out, 0) // no tagged fields
		}
		out = response.AppendTo(out)
		be.PutUint32(out, uint32(len(out)-4))
		if _, err := conn.Write(out); err != nil {
			return
		}
	}
}

// fixedResponse returns the response to every request with this key.
func fixedResponse(key kmsg.Key, port int32) kmsg.Response {
	name, id := "orders", [16]byte{1}
	switch key {
	case kmsg.ApiVersions:
		r := kmsg.NewPtrApiVersionsResponse()
		for _, k := range []kmsg.Key{kmsg.Produce, kmsg.Metadata, kmsg.ApiVersions, kmsg.InitProducerID} {
			r.ApiKeys = append(r.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: k.Int16(), MaxVersion: k.Request().MaxVersion()})
		}
		return r
	case kmsg.Metadata:
		r := kmsg.NewPtrMetadataResponse()
		r.Brokers = []kmsg.MetadataResponseBroker{{Host: "127.0.0.1", Port: port}}
		r.Topics = []kmsg.MetadataResponseTopic{{Topic: &name, TopicID: id,
			Partitions: []kmsg.MetadataResponseTopicPartition{{Replicas: []int32{0}, ISR: []int32{0}}}}}
		return r
	case kmsg.Produce:
		r := kmsg.NewPtrProduceResponse()
		r.Topics = []kmsg.ProduceResponseTopic{{Topic: name, TopicID: id, Partitions: []kmsg.ProduceResponseTopicPartition{kmsg.NewProduceResponseTopicPartition()}}}
		return r
	}
	return &kmsg.InitProducerIDResponse{}
}
