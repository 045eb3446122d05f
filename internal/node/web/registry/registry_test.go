package registry_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	schemaInt  = `{"type":"record","name":"R","fields":[{"name":"a","type":"int"}]}`
	schemaMore = `{"type":"record","name":"R","fields":[{"name":"a","type":"int"},{"name":"b","type":"string","default":""}]}`
	schemaBad  = `{"type":"record","name":"R","fields":[{"name":"a","type":"string"}]}`
)

func client(t *testing.T, b *brokertest.Broker, user string) *sr.Client {
	t.Helper()
	opts := []sr.ClientOpt{sr.URLs("http://" + b.Address("HTTP")), sr.HTTPClient(&http.Client{})} // without the default timeout of 5 s
	if user != "" {
		name, password, _ := strings.Cut(user, ":")
		opts = append(opts, sr.BasicAuth(name, password))
	}
	c, err := sr.NewClient(opts...)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// wantCode fails the test unless err is a response with the code; 0 wants no error.
func wantCode(t *testing.T, what string, err error, code int) {
	t.Helper()
	var e *sr.ResponseError
	switch {
	case err == nil && code == 0:
	case !errors.As(err, &e) || e.ErrorCode != code:
		t.Errorf("%s: got %v, want code %d", what, err, code)
	}
}

func avro(text string) sr.Schema { return sr.Schema{Schema: text} }

func TestSchemasOfATopicEvolve(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	c, ctx := client(t, b, ""), t.Context()
	_, err := c.SchemaByVersion(ctx, "t-value", -1)
	wantCode(t, "a subject before the first schema", err, 40401)
	first, err := c.CreateSchema(ctx, "t-value", avro(schemaInt))
	if err != nil || first.ID != 1 || first.Version != 1 {
		t.Fatalf("%+v, %v", first, err)
	}
	if again, err := c.CreateSchema(ctx, "t-value", avro(" "+schemaInt)); err != nil || again.ID != 1 || again.Version != 1 {
		t.Errorf("the same schema again: %+v, %v", again, err)
	}
	_, err = c.CreateSchema(ctx, "t-value", avro(schemaBad))
	wantCode(t, "an incompatible schema", err, 40901)
	if check, err := c.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), "t-value", -1, avro(schemaBad)); err != nil || check.Is || len(check.Messages) == 0 {
		t.Errorf("%+v, %v", check, err)
	}
	if second, err := c.CreateSchema(ctx, "t-value", avro(schemaMore)); err != nil || second.ID != 2 || second.Version != 2 {
		t.Errorf("%+v, %v", second, err)
	}
	if key, err := c.CreateSchema(ctx, "t-key", avro(schemaMore)); err != nil || key.ID != 2 || key.Version != 1 {
		t.Errorf("a known schema in another subject: %+v, %v", key, err)
	}
	for _, tt := range []struct {
		name   string
		schema sr.Schema
		code   int
	}{
		{"no Avro", avro(`{"type":"nothing"}`), 42201},
		{"Avro as Protobuf", sr.Schema{Schema: schemaInt, Type: sr.TypeProtobuf}, 42201},
		{"a text that is longer when it is stored", avro(`{"type":"record","name":"R","doc":"` + strings.Repeat("\u2028", 200_000) + `","fields":[]}`), 42209},
		{"rules", sr.Schema{Schema: schemaInt, SchemaRuleSet: &sr.SchemaRuleSet{DomainRules: []sr.SchemaRule{{Name: "r"}}}}, 42210},
	} {
		_, err := c.RegisterSchema(ctx, "u-value", tt.schema, -1, -1)
		wantCode(t, tt.name, err, tt.code)
	}

	wantCode(t, "the level of a subject without one", c.Compatibility(ctx, "t-value")[0].Err, 40408)
	if set := c.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, "t-value"); set[0].Err != nil || set[0].Level != sr.CompatNone {
		t.Errorf("%+v", set)
	}
	if id, err := c.RegisterSchema(ctx, "t-value", avro(schemaBad), -1, -1); err != nil || id != 3 {
		t.Errorf("an incompatible schema at level NONE: %d, %v", id, err)
	}

	_, err = c.DeleteSubject(ctx, "t-value", sr.HardDelete)
	wantCode(t, "a permanent deletion without another one before", err, 40405)
	wantCode(t, "deletion of a version", c.DeleteSchema(ctx, "t-value", 3, sr.SoftDelete), 0)
	wantCode(t, "the same again", c.DeleteSchema(ctx, "t-value", 3, sr.SoftDelete), 40406)

	b.Restart()
	c = client(t, b, "")
	if versions, err := c.SubjectVersions(ctx, "t-value"); err != nil || !slices.Equal(versions, []int{1, 2}) {
		t.Errorf("versions after a restart: %v, %v", versions, err)
	}
	if found, err := c.LookupSchema(ctx, "t-value", avro(schemaMore)); err != nil || found.ID != 2 || found.Version != 2 {
		t.Errorf("after a restart: %+v, %v", found, err)
	}
	if level := c.Compatibility(ctx, "t-value"); level[0].Level != sr.CompatNone {
		t.Errorf("level after a restart: %+v", level)
	}
	if deleted, err := c.DeleteSubject(ctx, "t-value", sr.SoftDelete); err != nil || !slices.Equal(deleted, []int{1, 2}) {
		t.Errorf("%v, %v", deleted, err)
	}
	if s, err := c.SchemaByID(ctx, 1); err != nil || s.Schema != schemaInt {
		t.Errorf("the schema of a deleted subject, which its records still need: %+v, %v", s, err)
	}
	if again, err := c.RegisterSchema(ctx, "t-value", avro(schemaInt), -1, -1); err != nil || again != 1 {
		t.Errorf("after the deletion: id %d, %v", again, err)
	}
	if versions, err := c.SubjectVersions(ctx, "t-value"); err != nil || !slices.Equal(versions, []int{4}) {
		t.Errorf("versions after the deletion: %v, %v", versions, err)
	}
}

