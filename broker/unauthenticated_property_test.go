package broker_test

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	firstSeed          = flag.Uint64("unauthenticated.seed", 1, "seed of the first client's bytes")
	clientsPerListener = flag.Uint64("unauthenticated.count", 300, "how many unauthenticated clients each listener gets")
)

// hidden is part of every name that exists on the broker. No request has it, so no response may have it.
const hidden = "hidden"

// byteStream is the sequence of bytes that an unauthenticated client sends: whole requests of every API and version, handshakes,
// wrong tokens and random bytes, in any order. It never has the right password.
type byteStream struct {
	r     *rand.Rand
	bytes []byte
	whole map[int32]kmsg.Request // by correlation id
	ids   int32
	// corrupted is set if bytes were changed. Then whole may not match what was sent.
	corrupted bool
}

func generateStream(r *rand.Rand) *byteStream {
	s := &byteStream{r: r, whole: map[int32]kmsg.Request{}, ids: r.Int32N(1 << 20)}
	if r.IntN(2) == 0 { // as honest clients begin
		s.request(kmsg.NewPtrApiVersionsRequest(), int16(r.IntN(5)))
	}
	if r.IntN(2) == 0 {
		s.handshake([]string{"PLAIN", "SCRAM-SHA-256"}[r.IntN(2)], int16(r.IntN(2)))
	}
	for range 1 + r.IntN(6) {
		switch r.IntN(9) {
		case 0, 1, 2:
			if req := kmsg.RequestForKey(int16(r.IntN(93))); req != nil {
				s.fill(reflect.ValueOf(req).Elem(), 0)
				s.request(req, int16(r.IntN(int(req.MaxVersion())+1)))
			}
		case 3:
			s.handshake([]string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "GSSAPI", "", "plain"}[r.IntN(6)], int16(r.IntN(3)))
		case 4:
			token := s.token()
			if r.IntN(3) == 0 {
				s.sized(token) // as after a handshake of version 0
				continue
			}
			req := kmsg.NewPtrSASLAuthenticateRequest()
			req.SASLAuthBytes = token
			s.request(req, int16(r.IntN(3)))
		case 5:
			s.request(kmsg.NewPtrApiVersionsRequest(), int16(r.IntN(6)))
		case 6:
			s.sized(s.random(300))
		case 7:
			s.bytes = append(s.bytes, s.random(40)...)
			s.corrupted = true
		case 8:
			s.sized(append([]byte{0, byte(r.IntN(93)), 0, byte(r.IntN(19))}, s.random(100)...))
		}
	}
	if r.IntN(4) == 0 && len(s.bytes) > 0 {
		s.bytes = s.bytes[:r.IntN(len(s.bytes))]
	}
	if r.IntN(3) == 0 && len(s.bytes) > 0 {
		s.corrupted = true
		for range 1 + r.IntN(3) {
			s.bytes[r.IntN(len(s.bytes))] ^= 1 << r.IntN(8)
		}
	}
	return s
}

func (s *byteStream) random(n int) []byte {
	b := make([]byte, s.r.IntN(n))
	for i := range b {
		b[i] = byte(s.r.Uint32())
	}
	return b
}

func (s *byteStream) sized(b []byte) {
	s.bytes = append(binary.BigEndian.AppendUint32(s.bytes, uint32(len(b))), b...)
}

func (s *byteStream) request(req kmsg.Request, version int16) {
	s.ids++
	s.whole[s.ids] = req
	req.SetVersion(min(version, req.MaxVersion()))
	h := protocol.RequestHeader{Key: req.Key(), Version: version, CorrelationID: s.ids, ClientID: []byte("x")}
	s.sized(req.AppendTo(protocol.AppendRequestHeader(nil, &h)))
}

func (s *byteStream) handshake(mechanism string, version int16) {
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Mechanism = mechanism
	s.request(req, version)
}

func (s *byteStream) token() []byte {
	switch s.r.IntN(6) {
	case 0:
		return []byte("\x00alice\x00wrong")
	case 1:
		return []byte("alice\x00bob\x00nothing")
	case 2:
		return []byte("n,,n=alice,r=abc")
	case 3:
		return nil
	case 4:
		return s.random(5000)
	}
	return s.random(60)
}

// fill sets the fields of a request to random values.
func (s *byteStream) fill(v reflect.Value, depth int) {
	if f := v.Addr().MethodByName("Default"); f.IsValid() {
		f.Call(nil)
	}
	for i := range v.NumField() {
		if v.Type().Field(i).Name != "Version" && v.Type().Field(i).IsExported() {
			s.value(v.Field(i), depth)
		}
	}
}

