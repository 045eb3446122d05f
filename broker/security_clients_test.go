package broker_test

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// valueOf returns a value that names its topic. It has a size for which buffers are reused.
func valueOf(topic string, n int) []byte {
	return append([]byte(topic+" "), make([]byte, n)...)
}

// The broker must not reuse a buffer while a request still reads it. Otherwise the records of one topic would be written
// to another. In this test producers give up and connections end in the middle of a frame, and every record must be in the
// topic that it names.
func TestRecordsStayInTheirTopic(t *testing.T) {
	b := brokertest.Start(t, "auto.create.topics.enable=false")
	topics := []string{"red", "green", "blue"}
	setup := fixture.SASLClient(t, b, nil)
	for _, topic := range topics {
		if err := fixture.TryCreateTopic(t, setup, topic); err != nil {
			t.Fatal(err)
		}
	}
	var wg sync.WaitGroup
	for n := range 4 { // that hang up
		wg.Go(func() {
			random := rand.New(rand.NewPCG(1, uint64(n)))
			for range 15 {
				w := fixture.Dial(t, b)
				for range 1 + random.IntN(8) {
					topic := topics[random.IntN(len(topics))]
					batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Value: valueOf(topic, random.IntN(40_000))})
					if err != nil {
						t.Error(err)
						return
					}
					req := kmsg.NewPtrProduceRequest()
					req.SetVersion(8)
					req.Acks, req.TimeoutMillis = int16(random.IntN(3)-1), 10_000
					req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
					frame := w.Frame(req)
					half := random.IntN(4) == 0
					if half {
						frame = frame[:random.IntN(len(frame))]
					}
					if _, err := w.Conn.Write(frame); err != nil || half {
						break
					}
				}
				if random.IntN(2) == 0 { // reads what there is; the others close with responses unread
					w.Conn.(*net.TCPConn).CloseWrite()
					io.Copy(io.Discard, w.Conn)
				}
				w.Conn.Close()
			}
		})
	}
	for n := range 2 { // that give up
		c := fixture.SASLClient(t, b, nil, kgo.MaxBufferedRecords(50), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RequestRetries(2))
		wg.Go(func() {
			random := rand.New(rand.NewPCG(2, uint64(n)))
			for range 200 {
				ctx, cancel := context.WithTimeout(context.Background(), time.Duration(random.IntN(3_000))*time.Microsecond)
				topic := topics[random.IntN(len(topics))]
				c.Produce(ctx, &kgo.Record{Topic: topic, Value: valueOf(topic, random.IntN(4_000))}, func(*kgo.Record, error) { cancel() })
			}
			c.Flush(context.Background())
		})
	}
	wg.Wait()
	for _, topic := range topics { // and one that is certainly there, behind all others
		if err := setup.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: valueOf(topic, 0), Key: []byte("end")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	reader := fixture.SASLClient(t, b, nil, kgo.ConsumeTopics(topics...), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	seen, ends := 0, 0
	for ends < len(topics) {
		fetches := reader.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			seen++
			if string(r.Key) == "end" {
				ends++
			}
			if !strings.HasPrefix(string(r.Value), r.Topic+" ") || strings.Trim(string(r.Value[len(r.Topic)+1:]), "\x00") != "" {
				t.Errorf("%s at %d is %.20q", r.Topic, r.Offset, r.Value)
			}
		})
	}
	if seen < 50 {
		t.Errorf("only %d records came to be", seen)
	}
}