func TestSchemasReferToOthers(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	c, ctx := client(t, b, ""), t.Context()
	for _, tt := range []struct {
		name                    string
		kind                    sr.SchemaType
		used, user, next, wrong string
	}{
		{"com.acme.Price", sr.TypeAvro, `{"type":"record","name":"Price","namespace":"com.acme","fields":[{"name":"cents","type":"long"}]}`,
			`{"type":"record","name":"Order","namespace":"com.acme","fields":[{"name":"price","type":"Price"}]}`,
			`{"type":"record","name":"Order","namespace":"com.acme","fields":[{"name":"price","type":"Price"},{"name":"old","type":["null","Price"],"default":null}]}`,
			`{"type":"record","name":"Order","namespace":"com.acme","fields":[{"name":"price","type":"long"}]}`},
		{"price.json", sr.TypeJSON, `{"type":"integer"}`,
			`{"type":"object","properties":{"price":{"$ref":"price.json"}},"additionalProperties":false}`,
			`{"type":"object","properties":{"price":{"$ref":"price.json"},"old":{"$ref":"price.json"}},"additionalProperties":false}`,
			`{"type":"object","properties":{"price":{"type":"string"}},"additionalProperties":false}`},
		{"price.proto", sr.TypeProtobuf, `syntax = "proto3"; message Price { int64 cents = 1; }`,
			`syntax = "proto3"; import "price.proto"; message Order { Price price = 1; }`,
			`syntax = "proto3"; import "price.proto"; message Order { Price price = 1; Price old = 2; }`,
			`syntax = "proto3"; message Order { double price = 1; }`},
	} {
		t.Run(tt.kind.String(), func(t *testing.T) {
			of := func(text string) sr.Schema {
				return sr.Schema{Schema: text, Type: tt.kind, References: []sr.SchemaReference{{Name: tt.name, Subject: tt.name, Version: 1}}}
			}
			subject := tt.kind.String() + "-value"
			_, err := c.RegisterSchema(ctx, subject, of(tt.user), -1, -1)
			wantCode(t, "a reference to nothing", err, 42201)
			if _, err := c.CreateSchema(ctx, tt.name, sr.Schema{Schema: tt.used, Type: tt.kind}); err != nil {
				t.Fatal(err)
			}
			first, err := c.CreateSchema(ctx, subject, of(tt.user))
			if err != nil || first.Schema.Schema != tt.user || len(first.References) != 1 || first.Type != tt.kind {
				t.Fatalf("%+v, %v", first, err)
			}
			if again, err := c.CreateSchema(ctx, subject, of(" "+tt.user)); err != nil || again.ID != first.ID || again.Version != 1 {
				t.Errorf("the same again: %+v, %v", again, err)
			}
			_, err = c.RegisterSchema(ctx, subject, of(tt.wrong), -1, -1)
			wantCode(t, "an incompatible schema", err, 40901)
			if second, err := c.CreateSchema(ctx, subject, of(tt.next)); err != nil || second.Version != 2 {
				t.Errorf("%+v, %v", second, err)
			}
			if by, err := c.SchemaReferences(ctx, tt.name, 1); err != nil || len(by) != 2 {
				t.Errorf("referenced by %+v, %v", by, err)
			}
			_, err = c.DeleteSubject(ctx, tt.name, sr.SoftDelete)
			wantCode(t, "deletion of a schema in use", err, 42206)
		})
	}
}