func (s *byteStream) value(v reflect.Value, depth int) {
	words := []string{"", "t", "alice", "User:ANONYMOUS", "127.0.0.1", "*", "PLAIN", "retention.ms"}
	switch v.Kind() {
	case reflect.String:
		v.SetString(words[s.r.IntN(len(words))])
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt([]int64{-1, 0, 1, 2, 3, 100}[s.r.IntN(6)])
	case reflect.Bool:
		v.SetBool(s.r.IntN(2) == 0)
	case reflect.Pointer:
		if s.r.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			s.value(v.Elem(), depth)
		}
	case reflect.Struct:
		if v.CanAddr() && v.Type().Name() != "Tags" {
			s.fill(v, depth+1)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes(s.random(80))
			return
		}
		if depth > 4 {
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 0, 2))
		for range s.r.IntN(3) {
			e := reflect.New(v.Type().Elem()).Elem()
			s.value(e, depth+1)
			v.Set(reflect.Append(v, e))
		}
	}
}

// sendTo sends the bytes in several writes.
func (s *byteStream) sendTo(conn net.Conn) {
	rest := s.bytes
	for len(rest) > 0 {
		n := len(rest)
		switch s.r.IntN(3) {
		case 0:
			n = 1
		case 1:
			n = 1 + s.r.IntN(len(rest))
		}
		if _, err := conn.Write(rest[:n]); err != nil {
			return
		}
		rest = rest[n:]
	}
}

// check returns an error if the responses break a rule.
func (s *byteStream) check(responses []byte) error {
	if bytes.Contains(responses, []byte(hidden)) {
		return errors.New("an unauthenticated client received a name")
	}
	handshakes, raw := false, false
	for len(responses) > 0 {
		if len(responses) < 4 {
			return fmt.Errorf("half a response: % x", responses)
		}
		size := int(binary.BigEndian.Uint32(responses))
		if size < 0 || size > len(responses)-4 {
			return fmt.Errorf("half a response: % x", responses)
		}
		response := responses[4 : 4+size]
		responses = responses[4+size:]
		if s.corrupted || raw {
			continue // the response cannot be matched to a request; the broker's counters show that none was served
		}
		if size < 4 {
			raw = true // a bare token
			continue
		}
		req, ok := s.whole[int32(binary.BigEndian.Uint32(response))]
		key := int16(-1)
		if ok {
			key = req.Key()
		}
		switch {
		case !ok:
			raw = true
		case key == protocol.KeySASLHandshake:
			handshakes = true
		case key == protocol.KeyAPIVersions, key == protocol.KeySASLAuthenticate:
		case !handshakes:
			return fmt.Errorf("%s got a response before a handshake: % x", protocol.APIName(key), response)
		case len(responses) > 0:
			return fmt.Errorf("%s got a response, and more after it: % x", protocol.APIName(key), response)
		case len(response) > 40 && !bytes.Contains(response, []byte{0, byte(protocol.ErrIllegalSASLState)}) && !namesNoPartition(req, response):
			return fmt.Errorf("%s got a response other than a rejection: % x", protocol.APIName(key), response)
		}
	}
	return nil
}

// namesNoPartition reports whether the topics in a response have no partitions. In such a response the error codes belong to
// the partitions, so there are none.
func namesNoPartition(req kmsg.Request, response []byte) bool {
	resp, body := req.ResponseKind(), response[4:]
	resp.SetVersion(req.GetVersion())
	if resp.IsFlexible() {
		body = body[1:]
	}
	if resp.ReadFrom(bytes.Clone(body)) != nil {
		return false
	}
	topics := reflect.ValueOf(resp).Elem().FieldByName("Topics")
	if !topics.IsValid() || topics.Kind() != reflect.Slice || topics.Len() == 0 {
		return false
	}
	for i := range topics.Len() {
		partitions := topics.Index(i).FieldByName("Partitions")
		if !partitions.IsValid() || partitions.Len() > 0 || topics.Index(i).FieldByName("ErrorCode").IsValid() {
			return false
		}
	}
	return true
}

// corruptingConn is a connection that changes one byte of the data that is written to it.
type corruptingConn struct {
	net.Conn
	at int
}

func (s *corruptingConn) Write(b []byte) (int, error) {
	if s.at >= 0 && s.at < len(b) {
		b = bytes.Clone(b)
		b[s.at] ^= 0x41
	}
	s.at -= len(b)
	return s.Conn.Write(b)
}

func TestNoRequestIsServedBeforeAuthentication(t *testing.T) {
	checkUnauthenticatedClients(t, *firstSeed, *clientsPerListener)
}