// A response to a principal without permissions has no names that the request did not have.
func TestResponsesHideNamesWithoutDescribe(t *testing.T) {
	b, alice := fixture.StartWithACLs(t)
	adm := kadm.NewClient(alice)
	acls := kadm.NewACLs().Allow("User:hidden-user").AllowHosts("10.9.8.7").Topics("hidden-topic").Groups(
		"hidden-group").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead)
	if _, err := adm.CreateACLs(t.Context(), acls); err != nil {
		t.Fatal(err)
	}
	if err := fixture.TryCreateTopic(t, alice, "hidden-topic"); err != nil {
		t.Fatal(err)
	}
	fixture.SetSCRAM(t, alice, "hidden-user", "x")
	if err := adm.CommitAllOffsets(t.Context(), "hidden-group", kadm.OffsetsFromRecords(kgo.Record{Topic: "hidden-topic", Offset: 1})); err != nil {
		t.Fatal(err)
	}
	if _, err := adm.AlterClientQuotas(t.Context(),
		[]kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "user", Name: kmsg.StringPtr("hidden-user")}},
			Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e9}}}}); err != nil {
		t.Fatal(err)
	}
	// reveals reports whether the response to a user has the hidden name. An empty request asks for everything.
	reveals := func(user, password string, req kmsg.Request) bool {
		w := fixture.Dial(t, b)
		defer w.Conn.Close()
		w.Authenticate(user, password)
		w.Send(req)
		_, body, _ := w.Receive()
		return strings.Contains(string(body), "hidden") || strings.Contains(string(body), "10.9.8.7")
	}
	all := func(key, version int16) kmsg.Request {
		req := protocol.RequestForKey(key)
		if d, ok := req.(interface{ Default() }); ok {
			d.Default()
		}
		req.SetVersion(version)
		switch req := req.(type) {
		case *kmsg.MetadataRequest:
			if version == 0 {
				req.Topics = []kmsg.MetadataRequestTopic{}
			}
		case *kmsg.ProduceRequest:
			req.Acks = 1
		case *kmsg.DescribeACLsRequest: // any
			req.ResourceType, req.ResourcePatternType, req.Operation, req.PermissionType = 1, 1, 1, 1
		}
		return req
	}
	toAlice := 0
	for _, k := range fixture.Dial(t, b).Call(kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		if k.ApiKey == protocol.KeySASLHandshake || k.ApiKey == protocol.KeySASLAuthenticate {
			continue
		}
		for version := k.MinVersion; version <= k.MaxVersion; version++ {
			for _, req := range []kmsg.Request{sweep.Request(k.ApiKey, version, "t"), all(k.ApiKey, version)} { // bob may read and write t
				if reveals("bob", "other", req) {
					t.Errorf("%s v%d reveals the secret", protocol.APIName(k.ApiKey), version)
				}
			}
		}
		if reveals("alice", "secret", all(k.ApiKey, k.MaxVersion)) {
			toAlice++
		}
	}
	if toAlice < 5 { // topics, groups, ACLs, credentials, quotas
		t.Errorf("only %d requests reveal the hidden names to alice", toAlice)
	}
}

