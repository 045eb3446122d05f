package console_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// auditedBroker is a broker whose users log in, with an audit log.
type auditedBroker struct {
	*brokertest.Broker
	t    *testing.T
	path string
}

func startAudited(t *testing.T, more ...string) auditedBroker {
	path := filepath.Join(t.TempDir(), "audit.log")
	options := slices.Concat(withSCRAM, more, []string{"barnabas.audit.log.file=" + path, "barnabas.audit.fail.closed=true",
		"delegation.token.secret.key=a secret", "offsets.topic.num.partitions=1"})
	return auditedBroker{Broker: brokertest.Start(t, secured(options...)...), t: t, path: path}
}

// changes has a line for each change that has succeeded: principal, listener, API, resource, and what was done.
func (b auditedBroker) changes() string {
	log, _ := os.ReadFile(b.path)
	var all strings.Builder
	for line := range strings.Lines(string(log)) {
		var e audit.Event
		if json.Unmarshal([]byte(line), &e) != nil || e.Outcome != audit.Succeeded {
			continue
		}
		for _, c := range e.Changes {
			fmt.Fprintln(&all, e.Principal, e.Listener, e.API, c.Resource, c.What)
		}
	}
	return all.String()
}

// awaitChange waits for a line of changes that begins with by, and then matches the pattern.
func (b auditedBroker) awaitChange(by, pattern string) {
	b.t.Helper()
	wanted := regexp.MustCompile("(?m)^" + by + ".*" + pattern)
	testkit.Eventually(b.t, "an entry that matches "+wanted.String(), func() error {
		if changes := b.changes(); !wanted.MatchString(changes) {
			return fmt.Errorf("the changes are:\n%s", changes)
		}
		return nil
	})
}

// commitFirstOffset gives the group g an offset in the topic t.
func commitFirstOffset(t *testing.T, b *brokertest.Broker) {
	offsets := kadm.Offsets{}
	offsets.AddOffset("t", 0, 0, -1)
	if err := kadm.NewClient(asAlice(t, b)).CommitAllOffsets(t.Context(), "g", offsets); err != nil {
		t.Fatal(err)
	}
}

