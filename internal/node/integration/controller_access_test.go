package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const plainModule = "org.apache.kafka.common.security.plain.PlainLoginModule"

// controllers are the configurations of nodes that are only controllers, and let in by password:
// the super user node, alice and helper, each with its name as password.
type controllers struct {
	addresses []string
	dirs      []string
	more      []string // settings
}

func newControllers(t *testing.T, count int, more ...string) *controllers {
	t.Helper()
	c := &controllers{more: more}
	for range count {
		c.addresses = append(c.addresses, peers.HoldAddress(t))
		c.dirs = append(c.dirs, t.TempDir())
	}
	return c
}

// config returns the configuration of the node with the id i+1, which logs in as user.
func (c *controllers) config(t *testing.T, i int, user string) *config.Config {
	t.Helper()
	settings := testkit.QuorumNode(i+1, "controller", c.addresses, "log.dirs="+c.dirs[i],
		"listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT", "sasl.mechanism.controller.protocol=PLAIN", "sasl.enabled.mechanisms=PLAIN",
		fmt.Sprintf(`listener.name.controller.plain.sasl.jaas.config=%s required username="%s" `+
			`password="%s" user_node="node" user_alice="alice" user_helper="helper";`,
			plainModule, user, user),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:node",
		"barnabas.admin.listener=", "controller.quorum.election.timeout.ms=200")
	loaded, err := config.Load(config.Options{SecureListeners: true, Overrides: append(settings, c.more...)})
	if err != nil {
		t.Fatal(err)
	}
	return loaded
}

// start starts one node, and stops it at the end of the test or when the result is called.
func (c *controllers) start(t *testing.T, i int) (s *node.Node, stop func()) {
	t.Helper()
	return c.startAs(t, i, "node")
}

// startAs is start for a node that logs in at the others as a user.
func (c *controllers) startAs(t *testing.T, i int, user string) (s *node.Node, stop func()) {
	t.Helper()
	s, err := node.Open(t.Context(), node.Options{Config: c.config(t, i, user)})
	if err != nil {
		t.Fatal(err)
	}
	stop = func() { s.Close(context.Background()) }
	t.Cleanup(stop)
	return s, stop
}

// connect opens a stream to a node as another node would that logs in as user.
func (c *controllers) connect(t *testing.T, i int, user string) (net.Conn, error) {
	t.Helper()
	settings := c.config(t, i, user)
	dialer, err := interbroker.NewDialer(nil, settings, "CONTROLLER", settings.Broker().Metadata.ControllerProtocol, nil)
	if err != nil {
		t.Fatal(err)
	}
	n := interbroker.NewNetwork(nil, interbroker.NetworkOptions{Dialer: dialer})
	defer n.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return n.Dial(ctx, c.addresses[i])
}

// eventuallyConnects returns the stream once the node lets the user in.
func (c *controllers) eventuallyConnects(t *testing.T, i int, user string) net.Conn {
	t.Helper()
	var conn net.Conn
	testkit.Eventually(t, "the controller to admit "+user, func() (err error) {
		conn, err = c.connect(t, i, user)
		if errors.Is(err, protocol.ErrClusterAuthorizationFailed) {
			return err
		}
		return testkit.Permanent(err)
	})
	t.Cleanup(func() { conn.Close() })
	return conn
}

func (c *controllers) denies(t *testing.T, i int, user string) {
	t.Helper()
	conn, err := c.connect(t, i, user)
	if err == nil {
		conn.Close()
	}
	if !errors.Is(err, protocol.ErrClusterAuthorizationFailed) {
		t.Errorf("%s gets %v, want CLUSTER_AUTHORIZATION_FAILED", user, err)
	}
}

func mayActForCluster(principal string) metadata.ACL {
	return metadata.ACL{ResourceType: acl.ClusterResource, ResourceName: acl.ClusterName, PatternType: acl.Literal,
		Principal: principal, Host: acl.Wildcard, Operation: acl.ClusterAction, Permission: acl.Allow}
}

func createACL(t *testing.T, s *node.Node, a metadata.ACL) {
	t.Helper()
	if errs, err := s.Store().CreateACLs(t.Context(), []metadata.ACL{a}); err != nil || errs[0] != nil {
		t.Fatal(err, errs)
	}
}

// wantClosed waits until the other end closes a stream.
func wantClosed(t *testing.T, conn net.Conn) {
	t.Helper()
	conn.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) || err == nil {
		t.Errorf("the stream is still open: %v", err)
	}
}

// If an ACL changes, a controller also closes streams that it accepted under the earlier ACLs.
func TestControllerFollowsACLs(t *testing.T) {
	for _, dryRun := range []string{"false", "true"} {
		t.Run("dry run "+dryRun, func(t *testing.T) {
			c := newControllers(t, 1, "allow.everyone.if.no.acl.found=true", "barnabas.acl.dry.run="+dryRun)
			s, _ := c.start(t, 0)
			alice := c.eventuallyConnects(t, 0, "alice")
			createACL(t, s, mayActForCluster("User:helper"))
			wantClosed(t, alice)
			c.denies(t, 0, "alice")
			c.eventuallyConnects(t, 0, "helper")
		})
	}
}