// A request for several topics is authorized for each of them, whatever their order.
func TestEachTopicOfARequestIsAuthorized(t *testing.T) {
	b, alice := fixture.StartWithACLs(t)
	for _, name := range []string{"u", "v"} {
		if err := fixture.TryCreateTopic(t, alice, name); err != nil {
			t.Fatal(err)
		}
	}
	bob := fixture.Dial(t, b)
	bob.Authenticate("bob", "other")
	wantCodes := map[string]protocol.ErrorCode{"t": 0, "u": protocol.ErrTopicAuthorizationFailed, "v": protocol.ErrTopicAuthorizationFailed}
	orders := [][]string{{"t", "u", "v"}, {"u", "t", "v"}, {"v", "u", "t"}}
	for _, names := range orders {
		check := func(api, topic string, code int16) {
			if protocol.ErrorCode(code) != wantCodes[topic] {
				t.Errorf("%s of %v: %s is %v", api, names, topic, protocol.ErrorCode(code))
			}
		}
		produce := kmsg.NewPtrProduceRequest()
		produce.SetVersion(8)
		produce.Acks, produce.TimeoutMillis = -1, 10_000
		fetch := kmsg.NewPtrFetchRequest()
		fetch.SetVersion(11)
		fetch.ReplicaID, fetch.MaxBytes, fetch.SessionEpoch = -1, 1<<20, -1
		offsets := kmsg.NewPtrListOffsetsRequest()
		offsets.SetVersion(5)
		epochs := kmsg.NewPtrOffsetForLeaderEpochRequest()
		epochs.SetVersion(3)
		meta := kmsg.NewPtrMetadataRequest()
		meta.SetVersion(8)
		for _, name := range names {
			pp := kmsg.NewProduceRequestTopicPartition()
			pp.Records = fixture.OneRecord(t, "k", "v")
			produce.Topics = append(produce.Topics, kmsg.ProduceRequestTopic{Topic: name, Partitions: []kmsg.ProduceRequestTopicPartition{pp}})
			fp := kmsg.NewFetchRequestTopicPartition()
			fp.PartitionMaxBytes = 1 << 20
			fetch.Topics = append(fetch.Topics, kmsg.FetchRequestTopic{Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{fp}})
			op := kmsg.NewListOffsetsRequestTopicPartition()
			op.Timestamp = -1
			offsets.Topics = append(offsets.Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{op}})
			ep := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
			epochs.Topics = append(epochs.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{ep}})
			meta.Topics = append(meta.Topics, kmsg.MetadataRequestTopic{Topic: kmsg.StringPtr(name)})
		}
		returned := map[string]int{}
		for _, out := range bob.Call(produce).(*kmsg.ProduceResponse).Topics {
			check("Produce", out.Topic, out.Partitions[0].ErrorCode)
			returned["Produce"]++
		}
		for _, out := range bob.Call(fetch).(*kmsg.FetchResponse).Topics {
			check("Fetch", out.Topic, out.Partitions[0].ErrorCode)
			if out.Topic != "t" && len(out.Partitions[0].RecordBatches) > 0 {
				t.Errorf("Fetch of %v: records of %s", names, out.Topic)
			}
			returned["Fetch"]++
		}
		for _, out := range bob.Call(offsets).(*kmsg.ListOffsetsResponse).Topics {
			check("ListOffsets", out.Topic, out.Partitions[0].ErrorCode)
			returned["ListOffsets"]++
		}
		for _, out := range bob.Call(epochs).(*kmsg.OffsetForLeaderEpochResponse).Topics {
			check("OffsetForLeaderEpoch", out.Topic, out.Partitions[0].ErrorCode)
			returned["OffsetForLeaderEpoch"]++
		}
		for _, out := range bob.Call(meta).(*kmsg.MetadataResponse).Topics {
			check("Metadata", *out.Topic, out.ErrorCode)
			returned["Metadata"]++
		}
		for _, api := range []string{"Produce", "Fetch", "ListOffsets", "OffsetForLeaderEpoch", "Metadata"} {
			if returned[api] != len(names) {
				t.Errorf("%s of %v: %d topics in the response", api, names, returned[api])
			}
		}
	}
	ends, err := kadm.NewClient(alice).ListEndOffsets(t.Context(), "t", "u", "v")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]int64{"t": 1 + int64(len(orders)), "u": 0, "v": 0} {
		if o, _ := ends.Lookup(name, 0); o.Offset != want {
			t.Errorf("%s ends at %d, want %d", name, o.Offset, want)
		}
	}
}

// A listener serves only requests of Kafka's protocol. It takes the address of a client from the connection, not from a
// header that a proxy would send.
func TestListenerIgnoresProxyHeaders(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit")
	b := brokertest.Start(t, fixture.AuthorizerOption,
		"super.users=User:alice", "barnabas.address.principals=10.0.0.0/8=User:alice", "barnabas.audit.log.file="+audit)
	create := func(w *fixture.Wire) []byte {
		req := kmsg.NewPtrCreateTopicsRequest()
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "by-nobody", 1, 1
		req.Topics = append(req.Topics, topic)
		return w.Frame(req)
	}
	for name, prefix := range map[string][]byte{
		"PROXY": []byte("PROXY TCP4 10.0.0.1 10.0.0.2 12345 9092\r\n"),
		"HTTP":  []byte("POST / HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-For: 10.0.0.1\r\n\r\n"),
		"text":  []byte("help\n"),
	} {
		w := fixture.Dial(t, b)
		w.Conn.Write(append(prefix, create(w)...))
		w.Conn.(*net.TCPConn).CloseWrite()
		if response, err := io.ReadAll(w.Conn); len(response) > 0 {
			t.Errorf("%s: %q, %v", name, response, err)
		}
	}
	if inspect.Store(b).Image().Topic("by-nobody") != nil {
		t.Error("a topic was made")
	}
}

