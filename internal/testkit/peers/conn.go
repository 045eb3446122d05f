package peers

import (
	"encoding/binary"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// connTimeout is how long a Conn waits for its broker.
const connTimeout = 30 * time.Second

// Conn is one connection on which a test sends its own requests, where a client library
// would do too much. It is for one goroutine.
type Conn struct {
	net.Conn
	clientID      []byte
	correlationID int32
}

// Dial connects to a broker.
func Dial(addr, clientID string) (*Conn, error) { return DialTimeout(addr, clientID, connTimeout) }

// DialTimeout is Dial for a broker that may not be reached.
func DialTimeout(addr, clientID string, timeout time.Duration) (*Conn, error) {
	c, err := net.DialTimeout("tcp", addr, timeout)
	if err != nil {
		return nil, err
	}
	return &Conn{Conn: c, clientID: []byte(clientID)}, nil
}

// AppendFrame appends a request as it goes over the wire.
func (c *Conn) AppendFrame(b []byte, req kmsg.Request) []byte {
	c.correlationID++
	at := len(b)
	h := protocol.RequestHeader{Key: req.Key(), Version: req.GetVersion(), CorrelationID: c.correlationID, ClientID: c.clientID}
	b = req.AppendTo(protocol.AppendRequestHeader(append(b, 0, 0, 0, 0), &h))
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}

// Send sends a request and does not wait for its response.
func (c *Conn) Send(req kmsg.Request) error {
	c.SetWriteDeadline(time.Now().Add(connTimeout))
	_, err := c.Write(c.AppendFrame(nil, req))
	return err
}

// Receive reads one response into resp.
func (c *Conn) Receive(resp kmsg.Response) error {
	c.SetReadDeadline(time.Now().Add(connTimeout))
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return err
	}
	b := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c, b); err != nil {
		return err
	}
	if len(b) < 4 {
		return io.ErrUnexpectedEOF
	}
	b = b[4:]
	if resp.IsFlexible() && resp.Key() != protocol.KeyAPIVersions && len(b) > 0 {
		b = b[1:] // the header's tagged fields: there are none
	}
	return resp.ReadFrom(b)
}

// Call sends a request and reads its response.
func (c *Conn) Call(req kmsg.Request, resp kmsg.Response) error {
	if err := c.Send(req); err != nil {
		return err
	}
	resp.SetVersion(req.GetVersion())
	return c.Receive(resp)
}

// BrokersAt returns the ids of the brokers that the broker at an address names to clients: those that are not fenced.
func BrokersAt(addr string) (ids []int32, err error) {
	c, err := Dial(addr, "brokers")
	if err != nil {
		return nil, err
	}
	defer c.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.Topics = 7, []kmsg.MetadataRequestTopic{}
	resp := kmsg.NewPtrMetadataResponse()
	if err := c.Call(req, resp); err != nil {
		return nil, err
	}
	for _, b := range resp.Brokers {
		ids = append(ids, b.NodeID)
	}
	return ids, nil
}

// ListOffset asks for the offset at a timestamp, or at an end: -2 is the first, -1 one past
// the last.
func (c *Conn) ListOffset(tp protocol.TopicPartition, timestamp int64) (int64, protocol.ErrorCode, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.SetVersion(5)
	req.ReplicaID = -1
	t := kmsg.NewListOffsetsRequestTopic()
	t.Topic = tp.Topic
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp, p.CurrentLeaderEpoch = tp.Partition, timestamp, -1
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	resp := kmsg.NewPtrListOffsetsResponse()
	if err := c.Call(req, resp); err != nil {
		return 0, 0, err
	}
	result := resp.Topics[0].Partitions[0]
	return result.Offset, protocol.ErrorCode(result.ErrorCode), nil
}

// Fetch reads batches from an offset on, up to 1 MiB.
func (c *Conn) Fetch(tp protocol.TopicPartition, offset int64) ([]byte, protocol.ErrorCode, error) {
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(11)
	req.ReplicaID, req.MaxBytes, req.SessionEpoch = -1, 1<<20, -1
	t := kmsg.NewFetchRequestTopic()
	t.Topic = tp.Topic
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes, p.CurrentLeaderEpoch = tp.Partition, offset, 1<<20, -1
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	resp := kmsg.NewPtrFetchResponse()
	if err := c.Call(req, resp); err != nil {
		return nil, 0, err
	}
	if resp.ErrorCode != 0 {
		return nil, protocol.ErrorCode(resp.ErrorCode), nil
	}
	result := resp.Topics[0].Partitions[0]
	return result.RecordBatches, protocol.ErrorCode(result.ErrorCode), nil
}