func allow(t *testing.T, b *brokertest.Broker, principal string, kind acl.ResourceType, name string, operation acl.Operation) {
	t.Helper()
	errs, err := inspect.Store(b).CreateACLs(t.Context(), []metadata.ACL{{ResourceType: kind, ResourceName: name, PatternType: 3,
		Principal: principal, Host: "*", Operation: operation, Permission: 3}})
	if err != nil || errs[0] != nil {
		t.Fatal(err, errs)
	}
}

func TestCallersHaveTheirOwnPermissions(t *testing.T) {
	record := filepath.Join(t.TempDir(), "audit.json")
	b := brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule `+
			`required user_alice="secret" user_bob="other" user_carl="third";`,
		`listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;`,
		"barnabas.scram.users=SCRAM-SHA-512=[name=dora,password=fourth]",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:alice", "connection.failed.authentication.delay.ms=0",
		"barnabas.audit.log.file="+record, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	ctx := t.Context()
	alice, bob, carl, dora := client(t, b, "alice:secret"), client(t, b, "bob:other"), client(t, b, "carl:third"), client(t, b, "dora:fourth")
	const topic, describe, write, alter, remove = 2, 8, 4, 7, 6
	allow(t, b, "User:bob", topic, "orders", write)
	allow(t, b, "User:dora", topic, "orders", describe)

	_, err := client(t, b, "").Subjects(ctx)
	wantCode(t, "without a login", err, 401)
	for _, user := range []string{"alice:wrong", "nobody:secret", "dora:wrong", ":", "alice:"} {
		_, err = client(t, b, user).Subjects(ctx)
		wantCode(t, "login as "+user, err, 401)
	}

	_, err = alice.RegisterSchema(ctx, "com.acme.Order", avro(`"long"`), -1, -1)
	wantCode(t, "a subject that names no topic, as a super user", err, 0)
	_, err = bob.RegisterSchema(ctx, "com.acme.Order", avro(`"long"`), -1, -1)
	wantCode(t, "a subject that names no topic", err, 40301)
	_, err = bob.RegisterSchema(ctx, "orders-value", avro(schemaInt), -1, -1)
	wantCode(t, "the schema of a topic with the permission to write", err, 0)
	_, err = bob.RegisterSchema(ctx, "payments-value", avro(schemaInt), -1, -1)
	wantCode(t, "the schema of another topic", err, 40301)
	for name, c := range map[string]*sr.Client{"describe": dora, "nothing": carl} {
		_, err = c.RegisterSchema(ctx, "orders-value", avro(schemaMore), -1, -1)
		wantCode(t, "registering with the permission to "+name, err, 40301)
	}

	for name, tt := range map[string]struct {
		c    *sr.Client
		want []string
	}{"alice": {alice, []string{"com.acme.Order", "orders-value"}}, "bob": {bob, []string{"orders-value"}},
		"carl": {carl, []string{}}, "dora": {dora, []string{"orders-value"}}} {
		if names, err := tt.c.Subjects(ctx); err != nil || !slices.Equal(names, tt.want) {
			t.Errorf("%s sees %v, %v, want %v", name, names, err, tt.want)
		}
		if all, err := tt.c.AllSchemas(ctx); err != nil || len(all) != len(tt.want) {
			t.Errorf("%s sees %v, %v", name, all, err)
		}
	}
	for _, tt := range []struct {
		name string
		c    *sr.Client
		id   int
		code int
	}{{"dora", dora, 2, 0}, {"carl", carl, 2, 40301}, {"bob", bob, 1, 40301}, {"alice", alice, 1, 0}} {
		_, err := tt.c.SchemaByID(ctx, tt.id)
		wantCode(t, tt.name+" reads an id", err, tt.code)
		if err != nil && (strings.Contains(err.Error(), "orders") || strings.Contains(err.Error(), "acme")) {
			t.Errorf("%s learns the name of a subject that it may not see: %v", tt.name, err)
		}
	}
	_, err = carl.SchemaByVersion(ctx, "orders-value", 1)
	wantCode(t, "a version without the permission to describe", err, 40301)
	_, err = carl.SchemaByVersion(ctx, "missing-value", 1)
	wantCode(t, "a missing subject without the permission to describe", err, 40301)

	set := func(c *sr.Client, level sr.CompatibilityLevel, subject string) error {
		return c.SetCompatibility(ctx, sr.SetCompatibility{Level: level}, subject)[0].Err
	}
	wantCode(t, "setting the level that applies, with the permission to write", set(bob, sr.CompatBackward, "orders-value"), 0)
	wantCode(t, "setting another level with the permission to write", set(bob, sr.CompatNone, "orders-value"), 40301)
	wantCode(t, "setting the global level", set(bob, sr.CompatNone, ""), 40301)
	_, err = bob.DeleteSubject(ctx, "orders-value", sr.SoftDelete)
	wantCode(t, "deleting with the permission to write", err, 40301)
	allow(t, b, "User:bob", topic, "orders", alter)
	allow(t, b, "User:bob", topic, "orders", remove)
	wantCode(t, "setting another level with the permission to alter", set(bob, sr.CompatNone, "orders-value"), 0)
	_, err = bob.DeleteSubject(ctx, "orders-value", sr.SoftDelete)
	wantCode(t, "deleting with the permission to delete", err, 0)

	checkPermissionsThroughReferences(t, alice, bob, carl, dora)

	data, err := os.ReadFile(record)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"principal":"User:dora"`, `"mechanism":"Basic"`, `"outcome":"failed"`, `barnabas acl create`,
		`Subject:com.acme.Order`, `"what":"register a schema"`} {
		if !bytes.Contains(data, []byte(want)) {
			t.Errorf("the audit record has no %s", want)
		}
	}
	if bytes.Contains(data, []byte("secret")) {
		t.Error("the audit record has a password")
	}
}