// The start fails if a listener has TLS but no usable keys, and if settings have bad values or unknown listener names. A
// misspelt key gets a warning that names the right one.
func TestIncompleteTLSStopsTheStart(t *testing.T) {
	f := fixture.NewTLSFiles(t)
	good := fixture.SSLOptions(f, "required")
	for _, wrong := range [][]string{
		{"listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL"}, // no key store
		{"listeners=SASL_SSL://127.0.0.1:0", "security.inter.broker.protocol=SASL_SSL",
			"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN"},
		{"listeners=PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SSL"},
		{"listeners=INTERNAL://127.0.0.1:0", "listener.security.protocol.map=INTERNAL:TLS", "inter.broker.listener.name=INTERNAL"},
		{"listeners=INTERNAL://127.0.0.1:0", "inter.broker.listener.name=INTERNAL"},
		append(append([]string{}, good...), "ssl.client.auth=require"),
		append(append([]string{}, good...), "listener.name.ssl.ssl.client.auth=yes"),
		append(append([]string{}, good...), "ssl.enabled.protocols=TLSv1.4"),
		append(append([]string{}, good...), "ssl.keystore.location=/nowhere/key.pem"),
		append(append([]string{}, good...), "ssl.truststore.location=/nowhere/ca.pem"),
		append(append([]string{}, good...), "security.profile=strong"),
	} {
		if err := fixture.StartError(t, wrong); err == nil {
			t.Errorf("%q: the broker started", wrong[len(wrong)-1])
		}
	}
	if err := fixture.StartError(t, good); err != nil {
		t.Fatal(err)
	}
	for misspelt, meant := range map[string]string{"ssl.client.auht=required": "ssl.client.auth",
		"ssl.truststore.loction=/x": "ssl.truststore.location", "ssl.keystore.lcation=/x": "ssl.keystore.location"} {
		c, err := config.Load(config.Options{SecureListeners: true, Overrides: append(append([]string{"log.dirs=" + t.TempDir()}, good...), misspelt)})
		if err != nil {
			continue // as good
		}
		warned := false
		for _, n := range c.Notes() {
			warned = warned || (n.Warn() && n.Nearest == meant)
		}
		if !warned {
			t.Errorf("%s passes without a word: %v", misspelt, c.Notes())
		}
	}
}

// Another principal can neither continue a fetch session nor end it.
func TestFetchSessionBelongsToItsPrincipal(t *testing.T) {
	b, _ := fixture.StartWithACLs(t)
	alice, bob := fixture.Dial(t, b), fixture.Dial(t, b)
	alice.Authenticate("alice", "secret")
	bob.Authenticate("bob", "other")
	fetch := func(w *fixture.Wire, session, epoch int32, topics ...string) *kmsg.FetchResponse {
		req := kmsg.NewPtrFetchRequest()
		req.SetVersion(11)
		req.ReplicaID, req.MaxBytes, req.SessionID, req.SessionEpoch = -1, 1<<20, session, epoch
		for _, name := range topics {
			p := kmsg.NewFetchRequestTopicPartition()
			p.PartitionMaxBytes = 1 << 20
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{p}})
		}
		return w.Call(req).(*kmsg.FetchResponse)
	}
	session := fetch(alice, 0, 0, "t").SessionID
	if session == 0 {
		t.Fatal("no session")
	}
	for _, epoch := range []int32{1, 2} {
		if code := protocol.ErrorCode(fetch(bob, session, epoch).ErrorCode); code != protocol.ErrFetchSessionIDNotFound {
			t.Errorf("bob goes on at epoch %d: %v", epoch, code)
		}
	}
	fetch(bob, session, -1)
	fetch(bob, session, 0, "t")
	if resp := fetch(alice, session, 1); resp.ErrorCode != 0 || resp.SessionID != session {
		t.Errorf("alice's session is gone: %v", protocol.ErrorCode(resp.ErrorCode))
	}
}

