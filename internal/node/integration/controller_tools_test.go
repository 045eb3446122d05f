package integration

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func (c *controllers) startAll(t *testing.T) ([]*node.Node, []func()) {
	nodes, stops := make([]*node.Node, len(c.addresses)), make([]func(), len(c.addresses))
	var starting sync.WaitGroup
	for i := range nodes {
		starting.Go(func() { nodes[i], stops[i] = c.start(t, i) })
	}
	starting.Wait()
	return nodes, stops
}

func (c *controllers) dialer(t *testing.T, user string) *interbroker.Dialer {
	t.Helper()
	settings := c.config(t, 0, user)
	dialer, err := interbroker.NewDialer(nil, settings, "CONTROLLER", settings.Broker().Metadata.ControllerProtocol, nil)
	if err != nil {
		t.Fatal(err)
	}
	return dialer
}

// tool returns the connection of a tool that has logged in as user.
func (c *controllers) tool(t *testing.T, i int, user string) *interbroker.Conn {
	t.Helper()
	conn, err := c.dialer(t, user).Connect(t.Context(), c.addresses[i])
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func describeControllers(ctx context.Context, conn *interbroker.Conn) (protocol.ErrorCode, error) {
	resp, err := conn.Request(ctx, &kmsg.DescribeClusterRequest{Version: 1, EndpointType: 2})
	if err != nil {
		return 0, err
	}
	return protocol.ErrorCode(resp.(*kmsg.DescribeClusterResponse).ErrorCode), nil
}

func clusterACL(user string, op acl.Operation) metadata.ACL {
	a := mayActForCluster("User:" + user)
	a.Operation = op
	return a
}

// admitTool gives a user the permissions of an operator, and waits until all controllers serve it.
func (c *controllers) admitTool(t *testing.T, s *node.Node, user string) {
	t.Helper()
	createACL(t, s, clusterACL(user, acl.AlterConfigs))
	createACL(t, s, clusterACL(user, acl.Alter))
	c.waitForTool(t, user)
}

func (c *controllers) waitForTool(t *testing.T, user string) {
	t.Helper()
	for i := range c.addresses {
		testkit.Eventually(t, "the controller to serve "+user, func() bool {
			conn := c.tool(t, i, user)
			defer conn.Close()
			code, err := describeControllers(t.Context(), conn)
			return err == nil && code == protocol.None
		})
	}
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// clientFile returns the path of the properties with which a user logs in.
func clientFile(t *testing.T, user string) string {
	return writeFile(t, fmt.Sprintf("client.id=%[2]s\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+
		"sasl.jaas.config=%[1]s required username=%[2]q password=%[2]q;\n", plainModule, user))
}

// command runs a command of the program against the controllers, and returns its exit code and all that it has printed.
func (c *controllers) command(line string) (int, string) {
	var out strings.Builder
	args := append(strings.Fields(line), "--bootstrap-controller", strings.Join(c.addresses, ","))
	code := cli.Run(args, cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }})
	return code, out.String()
}

func (c *controllers) wantCommand(t *testing.T, line string, code int, text string) {
	t.Helper()
	if got, out := c.command(line); got != code || !strings.Contains(out, text) {
		t.Errorf("%s: exit code %d, want %d and %q:\n%s", line, got, code, text, out)
	}
}

// The user has every permission on the cluster but Alter, and an ACL dry run would let it pass on a broker.
func TestControllerServesNothingWithoutAlter(t *testing.T) {
	c := newControllers(t, 1, "barnabas.acl.dry.run=true")
	s, _ := c.start(t, 0)
	for _, op := range []acl.Operation{acl.Describe, acl.AlterConfigs, acl.ClusterAction, acl.Create} {
		createACL(t, s, clusterACL("alice", op))
	}
	c.admitTool(t, s, "helper")
	for key := range int16(100) {
		req := kmsg.RequestForKey(key)
		if req == nil {
			continue
		}
		req.SetVersion(req.MaxVersion())
		conn := c.tool(t, 0, "alice")
		resp, err := conn.Request(t.Context(), req)
		conn.Close()
		switch resp := resp.(type) {
		case *kmsg.ApiVersionsResponse:
			if len(resp.SupportedFeatures)+len(resp.FinalizedFeatures) > 0 {
				t.Errorf("ApiVersions has features: %+v", resp)
			}
		case *kmsg.DescribeClusterResponse:
			if resp.ErrorCode != int16(protocol.ErrClusterAuthorizationFailed) || resp.ClusterID != "" || len(resp.Brokers) > 0 {
				t.Errorf("DescribeCluster: %+v", resp)
			}
		default:
			if err == nil {
				t.Errorf("%s gets a response: %+v", protocol.APIName(key), resp)
			}
		}
	}

	open := c.tool(t, 0, "helper")
	if _, err := s.Store().DeleteACLs(t.Context(), []acl.Filter{{ResourceType: 1, PatternType: 1, Operation: acl.Alter, Permission: 1}}); err != nil {
		t.Fatal(err)
	}
	if code, err := describeControllers(t.Context(), open); code != protocol.ErrClusterAuthorizationFailed {
		t.Errorf("an open connection after the revocation: %v, %v", code, err)
	}
}

