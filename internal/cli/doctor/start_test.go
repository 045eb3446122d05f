package doctor

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
)

// listenAsApacheController responds to the first request of each connection with the APIs of a controller of Apache Kafka.
func listenAsApacheController(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	resp := func(conn net.Conn) {
		defer conn.Close()
		var head [12]byte // size, key, version, correlation id
		if _, err := io.ReadFull(conn, head[:]); err != nil {
			return
		}
		resp := kmsg.NewPtrApiVersionsResponse()
		resp.Version = int16(binary.BigEndian.Uint16(head[6:]))
		resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: kmsg.BrokerRegistration.Int16(), MaxVersion: 4}}
		body := resp.AppendTo(head[8:])
		conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
		io.Copy(io.Discard, conn)
	}
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go resp(conn)
		}
	}()
	return l
}

func TestBrokerUnderApacheControllersNeedsNoImport(t *testing.T) {
	p, controller := newTestNode(t), listenAsApacheController(t)
	dir := filepath.Join(p.dir, "data", "__cluster_metadata-0")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "00000000000000000000.log"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	p.overrides = append(p.overrides, "process.roles=broker", "controller.listener.names=CONTROLLER", "controller.quorum.voters=100@"+controller.Addr().String(),
		"listener.security.protocol.map=SSL:SSL,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT")
	if r := p.examine(t, healthy(), "node.id=1"); r.Count(Problem) > 0 || !r.find(OK, "the controllers are Apache Kafka's") {
		t.Errorf("with a controller: %+v", r.Checks)
	}
	controller.Close()
	if r := p.examine(t, healthy(), "node.id=1"); r.Count(Problem) > 0 || !r.find(Warning, "a start would wait") {
		t.Errorf("without a controller: %+v", r.Checks)
	}
}

func TestDirectoryOfKRaftIsRejectedWithZooKeeper(t *testing.T) {
	p := newTestNode(t)
	dir := filepath.Join(p.dir, "data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "meta.properties"), []byte("version=1\ncluster.id=x\nnode.id=7\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := p.examine(t, healthy(),
		"zookeeper.connect=127.0.0.1:1", "authorizer.class.name=kafka.security.authorizer.AclAuthorizer"); !r.find(Problem, "zookeeper.connect is set, but") {
		t.Errorf("%+v", r.Checks)
	}
}

func TestRunningNodeThatRequiresCertificatesIsNoProblem(t *testing.T) {
	p := newTestNode(t, "127.0.0.1")
	c, err := config.Load(config.Options{SecureListeners: true, Overrides: append(p.overrides, "listeners=SSL://127.0.0.1:0")})
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(t.Context(), node.Options{Config: c, Extensions: extensions.All{}, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close(t.Context())
	r := p.examine(t, RealSystem(), "listeners=SSL://"+n.Broker().Listeners()[0].Address)
	if r.Count(Problem) > 0 || !r.find(Warning, "requires client certificates") {
		t.Errorf("%+v", r.Checks)
	}
}
