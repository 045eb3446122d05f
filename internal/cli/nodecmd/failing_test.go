package nodecmd

import (
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// startSecured starts a node with ACLs, and listeners for SASL, TLS and a proxy. The anonymous user may do everything.
func startSecured(t *testing.T) (n *watched, expired tls.Certificate) {
	ca, err := tlsconf.NewDevCA("authority", nil)
	if err != nil {
		t.Fatal(err)
	}
	server, _ := ca.Issue(tlsconf.DevCertificate{CommonName: "kafka", Hosts: []string{"127.0.0.1"}, Server: true})
	client, _ := ca.Issue(tlsconf.DevCertificate{CommonName: "ledger", Client: true, Validity: time.Nanosecond})
	if expired, err = tls.X509KeyPair(client.Chain, client.Key); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	os.WriteFile(dir+"/key.pem", server.Joined(), 0o600)
	os.WriteFile(dir+"/trust.pem", server.Chain, 0o600)
	n = newWatched(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL://127.0.0.1:0,SSL://127.0.0.1:0,PROXIED://127.0.0.1:0",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,SSL:SSL,PROXIED:PLAINTEXT",
		"listener.name.proxied.barnabas.proxy.protocol.networks=127.0.0.0/8", "ssl.client.auth=required",
		"ssl.keystore.type=PEM", "ssl.keystore.location="+dir+"/key.pem", "ssl.truststore.type=PEM", "ssl.truststore.location="+dir+"/trust.pem",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		"sasl.enabled.mechanisms=PLAIN", "connection.failed.authentication.delay.ms=0", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0",
		`listener.name.sasl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_billing="secret";`)
	startWatched(t, n)
	return n, expired
}

// The indexes of the listeners of startSecured.
const (
	atPlaintext = iota
	atSASL
	atTLS
	atProxied
)

func (n *watched) dialListener(index int) net.Conn {
	conn, err := net.Dial("tcp", n.server.Broker().Listeners()[index].Address)
	if err != nil {
		n.t.Fatal(err)
	}
	conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}

// converse sends requests on a new connection. It returns the last response, or nil if the broker has closed the connection.
func (n *watched) converse(listener int, id string, requests ...kmsg.Request) (resp kmsg.Response) {
	conn := n.dialListener(listener)
	defer n.disconnect(conn, id)
	for _, req := range requests {
		conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(id)).AppendRequest(nil, req, 1))
		var size int32
		if binary.Read(conn, binary.BigEndian, &size) != nil || size > 1<<20 {
			return nil
		}
		body := make([]byte, size)
		io.ReadFull(conn, body)
		if req.IsFlexible() && req.Key() != protocol.KeyAPIVersions {
			body = body[1:]
		}
		resp = req.ResponseKind()
		resp.ReadFrom(body[4:])
	}
	return resp
}

// disconnect waits until the broker has seen the end of a client's only connection. Intervals pass at once in these tests, so the
// client would otherwise seem to have stayed connected and silent for minutes.
func (n *watched) disconnect(conn net.Conn, id string) {
	conn.Close()
	testkit.Eventually(n.t, "the disconnect of "+id, func() bool {
		return !slices.ContainsFunc(n.server.Broker().Clients.Clients(time.Now()), func(c trafficapi.Client) bool {
			return c.ClientID == id && c.Connections > 0
		})
	})
}