func fileWith(t *testing.T, text string) (path string) {
	path = filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// metadataKinds has each kind of metadata with its entry. Each way changes all the kinds that it can.
var metadataKinds = []struct {
	entry    string
	command  string   // a request; also sent to the source of a mirror
	form     []string // the path and the fields in the console; nil if it has no form
	isCopied bool     // a mirror makes the same change
}{
	{"Topic:t create", "topic create t -p 1", []string{"/new-topic", "name", "t", "partitions", "1"}, true},
	{"Topic:t partitions=2", "topic alter t --partitions 2", []string{"/topics/t/partitions", "partitions", "2"}, true},
	{"(?i:Topic:t set) retention.ms=5000", "config set topic t retention.ms=5000", []string{"/topics/t/settings", "set", "retention.ms=5000"}, true},
	{"(?i:Group\\w*:g set) consumer.session.timeout.ms", "config set group g consumer.session.timeout.ms=50000", nil, true},
	{"BROKER: SET log.retention.ms=90000000", "config set cluster log.retention.ms=90000000",
		[]string{"/brokers/all/settings", "set", "log.retention.ms=90000000"}, false},
	{"TOPIC:LITERAL:t create ACL: ALLOW User:bob READ", "acl create --allow-principal User:bob --operation Read --topic t",
		[]string{"/security/allow", "principal", "User:bob", "operation", "Read", "type", "Topic", "name", "t"}, true},
	{"delete ACLs?: .*User:bob", "acl delete --principal User:bob --force", []string{"the link that deletes the ACL"}, true},
	{"User:dora set SCRAM", "user create dora", []string{"/security/new-user", "name", "dora", "password", "fourth", "mechanism", "SCRAM-SHA-256"}, false},
	{"User:dora delete SCRAM", "user delete dora", []string{"/security/delete-user?name=dora"}, false},
	{"Quota:user=bob producer_byte_rate", "quota set --user bob producer_byte_rate=1000",
		[]string{"/quotas/change", "user", "bob", "set", "producer_byte_rate=1000"}, false},
	{"DelegationToken:\\S+ create", "token create", nil, false},
	{"Feature:share.version level=1", "cluster features share.version=1 --execute", nil, false},
	{"Group:g delete", "group delete g", []string{"/group/delete?id=g"}, false},
	{"Topic:\\S+ delete", "topic delete t", []string{"/topics/t/delete", "topic", "t"}, false},
}

func TestEachChangeOfMetadataHasAnAuditEntry(t *testing.T) {
	t.Run("request", func(t *testing.T) {
		t.Parallel()
		b := startAudited(t)
		for n, kind := range metadataKinds {
			run(t, b.Broker, "barnabas "+kind.command)
			b.awaitChange("User:alice SASL_PLAINTEXT", kind.entry)
			if n == 0 {
				commitFirstOffset(t, b.Broker)
			}
		}
		b.awaitChange("Node:1", "Topic:__consumer_offsets create")
		b.Advance(30 * 24 * time.Hour)
		b.awaitChange("Node:1", "DelegationToken:\\S+ remove")
	})
	t.Run("console", func(t *testing.T) {
		t.Parallel()
		b := startAudited(t)
		alice := logIn(t, b.Broker, "alice", "secret")
		for n, kind := range metadataKinds {
			if kind.form == nil {
				continue
			}
			path := kind.form[0]
			if !strings.HasPrefix(path, "/") {
				alice.get("/security?find=Read")
				path = alice.link("/security/delete-acl")
			}
			alice.post(path, kind.form[1:]...)
			b.awaitChange("User:alice CONSOLE", kind.entry)
			if n == 0 {
				commitFirstOffset(t, b.Broker)
			}
		}
	})
	t.Run("mirror", func(t *testing.T) {
		t.Parallel()
		source, b := startAudited(t), startAudited(t)
		login := fileWith(t, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+
			`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="secret";`)
		run(t, source.Broker, "barnabas topic create the-first")
		run(t, b.Broker, "barnabas mirror create m t* --acls --group * --refresh 20ms -x --from "+source.Address()+" --from-config "+login)
		b.awaitChange("User:alice", "mirror.put")
		for n, kind := range metadataKinds {
			if !kind.isCopied {
				continue
			}
			run(t, source.Broker, "barnabas "+kind.command)
			b.awaitChange("Node:1  Mirror", kind.entry)
			if n == 0 {
				commitFirstOffset(t, source.Broker)
			}
		}
	})
	t.Run("start", func(t *testing.T) {
		t.Parallel()
		key := filepath.Join(t.TempDir(), "key")
		if _, err := keys.CreateFile(key); err != nil {
			t.Fatal(err)
		}
		declared := fileWith(t, `
cluster: {log.retention.ms: 30d}
topics: [{name: t}]
users: [{name: dora, password: {file: `+fileWith(t, "fourth")+`}}]
acls: [{principal: "User:bob", operations: [Read], topics: [t]}]
quotas: [{user: bob, limits: {producer_byte_rate: 1000}}]`)
		data := "log.dirs=" + t.TempDir()
		startAudited(t, data).Stop() // a new cluster would have the key from its beginning
		b := startAudited(t, data, "barnabas.apply.files="+declared, "barnabas.scram.users=SCRAM-SHA-256=[name=erik,password=fifth]",
			"barnabas.encryption.key.file="+key, "barnabas.encryption=true")
		for _, entry := range []string{"setting log.retention.ms", "topic t", "user dora", "ACL Allow User:bob", "quota .*bob", "User:erik create",
			"key.rotate", "barnabas.encryption=true"} {
			b.awaitChange("", entry)
		}
	})
}
