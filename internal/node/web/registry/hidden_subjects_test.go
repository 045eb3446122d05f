package registry_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/sr"
)

// twoTeams starts a broker on which alice has the topic payroll, bob has scratch, and root is a super user.
func twoTeams(t *testing.T) (b *brokertest.Broker, alice, bob, root *sr.Client) {
	b = brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule `+
			`required user_alice="a" user_bob="b" user_root="r";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:root", "barnabas.http.listeners=HTTP://127.0.0.1:0")
	allow(t, b, "User:alice", acl.TopicResource, "payroll", acl.All)
	allow(t, b, "User:bob", acl.TopicResource, "scratch", acl.All)
	return b, client(t, b, "alice:a"), client(t, b, "bob:b"), client(t, b, "root:r")
}

func mustRegister(t *testing.T, c *sr.Client, subject string, schema sr.Schema) int {
	t.Helper()
	id, err := c.RegisterSchema(t.Context(), subject, schema, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func TestProtobufCommentsStayInTheirSubject(t *testing.T) {
	_, alice, bob, root := twoTeams(t)
	message := func(comment string) sr.Schema {
		return sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; /* ` + comment + ` */ message Pay { string id = 1; }`}
	}
	mustRegister(t, alice, "payroll-value", message("private"))
	for subject, c := range map[string]*sr.Client{"scratch-value": bob, "scratch-key": root} {
		mustRegister(t, c, subject, message(subject))
		if got, err := bob.SchemaByVersion(t.Context(), subject, 1); err != nil || !strings.Contains(got.Schema.Schema, subject) {
			t.Errorf("%s has %q, %v", subject, got.Schema.Schema, err)
		}
	}
}

func TestIDDoesNotConfirmHiddenSchema(t *testing.T) {
	_, alice, bob, _ := twoTeams(t)
	hidden := mustRegister(t, alice, "payroll-value", avro(schemaInt))
	guessed := mustRegister(t, bob, "scratch-value", avro(schemaInt))
	if guessed == hidden {
		t.Error("the id is that of the hidden schema")
	}
	if again := mustRegister(t, bob, "scratch-key", avro(schemaInt)); again != guessed {
		t.Errorf("a readable schema with the id %d got the id %d", guessed, again)
	}
}

func TestDeletionSaysThatHiddenSubjectsReferToSchema(t *testing.T) {
	b, alice, bob, root := twoTeams(t)
	allow(t, b, "User:bob", acl.TopicResource, "payroll", acl.Describe)
	mustRegister(t, alice, "payroll-value", avro(schemaInt))
	mustRegister(t, bob, "scratch-value", sr.Schema{Schema: `"int"`, References: []sr.SchemaReference{{Name: "unused", Subject: "payroll-value", Version: 1}}})
	for c, isHidden := range map[*sr.Client]bool{alice: true, root: false} {
		_, ofSubject := c.DeleteSubject(t.Context(), "payroll-value", sr.SoftDelete)
		for _, err := range []error{ofSubject, c.DeleteSchema(t.Context(), "payroll-value", 1, sr.SoftDelete)} {
			wantCode(t, "deletion", err, 42206)
			if text := fmt.Sprint(err); strings.Contains(text, "may not read") != isHidden || strings.Contains(text, "scratch") {
				t.Errorf("hidden: %t, but the error is %v", isHidden, err)
			}
		}
	}
}