func (n *watched) asBilling(id string, req kmsg.Request) kmsg.Response {
	return n.converse(atSASL, id, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"},
		&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00billing\x00secret")}, req)
}

// statusAfter forgets all errors, makes an attempt in each interval of two minutes, and returns the notices of the cluster
// in full, one in each line.
func (n *watched) statusAfter(attempt func()) string {
	for range 100 {
		n.passInterval()
	}
	for range 2 * time.Minute / activity.Interval {
		attempt()
		n.passInterval()
	}
	n.check()
	var status struct{ Notices []string }
	if err := json.Unmarshal([]byte(n.command(0, "cluster status -o json")), &status); err != nil {
		n.t.Fatal(err)
	}
	return strings.Join(status.Notices, "\n")
}

func TestClientThatFailsInAnyAPIIsNamed(t *testing.T) {
	t.Parallel()
	n, _ := startSecured(t)
	errorCode := regexp.MustCompile(`ErrorCode:(-?[1-9]\d*)`)
	for _, api := range n.asBilling("sweep", kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		name, req := protocol.APIName(api.ApiKey), sweep.Request(api.ApiKey, api.MaxVersion, "thing")
		switch req := req.(type) {
		case *kmsg.ApiVersionsRequest:
			req.ClientSoftwareName = "not valid"
		case *protocol.AdminRequest:
			req.Method, req.Body = "traffic.clients", []byte("{}")
		}
		code := protocol.None
		if match := errorCode.FindStringSubmatch(fmt.Sprintf("%+v", n.asBilling("sweep", req))); match != nil {
			fmt.Sscan(match[1], &code)
		}
		if code == protocol.None || activity.RowOf(code).ClassIn(name) == activity.Normal {
			t.Logf("%s denies nothing", name)
			code = protocol.ErrUnsupportedVersion
			req.SetVersion(api.MaxVersion + 1)
		}
		resource := map[protocol.ErrorCode]string{protocol.ErrTopicAuthorizationFailed: ` on topic "thing"`,
			protocol.ErrGroupAuthorizationFailed: ` on group "thing"`, protocol.ErrTransactionalIDAuthorizationFailed: ` on transactional id "thing"`}[code]
		status := n.statusAfter(func() { n.asBilling("app-"+name, req) })
		expectMatch(t, fmt.Sprintf(`A client keeps failing: %v in %s%s .*client "app-%[2]s" of "User:billing"`, code, name, resource), status)
		if strings.Count(status, `client "app-`) != 1 {
			t.Errorf("%s has not one notice:\n%s", name, status)
		}
	}
}

func TestConnectionsThatFailAreNamedAndProbesAreNot(t *testing.T) {
	t.Parallel()
	n, expired := startSecured(t)
	send := func(listener int, data string) {
		conn := n.dialListener(listener)
		defer conn.Close()
		io.WriteString(conn, data)
		conn.(*net.TCPConn).CloseWrite()
		io.ReadAll(conn)
	}
	handshake := func(listener int, trusts bool) {
		conn := n.dialListener(listener)
		defer conn.Close()
		tls.Client(conn, &tls.Config{ServerName: "kafka", InsecureSkipVerify: trusts, Certificates: []tls.Certificate{expired}}).Handshake()
		io.ReadAll(conn)
	}
	n.statusAfter(func() {
		handshake(atPlaintext, true)
		handshake(atTLS, true)
	})
	n.says(`failed authentication.*CN=ledger.*expired`)
	n.says(`closing the connection.*uses TLS`)
	if strings.Count(n.tail(), "closing the connection") > 3 {
		t.Errorf("the lines are not limited:\n%s", n.tail())
	}
	ask, login := kmsg.NewPtrMetadataRequest(), &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "GSSAPI"}
	unacknowledged := sweep.Request(protocol.KeyProduce, 9, "typo").(*kmsg.ProduceRequest)
	unacknowledged.Acks = 0
	for pattern, attempt := range map[string]func(){
		`listener PLAINTEXT .*uses TLS.* 127.0.0.1`: func() { handshake(atPlaintext, true) },
		`listener SASL .*uses TLS`:                  func() { handshake(atSASL, true) },
		`CN=ledger.*expired`:                        func() { handshake(atTLS, true) },
		`may not trust`:                             func() { handshake(atTLS, false) },
		`requires TLS`:                              func() { n.converse(atTLS, "app", ask) },
		`requires SASL.*"app"`:                      func() { n.converse(atSASL, "app", ask) },
		`requires a PROXY header`:                   func() { n.converse(atProxied, "app", ask) },
		`UNSUPPORTED_SASL_MECHANISM.*GSSAPI.*"app"`: func() { n.converse(atSASL, "app", login) },
		`ILLEGAL_SASL_STATE.*"app"`:                 func() { n.converse(atPlaintext, "app", login) },
		`UNKNOWN_TOPIC.*"typo".*"app"`:              func() { n.converse(atPlaintext, "app", unacknowledged) },
		`Produce.*socket.request.max.bytes.*"app"`:  func() { send(atPlaintext, "\x10\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x01\x00\x03app") },
	} {
		expectMatch(t, "A client keeps failing: .*"+pattern, n.statusAfter(attempt))
	}
	status := n.statusAfter(func() {
		for listener := range atProxied + 1 {
			for _, data := range []string{"", "\n", "GET / HTTP/1.1\r\n\r\n", "SSH-2.0-probe\r\n"} {
				send(listener, data)
			}
		}
	})
	if strings.Contains(status, "failing") {
		t.Errorf("after probes:\n%s", status)
	}
}