// checkPermissionsThroughReferences checks that a user that may read a schema may also read the schemas that it refers to. Of the
// users, alice is a super user, bob and dora have permissions on the topic orders, and carl has none.
func checkPermissionsThroughReferences(t *testing.T, alice, bob, carl, dora *sr.Client) {
	ctx := t.Context()
	price := avro(`{"type":"record","name":"Price","fields":[]}`)
	_, err := alice.RegisterSchema(ctx, "Price", price, -1, -1)
	wantCode(t, "a schema for others", err, 0)
	_, err = bob.SchemaByVersion(ctx, "Price", 1)
	wantCode(t, "before it is used", err, 40301)
	key := sr.Schema{Schema: `{"type":"array","items":"Price"}`, References: []sr.SchemaReference{{Name: "Price", Subject: "Price", Version: 1}}}
	_, err = bob.RegisterSchema(ctx, "orders-key", key, -1, -1)
	wantCode(t, "a reference to what the caller may not see", err, 40301)
	_, err = alice.RegisterSchema(ctx, "orders-key", key, -1, -1)
	wantCode(t, "a reference", err, 0)
	for name, tt := range map[string]struct {
		c    *sr.Client
		code int
	}{"bob": {bob, 0}, "dora": {dora, 0}, "carl": {carl, 40301}} {
		_, err = tt.c.SchemaByVersion(ctx, "Price", 1)
		wantCode(t, name+" reads a schema that another one refers to", err, tt.code)
	}

	// A deleted schema still refers to version 2, but not to version 1, which is the latest one that is left.
	_, err = alice.RegisterSchema(ctx, "Price", avro(`{"type":"record","name":"Price","fields":[{"name":"cents","type":"long","default":0}]}`), -1, -1)
	wantCode(t, "a second version", err, 0)
	key.References[0].Version = 2
	_, err = alice.RegisterSchema(ctx, "orders-value", key, -1, -1)
	wantCode(t, "a reference to version 2", err, 0)
	_, err = alice.DeleteSubject(ctx, "orders-key", sr.SoftDelete)
	wantCode(t, "deletion", err, 0)
	_, err = alice.DeleteSubject(ctx, "orders-key", sr.HardDelete)
	wantCode(t, "permanent deletion", err, 0)
	_, err = alice.DeleteSubject(ctx, "orders-value", sr.SoftDelete)
	wantCode(t, "deletion", err, 0)
	wantCode(t, "deletion of version 2", alice.DeleteSchema(ctx, "Price", 2, sr.SoftDelete), 0)
	_, err = bob.SchemaByVersion(ctx, "Price", 1)
	wantCode(t, "a version to which no visible schema refers", err, 40301)
	_, err = bob.SchemaByVersion(ctx, "Price", -1)
	wantCode(t, "the same as the latest version", err, 40301)
}