// The leader connects to the other controllers by itself. It must not send the metadata to one that has lost its permission.
func TestControllerWithoutPermissionGetsNoMetadata(t *testing.T) {
	c := newControllers(t, 3)
	var nodes [3]*node.Node
	var stops [3]func()
	var starting sync.WaitGroup
	for i := range nodes {
		starting.Go(func() { nodes[i], stops[i] = c.start(t, i) })
	}
	starting.Wait()
	createACL(t, nodes[0], mayActForCluster("User:helper"))
	hasACL := func(s *node.Node, principal string) bool {
		for a := range s.Store().Image().ACLs() {
			if a.Principal == principal {
				return true
			}
		}
		return false
	}
	for _, s := range nodes {
		testkit.Eventually(t, "all controllers to have the ACL", func() bool { return hasACL(s, "User:helper") })
	}
	stops[2]()
	helper, _ := c.startAs(t, 2, "helper")
	createACL(t, nodes[0], mayActForCluster("User:before"))
	testkit.Eventually(t, "the controller to get the metadata by its ACL", func() bool { return hasACL(helper, "User:before") })

	if _, err := nodes[0].Store().DeleteACLs(t.Context(), []acl.Filter{{ResourceType: 1, PatternType: 1, Operation: 1, Permission: 1}}); err != nil {
		t.Fatal(err)
	}
	createACL(t, nodes[0], mayActForCluster("User:after"))
	testkit.Eventually(t, "another controller to get the metadata", func() bool { return hasACL(nodes[1], "User:after") })
	time.Sleep(300 * time.Millisecond) // a few heartbeats of the leader
	if hasACL(helper, "User:after") {
		t.Error("a controller without the permission still gets the metadata")
	}
	if err := nodes[0].Store().(metadata.QuorumStore).RemoveVoter(t.Context(), 3, protocol.UUID{}); err != nil {
		t.Errorf("it cannot be removed while it runs: %v", err)
	}
}

// As on Apache Kafka, a broker need not be a super user.
func TestControllerLetsClusterActionIn(t *testing.T) {
	c := newControllers(t, 1)
	s, _ := c.start(t, 0)
	c.denies(t, 0, "helper")
	createACL(t, s, mayActForCluster("User:helper"))
	helper := c.eventuallyConnects(t, 0, "helper")
	c.denies(t, 0, "alice")
	if out, err := s.Store().DeleteACLs(t.Context(),
		[]acl.Filter{{ResourceType: 1, PatternType: 1, Operation: 1, Permission: 1}}); err != nil || len(out[0].Deleted) != 1 {
		t.Fatal(err, out)
	}
	wantClosed(t, helper)
}

// A controller that starts cannot know yet which ACLs there are: they may have been made while it was offline.
func TestOnlySuperUsersReachControllerWithoutMetadata(t *testing.T) {
	c := newControllers(t, 2, "allow.everyone.if.no.acl.found=true")
	c.whileAlone(t, 0) // there is no cluster yet
	first, stopFirst, _, stopSecond := c.startBoth(t)
	createACL(t, first, mayActForCluster("User:helper"))
	stopFirst()
	stopSecond()
	c.whileAlone(t, 1) // it has metadata, but no other controller confirms that it is the newest
	c.startBoth(t)
	c.eventuallyConnects(t, 0, "helper")
	c.eventuallyConnects(t, 1, "helper")
	c.denies(t, 0, "alice")
	c.denies(t, 1, "alice")
}

func (c *controllers) startBoth(t *testing.T) (first *node.Node, stopFirst func(), second *node.Node, stopSecond func()) {
	t.Helper()
	var wg sync.WaitGroup
	wg.Go(func() { second, stopSecond = c.start(t, 1) })
	first, stopFirst = c.start(t, 0)
	wg.Wait()
	return first, stopFirst, second, stopSecond
}

// whileAlone starts one of two nodes and checks which users can connect to it.
func (c *controllers) whileAlone(t *testing.T, i int) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if s, err := node.Open(ctx, node.Options{Config: c.config(t, i, "node")}); err == nil {
			<-ctx.Done()
			s.Close(context.Background())
		}
	})
	defer wg.Wait()
	defer cancel()
	testkit.Eventually(t, "the controller to admit the super user", func() error {
		conn, err := c.connect(t, i, "node")
		if errors.Is(err, syscall.ECONNREFUSED) {
			return err
		}
		if err == nil {
			conn.Close()
		}
		return testkit.Permanent(err)
	})
	c.denies(t, i, "alice")
	c.denies(t, i, "helper")
}

// With SASL_SSL the login decides on the principal, also if the listener asks for a certificate.
func TestControllerListenerWithSASLTakesCertificates(t *testing.T) {
	ca, err := tlsconf.NewDevCA("ca", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "node", Hosts: []string{"127.0.0.1"}, Server: true, Client: true})
	if err != nil {
		t.Fatal(err)
	}
	c := newControllers(t, 1, "listener.security.protocol.map=CONTROLLER:SASL_SSL", "listener.name.controller.ssl.client.auth=required",
		"ssl.keystore.type=PEM", "ssl.keystore.key="+string(pair.Key), "ssl.keystore.certificate.chain="+string(pair.Chain),
		"ssl.truststore.type=PEM", "ssl.truststore.certificates="+string(ca.Certificate()), "super.users=User:node;User:CN=node")
	c.start(t, 0)
	c.eventuallyConnects(t, 0, "node")
	c.denies(t, 0, "alice")
}

func TestControllerFollowsGroups(t *testing.T) {
	c := newControllers(t, 1, config.PrincipalGroupsKey+"=nodes=User:alice")
	s, _ := c.start(t, 0)
	createACL(t, s, mayActForCluster("Group:nodes"))
	alice := c.eventuallyConnects(t, 0, "alice")
	out, err := s.Store().IncrementalAlterConfigs(t.Context(), metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
		Changes:  []metadata.ConfigChange{{Name: config.PrincipalGroupsKey, Value: new("nodes=User:helper")}},
	}}})
	if err != nil || out[0].Err != nil {
		t.Fatal(err, out)
	}
	wantClosed(t, alice)
	c.denies(t, 0, "alice")
	c.eventuallyConnects(t, 0, "helper")
}