// exchange sends a request without a body, and reports whether it gets a response.
func exchange(conn net.Conn, key uint16) bool {
	frame := binary.BigEndian.AppendUint16([]byte{0, 0, 0, 10}, key)
	conn.SetDeadline(time.Now().Add(time.Minute))
	conn.Write(append(frame, 0, 0, 0, 0, 0, 1, 0, 0))
	n, _ := conn.Read(make([]byte, 4096))
	return n > 0
}

func TestToolNeverActsAsNode(t *testing.T) {
	c := newControllers(t, 1)
	s, _ := c.start(t, 0)
	c.admitTool(t, s, "helper")
	c.denies(t, 0, "helper")
	// Even for a super user, the connection of a tool serves only the APIs of tools.
	const openStream = 0x4242
	for _, key := range []uint16{openStream, uint16(protocol.KeyEnvelope), uint16(protocol.KeyMetadata), uint16(protocol.KeyFetch), uint16(protocol.KeyAdmin)} {
		conn, err := c.dialer(t, "node").Dial(t.Context(), c.addresses[0])
		if err != nil {
			t.Fatal(err)
		}
		if !exchange(conn, uint16(protocol.KeyAPIVersions)) || exchange(conn, key) {
			t.Errorf("want a response to ApiVersions, and none to the request with key %d", key)
		}
		conn.Close()
	}
}

func TestCommandsUseControllers(t *testing.T) {
	// A change of the leader would fail a command, so the timeout is longer than the pauses of a busy machine.
	c := newControllers(t, 3, "controller.quorum.election.timeout.ms=4000")
	nodes, stops := c.startAll(t)
	createACL(t, nodes[0], clusterACL("alice", acl.Alter))
	c.admitTool(t, nodes[0], "helper")
	helper, alice := " --command-config "+clientFile(t, "helper"), " --command-config "+clientFile(t, "alice")
	plan := writeFile(t, `{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1]}]}`)
	for _, tt := range []struct {
		line string
		code int
		text string
	}{
		{"cluster quorum" + helper, 0, "leader"},
		{"cluster features share.version=1 --execute" + helper, 0, "share.version"},
		{"config set cluster log.retention.ms=3600000" + helper, 1, "the change may drop records"},
		{"config set cluster log.retention.ms=3600000 --execute" + helper, 0, "changed log.retention.ms"},
		{"config set cluster log.retention.ms=1000" + alice, 1, "CLUSTER_AUTHORIZATION_FAILED"}, // Alter is not AlterConfigs
		{"config describe broker 2 --key node.id -o json" + helper, 0, `"2"`},
		{"config describe broker 9" + helper, 1, "not a controller"},
		{"config set broker 9 log.retention.ms=1000" + helper, 1, "No node with id 9"},
		{"config set broker-logger 3 raftstore=DEBUG" + helper, 0, "changed raftstore"},
		{"acl create --allow-principal User:bob --operation Read --topic orders" + helper, 0, "User:bob"},
		{"kafka-acls.sh --list" + helper, 0, "User:bob"},
		{"acl delete --principal User:bob --force" + helper, 0, "User:bob"},
		{"kafka-configs.sh --describe --broker-defaults" + helper, 0, "log.retention.ms=3600000"},
		{"kafka-configs.sh --describe --entity-type users" + helper, 1, "not for users"},
		{"kafka-reassign-partitions.sh --list" + helper, 0, "No partition reassignments"},
		{"kafka-reassign-partitions.sh --cancel --preserve-throttles --reassignment-json-file " + plan + helper, 0, "None of the specified"},
		{"kafka-reassign-partitions.sh --execute --reassignment-json-file " + plan + helper, 1, "only for --list"},
		{"cluster quorum -b localhost:1" + helper, 2, "only one of"},
		{"topic list" + helper, 2, "bootstrap-controller"},
	} {
		c.wantCommand(t, tt.line, tt.code, tt.text)
	}
	stops[0]()
	stops[1]()
	testkit.Eventually(t, "the last controller to report that there is no leader", func() bool {
		code, out := c.command("cluster quorum" + helper)
		return code == 1 && strings.Contains(out, "has no leader") && strings.Count(out, " voter ") == 3
	})
}