func TestCertificateIsALogin(t *testing.T) {
	ca, err := tlsconf.NewDevCA("test CA", nil)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(c tlsconf.DevCertificate) tlsconf.PEMPair {
		c.Validity = time.Hour
		pair, err := ca.Issue(c)
		if err != nil {
			t.Fatal(err)
		}
		return pair
	}
	server, trusted := filepath.Join(t.TempDir(), "server.pem"), filepath.Join(t.TempDir(), "ca.pem")
	err = errors.Join(os.WriteFile(server, issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"127.0.0.1"}, Server: true}).Joined(), 0o600),
		os.WriteFile(trusted, ca.Certificate(), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	b := brokertest.Start(t, "listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL", "ssl.client.auth=requested",
		"ssl.keystore.type=PEM", "ssl.keystore.location="+server, "ssl.truststore.type=PEM", "ssl.truststore.location="+trusted,
		"ssl.principal.mapping.rules=RULE:^CN=(.*?)$/$1/", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:alice", "barnabas.http.listeners=HTTPS://127.0.0.1:0")
	for _, tt := range []struct {
		user string
		code int
	}{{"alice", 0}, {"bob", 40301}, {"", 401}} {
		c := &tls.Config{RootCAs: x509.NewCertPool()}
		c.RootCAs.AppendCertsFromPEM(ca.Certificate())
		if tt.user != "" {
			pair := issue(tlsconf.DevCertificate{CommonName: tt.user, Client: true})
			certificate, err := tls.X509KeyPair(pair.Chain, pair.Key)
			if err != nil {
				t.Fatal(err)
			}
			c.Certificates = []tls.Certificate{certificate}
		}
		client, err := sr.NewClient(sr.URLs("https://"+b.Address("HTTPS")), sr.DialTLSConfig(c))
		if err != nil {
			t.Fatal(err)
		}
		_, err = client.RegisterSchema(t.Context(), "t-value", avro(schemaInt), -1, -1)
		wantCode(t, "certificate of "+tt.user, err, tt.code)
	}
}

func TestAllBrokersGiveTheSameResponse(t *testing.T) {
	brokers := brokertest.StartCluster(t, 2, "barnabas.http.listeners=HTTP://127.0.0.1:0", "offsets.topic.replication.factor=1")
	ctx := t.Context()
	for i, text := range []string{`"int"`, `"long"`, `"string"`, `"bytes"`} {
		subject := string(rune('a'+i)) + "-value"
		id, err := client(t, brokers[i%2], "").RegisterSchema(ctx, subject, avro(text), -1, -1)
		if err != nil || id != i+1 {
			t.Fatalf("broker %d: id %d, %v", i%2, id, err)
		}
		for n, b := range brokers {
			if s, err := client(t, b, "").SchemaByID(ctx, id); err != nil || s.Schema != text {
				t.Errorf("broker %d, id %d: %+v, %v", n, id, s, err)
			}
			if s, err := client(t, b, "").SchemaByVersion(ctx, subject, -1); err != nil || s.ID != id {
				t.Errorf("broker %d, %s: %+v, %v", n, subject, s, err)
			}
		}
	}
}

// isServed reports whether the registry has served a request. While a leader changes, or a broker has just started, it may be
// unreachable, or unable to use its topic.
func isServed(err error) bool {
	rejected, ok := errors.AsType[*sr.ResponseError](err)
	return err == nil || (ok && rejected.StatusCode < 500)
}

// retryWhileUnavailable repeats a request until the registry serves it. Any goroutine may call it.
func retryWhileUnavailable(t testing.TB, request func() error) error {
	return testkit.Poll(t.Context(), "the registry to serve a request", func() error {
		err := request()
		if isServed(err) {
			return testkit.Permanent(err)
		}
		return err
	}, testkit.Within(3*time.Minute), testkit.Every(20*time.Millisecond))
}

// Clients register schemas at all brokers while one broker after the other is restarted, so that the topic's leader changes.
func TestIDsStayUniqueWhileLeadersChange(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	if err := retryWhileUnavailable(t, func() error {
		_, err := client(t, brokers[0], "").RegisterSchema(t.Context(), "first-value", avro(`"int"`), -1, -1)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	addresses := make([]string, len(brokers))
	for i, b := range brokers {
		addresses[i] = b.Address("HTTP")
	}
	const clients = 3
	var registered [clients]map[int]string // texts by id
	var restarted atomic.Bool
	var wg sync.WaitGroup
	for n := range clients {
		c, err := sr.NewClient(sr.URLs("http://"+addresses[n], "http://"+addresses[(n+1)%len(brokers)]))
		if err != nil {
			t.Fatal(err)
		}
		registered[n] = map[int]string{}
		wg.Go(func() {
			for i := 0; i < 5 || !restarted.Load(); i++ {
				text := fmt.Sprintf(`{"type":"fixed","name":"F%d_%d","size":%d}`, i, i%2*n, i+1) // every second schema is also registered by the others
				err := retryWhileUnavailable(t, func() error {
					id, err := c.RegisterSchema(t.Context(), fmt.Sprintf("t%d-value", i), avro(text), -1, -1)
					if err == nil {
						registered[n][id] = text
					}
					return err
				})
				var rejected *sr.ResponseError
				if err != nil && !(errors.As(err, &rejected) && rejected.StatusCode == http.StatusConflict) { // another client was first with another schema
					t.Error(err)
					return
				}
			}
		})
	}
	for _, b := range brokers {
		b.Restart()
	}
	restarted.Store(true)
	wg.Wait()
	ids := map[string]int{}
	for n := range clients {
		for id, text := range registered[n] {
			if known := ids[text]; known != 0 && known != id {
				t.Errorf("%s has the ids %d and %d", text, known, id)
			}
			ids[text] = id
			for i, b := range brokers {
				c := client(t, b, "")
				var s sr.Schema
				err := retryWhileUnavailable(t, func() (err error) { s, err = c.SchemaByID(t.Context(), id); return err })
				if err != nil || s.Schema != text {
					t.Errorf("broker %d: id %d is %s, %v, and was %s", i, id, s.Schema, err, text)
				}
			}
		}
	}
	if len(ids) < 5 {
		t.Errorf("only %d schemas were registered", len(ids))
	}
}

// A page of another site can make a browser send requests.
func TestPagesOfOtherSitesAreRejected(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.console.hosts=barnabas-http.kafka")
	own, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name, header, value string
		status              int
	}{
		{"a client", "Accept", "*/*", 200},
		{"a page of this server", "Origin", "http://" + b.Address("HTTP"), 200},
		{"a page of another site", "Origin", "http://other.example", 403},
		{"a page of another site that only reads", "Sec-Fetch-Site", "cross-site", 403},
		{"a name that was made to lead here", "Host", "other.example", 421},
		{"a name without a dot, for which another machine may have responded", "Host", "other:8081", 421},
		{"the name of this machine", "Host", own + ":8081", 200},
		{"a listed name", "Host", "Barnabas-HTTP.kafka.:8081", 200},
		{"a name that begins with a listed one", "Host", "barnabas-http.kafka.example", 421},
		{"localhost", "Host", "localhost:8081", 200},
	} {
		r, err := http.NewRequestWithContext(context.Background(), http.MethodGet, "http://"+b.Address("HTTP")+"/subjects", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set(tt.header, tt.value)
		if tt.header == "Host" {
			r.Host = tt.value
		}
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if response.StatusCode != tt.status {
			t.Errorf("%s: status %d, want %d: %s", tt.name, response.StatusCode, tt.status, body)
		}
	}
}

// send sends a request to the registry, and returns the status and the body of the response.
func send(t testing.TB, b *brokertest.Broker, method, path, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+b.Address("HTTP")+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, strings.TrimSpace(string(content))
}

func TestPathsAndModes(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "message.max.bytes=2000")
	for _, tt := range []struct {
		method, path, body string
		status             int
		response           string // the beginning
	}{
		{"POST", "//subjects/t-value/versions", `{"schema":"\"int\""}`, 200, `{"id":1}`}, // the address of the registry ends with a slash
		{"POST", "/subjects/t-value", "\xef\xbb\xbf" + `{"schema":"\"int\""}`, 200, `{`},
		{"POST", "/subjects/t-value", "\xff\xfe" + strings.Join(strings.Split(`{"schema":"\"int\""}`, ""), "\x00") + "\x00", 200, `{`},
		{"POST", "/subjects/t-value/versions", `{"schema":"{\"type\":\"int\",\"doc\":\"` + "\xe4" + `\"}"}`, 422, `{`},
		{"GET", "/subjects/t-value/versions/", "", 200, `[1]`},
		{"GET", "/subjects/t-value/versions/1?name=shop.Money", "", 200, `{`},
		{"POST", "/subjects/t-value%2F/versions", `{"schema":"\"long\""}`, 200, `{"id":2}`},
		{"GET", "/subjects/t-value%2F/versions", "", 200, `[1]`},
		{"GET", "/subjects", "", 200, `["t-value","t-value/"]`},
		{"DELETE", "/subjects/t-value%2F", "", 200, `[1]`},
		{"GET", "/subjects", "", 200, `["t-value"]`},
		{"POST", "/subjects/%FF/versions", `{"schema":"\"int\""}`, 422, `{"error_code":42208`},
		{"POST", "/subjects/%C2%9B/versions", `{"schema":"\"int\""}`, 422, `{"error_code":42208`},
		{"GET", "/schemas", "", 200, `[{"subject":"t-value","version":1,"id":1,"schema":"\"int\""}]`},
		// No record can hold this schema.
		{"POST", "/subjects/t-value/versions", `{"schema":"{\"type\":\"int\",\"x\":\"` + strings.Repeat("a", 3000) + `\"}"}`, 422, `{"error_code":42209`},

		{"GET", "/mode", "", 200, `{"mode":"READWRITE"}`},
		{"GET", "/mode/t-value", "", 404, `{"error_code":40409`},
		{"PUT", "/mode/t-value", `{"mode":"READONLY"}`, 200, `{"mode":"READONLY"}`},
		{"GET", "/mode/t-value", "", 200, `{"mode":"READONLY"}`},
		{"POST", "/subjects/t-value/versions", `{"schema":"\"long\""}`, 422, `{"error_code":42205`},
		{"PUT", "/config/t-value", `{"compatibility":"NONE"}`, 422, `{"error_code":42205`},
		{"POST", "/subjects/t-value/versions", `{"schema":"\"int\""}`, 200, `{"id":1}`},
		{"PUT", "/mode/t-value", `{"mode":"FORWARD"}`, 422, `{"error_code":42204`},
		{"PUT", "/mode/t-value", `{"mode":"nothing"}`, 422, `{"error_code":42204`},
		{"DELETE", "/mode/t-value", "", 200, `{"mode":"READONLY"}`},
		{"POST", "/subjects/t-value/versions", `{"schema":"\"long\""}`, 200, `{"id":2}`},
	} {
		if status, response := send(t, b, tt.method, tt.path, tt.body); !matches(fmt.Sprint(status, " ", response), fmt.Sprint(tt.status, " ", tt.response)) {
			t.Errorf("%s %s %.100s: %d %.300s, want %d %s", tt.method, tt.path, tt.body, status, response, tt.status, tt.response)
		}
	}
}