func TestRejectedRecordsAndAssignorsAreNamed(t *testing.T) {
	t.Parallel()
	n := newWatched(t, "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0", "barnabas.console.listener=HTTP://127.0.0.1:0")
	startWatched(t, n)
	n.command(0, "topic create readings")
	n.command(0, "topic create profiles -c cleanup.policy=compact")
	n.command(0, "topic create jobs -c message.timestamp.after.max.ms=9223372036854775807")
	future := time.Now().AddDate(1, 0, 0)
	n.writer("early").ProduceSync(t.Context(), &kgo.Record{Topic: "jobs", Timestamp: future})
	n.says(`holds up retention.*early`)
	n.client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("jobs"), kgo.Balancers(kgo.RangeBalancer())).PollFetches(t.Context())
	microseconds, keyless := n.writer("microseconds"), n.writer("keyless")
	status := n.statusAfter(func() {
		microseconds.ProduceSync(t.Context(), &kgo.Record{Topic: "readings", Timestamp: future})
		keyless.ProduceSync(t.Context(), &kgo.Record{Topic: "profiles"}, &kgo.Record{Topic: "jobs"})
		n.converse(atPlaintext, "misspelled", &kmsg.ConsumerGroupHeartbeatRequest{Group: "h", RebalanceTimeoutMillis: 30_000,
			SubscribedTopicNames: []string{"jobs", "jbos"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}})
		n.converse(atPlaintext, "new-assignor", &kmsg.JoinGroupRequest{Group: "g", SessionTimeoutMillis: 30_000, ProtocolType: "consumer",
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "cooperative-sticky"}}})
	})
	expectMatch(t, `INVALID_TIMESTAMP in Produce on topic "readings" .*out of range.*"microseconds"`, status)
	expectMatch(t, `INVALID_RECORD in Produce on topic "profiles" .*without key.*"keyless"`, status)
	expectMatch(t, `INCONSISTENT_GROUP_PROTOCOL in JoinGroup on group "g" .*"new-assignor"`, status)
	expectMatch(t, `UNKNOWN_TOPIC_OR_PARTITION .* "jbos" .*"misspelled"`, status)
	n.says(`rejected records.*keyless.*without key`)
	expectMatch(t, `LAST ERROR\n(.* in \w+ on .* ago\n){3}`, n.command(0, "client list --sort error"))
	expectMatch(t, `<tbody>\s*<tr>(.*\n){2}<tr class="remark">.*Last error, .*</span> \w+ in `, n.consolePage("/clients?sort=-error"))
}