func TestControllerWithSecretServesOnlyToolsThatKnowIt(t *testing.T) {
	const secret = "barnabas.cluster.secret=the secret of the cluster of a test"
	c := newControllers(t, 1, secret)
	c.start(t, 0)
	file := func(secret string) string {
		return writeFile(t, strings.Join([]string{secret, "node.id=1", "listeners=PLAINTEXT://127.0.0.1:0", "controller.quorum.voters=1@" + c.addresses[0]}, "\n"))
	}
	c.wantCommand(t, "cluster quorum --as-node "+file(secret), 0, "leader")
	c.wantCommand(t, "cluster quorum --as-node "+file(secret+"!"), 1, "cannot find the controllers")
	c.wantCommand(t, "cluster quorum -C "+clientFile(t, "node"), 1, "cannot find the controllers")
}

func TestControllerAuditsTools(t *testing.T) {
	for _, roles := range []string{"controller", "broker,controller"} {
		path := filepath.Join(t.TempDir(), "audit.log")
		c := newControllers(t, 1, "barnabas.audit.log.file="+path, "barnabas.audit.fail.closed=true", "process.roles="+roles)
		if roles != "controller" {
			c.more = append(c.more, "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://"+c.addresses[0],
				"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT")
		}
		s, stop := c.start(t, 0)
		c.admitTool(t, s, "helper")
		c.wantCommand(t, "config set cluster log.retention.ms=3600000 --execute -C "+clientFile(t, "helper"), 0, "changed")
		c.wantCommand(t, "cluster quorum -C "+clientFile(t, "alice"), 1, "no ACL allows it Alter on the cluster")
		stop()
		var got []string
		for _, e := range eventsAtController(t, path) {
			got = append(got, fmt.Sprint(e.Principal, " ", e.Outcome, " ", e.API, e.Operation))
		}
		for _, want := range []string{fmt.Sprint("User:helper ", audit.Begun, " IncrementalAlterConfigs"),
			fmt.Sprint("User:helper ", audit.Succeeded, " IncrementalAlterConfigs"), fmt.Sprint("User:alice ", audit.Denied, " Alter")} {
			if !slices.Contains(got, want) {
				t.Errorf("%s: no event %q in %q", roles, want, got)
			}
		}
	}
}

// A node that is only a controller cannot write to the audit topic.
func TestControllerThatCannotAuditChangesNothing(t *testing.T) {
	c := newControllers(t, 1, "barnabas.audit.topic=_audit")
	s, _ := c.start(t, 0)
	asNode := " -C " + clientFile(t, "node")
	c.wantCommand(t, "cluster quorum"+asNode, 0, "leader")
	c.wantCommand(t, "config set cluster log.retention.ms=3600000 --execute"+asNode, 1, "cannot change settings")
	if values := s.Store().Image().Config(metadata.BrokerResource, ""); values["log.retention.ms"] != "" {
		t.Errorf("the settings have changed: %v", values)
	}
}

// The controller's file says nothing about the passwords that a broker has.
func TestControllerTakesOnlyStoredPasswordsAsPresent(t *testing.T) {
	c := newControllers(t, 1)
	c.more = []string{"process.roles=broker,controller", "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://" + c.addresses[0],
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"}
	c.start(t, 0)
	conn := c.tool(t, 0, "node")
	set := func(broker, key, value string, want protocol.ErrorCode) {
		t.Helper()
		resp, err := conn.Request(t.Context(), &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: broker,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
		}}})
		if err != nil {
			t.Fatal(err)
		}
		if code := protocol.ErrorCode(resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode); code != want {
			t.Errorf("%s=%s: %v, want %v", key, value, code, want)
		}
	}
	const stored, inFile = "listener.name.clients.plain.sasl.jaas.config", "listener.name.controller.plain.sasl.jaas.config"
	const line = plainModule + ` required user_bob="bob"`
	set("1", stored, line+";", protocol.None)
	set("", "barnabas.password.min.length", "10", protocol.None)
	set("1", stored, line+` user_carl="long enough";`, protocol.None)
	set("1", inFile, plainModule+` required user_alice="alice";`, protocol.ErrPolicyViolation)
}
