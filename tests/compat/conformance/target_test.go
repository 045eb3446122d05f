package conformance

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/wire"
)

// target is one running broker that is asked.
type target struct {
	controller peers.Kind // "" if the broker is its own controller
	kind       peers.Kind
	addr       string
	// saslAddr is the listener where one logs in, of a secured run.
	saslAddr string
	ranges   map[int16][2]int16 // versions that it says it serves
}

// newTarget asks a broker what it serves.
func newTarget(kind peers.Kind, addr string) (*target, error) {
	t := &target{kind: kind, addr: addr, ranges: map[int16][2]int16{}}
	c, err := dial(addr)
	if err != nil {
		return nil, err
	}
	defer c.close()
	frame := encodeFrame(schema.Lookup(18), 0, 1, "conformance", nil)
	c.write(frame)
	body, err := c.read(10 * time.Second)
	if err != nil {
		return nil, fmt.Errorf("ask %s for its versions: %w", kind, err)
	}
	response, err := wire.DecodeResponse(schema.Lookup(18), 0, body[4:])
	if err != nil {
		return nil, err
	}
	for _, k := range response.Get("ApiKeys").(wire.List) {
		key := k.(*wire.Struct)
		t.ranges[int16(key.Get("ApiKey").(int64))] = [2]int16{int16(key.Get("MinVersion").(int64)), int16(key.Get("MaxVersion").(int64))}
	}
	if kind.IsApache4() {
		// It says 0 for the sake of old librdkafka, and closes the connection on 0 to 2.
		t.ranges[0] = [2]int16{3, t.ranges[0][1]}
	}
	return t, nil
}

// isSlow reports whether the broker responds slowly to a trivial request.
func (t *target) isSlow() bool {
	start := time.Now()
	c, err := dial(t.addr)
	if err != nil {
		return true
	}
	defer c.close()
	c.write(encodeFrame(schema.Lookup(18), 0, 1, "conformance", nil))
	_, err = c.read(10 * time.Second)
	return err != nil || time.Since(start) > 250*time.Millisecond
}

// probe is a request whose response holds an error code.
type probe struct {
	key, version int16
	body         *wire.Struct
	path         string
}

// warmUp waits until the broker hands out producer ids and coordinates groups: for the
// first moments Apache responds that it is not ready, and clients try again.
func (t *target) warmUp() error {
	offsetsOf := func(group string) probe {
		return probe{key: 9, version: 5, body: (&wire.Struct{}).Set("GroupId", group).Set("Topics", wire.List{}), path: "ErrorCode"}
	}
	for _, ask := range []probe{
		{22, 1, (&wire.Struct{}).Set("TransactionalId", nil).Set("TransactionTimeoutMs", int64(60000)), "ErrorCode"},
		{10, 1, (&wire.Struct{}).Set("Key", "x"), "ErrorCode"},
		offsetsOf("x0"), offsetsOf("x1"), offsetsOf("x2"), offsetsOf("x3"), offsetsOf("x4"), // five partitions
	} {
		api := schema.Lookup(ask.key)
		err := testkit.Poll(context.Background(), "a successful "+api.Name, func() error {
			c, err := dial(t.addr)
			if err != nil {
				return testkit.Permanent(err)
			}
			c.write(encodeFrame(api, ask.version, 1, "conformance", wire.AppendRequest(nil, api, ask.version, ask.body)))
			b, err := c.read(10 * time.Second)
			c.close()
			if err != nil {
				return testkit.Permanent(err)
			}
			tree, err := wire.DecodeResponse(api, ask.version, b[4:])
			if err != nil {
				return testkit.Permanent(err)
			}
			if code := wire.At(tree, ask.path); code != int64(0) {
				return fmt.Errorf("error %v", code)
			}
			return nil
		}, testkit.Every(50*time.Millisecond))
		if err != nil {
			return err
		}
	}
	return nil
}

// serves reports whether the broker supports a version of an API. Those of client metrics
// are served and not said to be, without a receiver. 3.9 lists the requests of consumer groups and
// rejects them until the feature is enabled.
func (t *target) serves(key, version int16) bool {
	if (key == 68 || key == 69) && t.kind == peers.Apache39 {
		return false
	}
	if (key == 71 || key == 72) && version == 0 {
		return true
	}
	r, ok := t.ranges[key]
	return ok && version >= r[0] && version <= r[1]
}

// encodeFrame writes a request with its size and header.
func encodeFrame(api *schema.API, version int16, correlationID int32, clientID string, body []byte) []byte {
	b := []byte{0, 0, 0, 0}
	b = binary.BigEndian.AppendUint16(b, uint16(api.Key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	b = binary.BigEndian.AppendUint32(b, uint32(correlationID))
	headerVersion := api.RequestHeaderVersion(version)
	if headerVersion >= 1 {
		b = binary.BigEndian.AppendUint16(b, uint16(len(clientID)))
		b = append(b, clientID...)
	}
	if headerVersion >= 2 {
		b = append(b, 0)
	}
	b = append(b, body...)
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return b
}

// rawConn is a connection whose responses a goroutine collects.
type rawConn struct {
	net    net.Conn
	frames chan []byte // closed when the connection ends
	err    error       // why, after frames is closed
}

func dial(addr string) (*rawConn, error) {
	nc, err := net.DialTimeout("tcp", addr, 10*time.Second)
	if err != nil {
		return nil, err
	}
	c := &rawConn{net: nc, frames: make(chan []byte, 4096)}
	go func() {
		defer close(c.frames)
		for {
			var size [4]byte
			if _, c.err = io.ReadFull(nc, size[:]); c.err != nil {
				return
			}
			n := binary.BigEndian.Uint32(size[:])
			if n > 200<<20 {
				c.err = fmt.Errorf("the response claims to have %d bytes", n)
				return
			}
			frame := make([]byte, n)
			if _, c.err = io.ReadFull(nc, frame); c.err != nil {
				return
			}
			c.frames <- frame
		}
	}()
	return c, nil
}

func (c *rawConn) write(b []byte) { c.net.Write(b) } // a connection that is closed shows when reading

var errSilent = errors.New("no response")

// read returns the next response, errSilent if there is none in time, another error if the
// connection is closed.
func (c *rawConn) read(timeout time.Duration) ([]byte, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case frame, ok := <-c.frames:
		if !ok {
			return nil, c.err
		}
		return frame, nil
	case <-timer.C:
		return nil, errSilent
	}
}

func (c *rawConn) close() { c.net.Close() }

func lookup(key int16) *schema.API { return schema.Lookup(key) }

// settings are the keys of server.properties that all brokers of a run have beyond those of
// internal/testkit/peers.
func settings() map[string]string {
	return map[string]string{
		// Records of the scripts are from 2023.
		"log.retention.ms":                          "-1",
		"group.min.session.timeout.ms":              "1000",
		"max.incremental.fetch.session.cache.slots": "20000",
		// A machine that is busy with other things is not a broker that died: Apache's
		// controller would fence it, and its groups and leaders would move.
		"broker.session.timeout.ms": "600000",
		// Apache 4.x else assigns partitions once a second at most.
		"group.consumer.assignment.interval.ms": "0",
	}
}