func TestSuggestedGrantsLetAClientWork(t *testing.T) {
	t.Parallel()
	n, _ := startSecured(t)
	n.command(0, "topic create jobs orders")
	n.command(0, "produce orders one")
	n.command(0, "acl create --allow-principal User:billing --operation Describe --cluster")
	ask := func(topic string) kmsg.Request {
		return &kmsg.MetadataRequest{Version: 4, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	}
	for id, req := range map[string]kmsg.Request{"producer-1": ask("jobs"), "consumer-1": ask("orders"),
		"app": &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}} {
		n.statusAfter(func() { n.asBilling(id, req) })
		list := string(n.asBilling("tool", &protocol.AdminRequest{Method: "traffic.clients", Body: []byte("{}")}).(*protocol.AdminResponse).Body)
		if !strings.Contains(list, "AUTHORIZATION_FAILED") || strings.Contains(list, `"resource"`) {
			t.Errorf("without Describe on the resource: %s", list)
		}
		n.advice(incident.KindFailing).run("acl create", 0)
		n.await("the end of the notice, within the same interval", func() bool { return n.failing() == "" })
	}
	client, _ := kgo.NewClient(kgo.SeedBrokers(n.server.Broker().Listeners()[atSASL].Address),
		kgo.SASL(plain.Auth{User: "billing", Pass: "secret"}.AsMechanism()),
		kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"))
	defer client.Close()
	if err := errors.Join(n.writeJob(client, 1), client.PollFetches(t.Context()).Err(), client.CommitUncommittedOffsets(t.Context())); err != nil {
		t.Error(err)
	}
}

func TestTimedOutTransactionIsNamedAsTheCauseOfFencing(t *testing.T) {
	t.Parallel()
	n := newWatched(t, "transaction.state.log.num.partitions=1", "transaction.abort.timed.out.transaction.cleanup.interval.ms=10")
	startWatched(t, n)
	n.command(0, "topic create jobs")
	start := kmsg.InitProducerIDRequest{TransactionalID: new("flow"), TransactionTimeoutMillis: 1, ProducerID: -1, ProducerEpoch: -1}
	p, err := start.RequestWith(t.Context(), n.writer("slow"))
	if err != nil {
		t.Fatal(err)
	}
	a := n.advice(incident.KindFailing, n.passInterval, func() {
		n.converse(atPlaintext, "slow", &kmsg.AddPartitionsToTxnRequest{TransactionalID: "flow", ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "jobs", Partitions: []int32{0}}}})
	})
	expectMatch(t, `"flow" .*longer than transaction.timeout.ms=1".*"slow"`, a.Text())
}

func TestStreamsApplicationThatCannotRunIsNamed(t *testing.T) {
	t.Parallel()
	n, _ := startSecured(t)
	n.command(0, "topic create one")
	n.command(0, "topic create two -p 2")
	n.command(0, "acl create --allow-principal User:billing --operation Read --topic * --group *")
	n.command(0, "acl create --allow-principal User:billing --operation Create --topic wide --topic new")
	n.writer("setup").Request(t.Context(), &kmsg.OffsetFetchRequest{Group: "g"}) // waits for the coordinator
	type subtopology = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
	withChangelog := func(name string, replicas int16) subtopology {
		return subtopology{SourceTopics: []string{"two"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: name, ReplicationFactor: replicas}}}
	}
	applications := map[string]subtopology{
		"typo": {SourceTopics: []string{"absent"}}, "grown": withChangelog("one", 1), "replicas": withChangelog("wide", 3),
		"denied": withChangelog("secret", 1), "correct": withChangelog("new", 1),
		"join": {SourceTopics: []string{"one", "two"},
			CopartitionGroups: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{{SourceTopics: []int16{0, 1}}}},
	}
	status := n.statusAfter(func() {
		for id, s := range applications {
			none := []kmsg.TaskIDs{}
			n.asBilling(id, &kmsg.StreamsGroupHeartbeatRequest{Group: id, MemberID: "m", RebalanceTimeoutMillis: 30_000, ActiveTasks: none,
				StandbyTasks: none, WarmupTasks: none, Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []subtopology{s}}})
		}
	})
	expectMatch(t, `UNKNOWN_TOPIC.*"absent".*client "typo"`, status)
	expectMatch(t, `topic one has 1 partitions, and not 2.*client "grown"`, status)
	expectMatch(t, `INVALID_REPLICATION_FACTOR.*"wide".*client "replicas"`, status)
	expectMatch(t, `"secret".*client "denied".*acl create`, status)
	expectMatch(t, `topic two is joined.*client "join"`, status)
	if strings.Count(status, "keeps failing") != len(applications)-1 {
		t.Errorf("want one notice for each mistake:\n%s", status)
	}
}