// checkUnauthenticatedClients sends count byte streams to each kind of listener. Their seeds begin at first.
func checkUnauthenticatedClients(t *testing.T, first, count uint64) {
	t.Logf("-unauthenticated.seed %d -unauthenticated.count %d", first, count)
	f := fixture.NewTLSFiles(t)
	insecure := &tls.Config{InsecureSkipVerify: true}
	otherCA := fixture.NewTLSFiles(t).Client(t, "alice") // of another authority
	otherCA.InsecureSkipVerify = true
	for name, tt := range map[string]struct {
		options []string
		tls     []*tls.Config // what clients may begin with; nil is without
	}{
		"SASL_PLAINTEXT": {options: fixture.SASLOptions("SASL_PLAINTEXT")},
		"with sessions":  {options: fixture.SASLOptions("SASL_PLAINTEXT", "connections.max.reauth.ms=1000", "barnabas.su.enable=true")},
		"SASL_SSL":       {options: append(fixture.SASLOptions("SASL_SSL"), f.Options()...), tls: []*tls.Config{nil, insecure, insecure, otherCA}},
		"SASL_SSL or without": {options: append(fixture.SASLOptions("SASL_SSL", "barnabas.tls.optional.enable=true"), f.Options()...),
			tls: []*tls.Config{nil, insecure}},
		"SSL": {options: fixture.SSLOptions(f, "required"), tls: []*tls.Config{nil, insecure, otherCA}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t, tt.options...)
			inspect.Broker(b).Sockets.Testing().LimitUnauthenticated(100_000, 64<<20)
			made, err := inspect.Store(b).CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{
				{Name: hidden, Partitions: 1, ReplicationFactor: 1}, {Name: "t", Partitions: 1, ReplicationFactor: 1}}})
			if err != nil || made[0].Err != nil {
				t.Fatal(err, made)
			}
			version := inspect.Store(b).Image().Version()
			for seed := first; seed < first+count; seed++ {
				r := rand.New(rand.NewPCG(seed, 0))
				s := generateStream(r)
				conn, err := net.Dial("tcp", b.Address())
				if err != nil {
					t.Fatal(err)
				}
				conn.SetDeadline(time.Now().Add(time.Minute))
				end, over := conn.(*net.TCPConn).CloseWrite, conn
				broken := false // what comes back is the rest of a handshake
				if len(tt.tls) > 0 {
					if config := tt.tls[r.IntN(len(tt.tls))]; config != nil {
						under := &corruptingConn{conn, -1}
						if r.IntN(3) == 0 {
							under.at = r.IntN(1500)
						}
						encrypted := tls.Client(under, config)
						broken = true
						if encrypted.Handshake() == nil {
							end = func() error { encrypted.CloseWrite(); return conn.(*net.TCPConn).CloseWrite() }
							over, broken = encrypted, false
						}
					}
				}
				s.sendTo(over)
				end()
				responses, err := io.ReadAll(over)
				conn.Close()
				if errors.Is(err, os.ErrDeadlineExceeded) {
					t.Fatalf("-unauthenticated.seed %d: the connection stays open; sent % x", seed, s.bytes)
				}
				if broken {
					s.corrupted, responses = true, nil
				}
				if over == conn && len(tt.tls) > 0 && name != "SASL_SSL or without" {
					if len(responses) > 0 && responses[0] != 21 { // alerts alone
						t.Fatalf("-unauthenticated.seed %d: the broker sent % x without TLS", seed, responses)
					}
					responses = nil
				}
				if name == "SSL" && len(responses) > 0 {
					t.Fatalf("-unauthenticated.seed %d: the broker sent % x without a certificate", seed, responses)
				}
				if err := s.check(responses); err != nil {
					t.Fatalf("-unauthenticated.seed %d: %v; sent % x", seed, err, s.bytes)
				}
				for key := int16(0); key < 128; key++ {
					switch key {
					case protocol.KeyAPIVersions, protocol.KeySASLHandshake, protocol.KeySASLAuthenticate:
						if name != "SSL" {
							continue
						}
					}
					if inspect.Broker(b).Sockets.Metrics.APIs[key].Requests() > 0 {
						t.Fatalf("-unauthenticated.seed %d: %s was served before authentication; sent % x", seed, protocol.APIName(key), s.bytes)
					}
				}
			}
			if now := inspect.Store(b).Image().Version(); now != version {
				t.Fatalf("unauthenticated clients have changed the metadata, from -unauthenticated.seed %d on: version %d, was %d", first, now, version)
			}
		})
	}
}
