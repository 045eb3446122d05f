//go:build peers

package overload

import (
	"errors"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// client is one connection; id is its number in its scenario.
type client struct {
	*peers.Conn
	id int
}

func dial(addr string, id int) (*client, error) {
	c, err := peers.Dial(addr, "overload")
	return &client{c, id}, err
}

func (c *client) write(b []byte) error {
	_, err := c.Write(b)
	return err
}

// writeSome writes as much as the broker accepts, and reads no response. The broker is allowed to stop reading.
func (c *client) writeSome(b []byte) error {
	c.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
	if _, err := c.Write(b); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return nil
}

// call sends one request and reads its response.
func (c *client) call(req kmsg.Request) (kmsg.Response, error) {
	resp := req.ResponseKind()
	return resp, c.Call(req, resp)
}

// trickle reads a byte now and then until the connection ends.
func (c *client) trickle() {
	var b [1]byte
	for {
		if _, err := c.Read(b[:]); err != nil {
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func apiVersions() kmsg.Request { return kmsg.NewPtrApiVersionsRequest() }

func fetch(topic string, offset int64, maxBytes, waitMs int32) kmsg.Request {
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(4)
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = waitMs, 1, maxBytes
	t := kmsg.NewFetchRequestTopic()
	t.Topic = topic
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, maxBytes
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}