func TestFetchAllocatesOnlyItsResponse(t *testing.T) {
	b, _ := fixture.StartWithACLs(t)
	w := fixture.Dial(t, b)
	w.Authenticate("alice", "secret")
	for _, size := range []int32{-1, 0, 1, 1 << 20, 100 << 20} {
		req := kmsg.NewPtrFetchRequest()
		req.SetVersion(11)
		req.ReplicaID, req.MaxBytes, req.SessionEpoch = -1, size, -1
		p := kmsg.NewFetchRequestTopicPartition()
		p.PartitionMaxBytes = size
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		w.Send(req)
		_, body, err := w.Receive()
		if err != nil || len(body) > 1<<10 {
			t.Errorf("a fetch of %d bytes: %d bytes, %v", size, len(body), err)
		}
	}
}

// Whatever names a client sends, each entry of the log is one line, and the audit log names only principals that exist.
func TestClientNamesAreEscapedInLog(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit")
	b := startLogged(t, "listeners=PLAINTEXT://127.0.0.1:0", fixture.AuthorizerOption, "barnabas.audit.log.file="+audit)
	names := []string{"${name} %s {}", "two\nlines", "two\r\nlines", "\x1b[31mred", "\u2028", `a "quoted" word`}
	for _, name := range names {
		for _, key := range []int16{protocol.KeyMetadata, protocol.KeyFetch, protocol.KeyProduce,
			protocol.KeyCreateTopics, protocol.KeyFindCoordinator, protocol.KeyJoinGroup,
			protocol.KeyOffsetFetch, protocol.KeyInitProducerID, protocol.KeyDescribeConfigs, protocol.KeyIncrementalAlterConfigs, protocol.KeyCreateACLs} {
			w := fixture.DialAddress(t, b.address)
			req := sweep.Request(key, 1, name)
			if key == protocol.KeyIncrementalAlterConfigs {
				req.SetVersion(0)
			}
			if key == protocol.KeyFetch || key == protocol.KeyProduce {
				req.SetVersion(8)
			}
			h := protocol.AppendRequestHeader(make([]byte, 4), &protocol.RequestHeader{Key: key, Version: req.GetVersion(), CorrelationID: 1, ClientID: []byte(name)})
			frame := req.AppendTo(h)
			binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
			w.Conn.Write(frame)
			w.Receive()
			w.Conn.Write([]byte("\x00\x00\x00\x10" + name + "                ")) // and bytes that are none
			w.Conn.(*net.TCPConn).CloseWrite()
			io.Copy(io.Discard, w.Conn)
			w.Conn.Close()
		}
		versions := kmsg.NewPtrApiVersionsRequest()
		versions.SetVersion(3)
		versions.ClientSoftwareName, versions.ClientSoftwareVersion = name, name
		w := fixture.DialAddress(t, b.address)
		w.Send(versions)
		w.Receive()
	}
	if err := b.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	denials := 0
	for line := range strings.Lines(b.log.String()) {
		var record struct{ Level, Msg string }
		if err := json.Unmarshal([]byte(line), &record); err != nil || strings.ContainsAny(line[:len(line)-1], "\n\r\x1b\x00") {
			t.Errorf("%v: %q", err, line)
		}
		if strings.HasPrefix(record.Msg, "Principal = ") {
			denials++
			if strings.ContainsAny(record.Msg, "\n\r\x1b\u2028") {
				t.Errorf("%q", record.Msg)
			}
		}
	}
	if denials < len(names) {
		t.Errorf("only %d denials are in the log", denials)
	}
	for _, e := range fixture.AuditEvents(t, audit) {
		if e.Principal != "User:ANONYMOUS" && e.Principal != "" {
			t.Errorf("%+v", e)
		}
	}
}
