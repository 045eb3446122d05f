package registry_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/brokertest"
)

// guarded starts a broker with the super user alice. bob may write to the topic orders, and carl has no permissions.
func guarded(t *testing.T, settings ...string) *brokertest.Broker {
	b := brokertest.Start(t, append(settings, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN", "connection.failed.authentication.delay.ms=0",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule `+
			`required user_alice="secret" user_bob="secret" user_carl="secret";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:alice", "barnabas.http.listeners=HTTP://127.0.0.1:0")...)
	allow(t, b, "User:bob", acl.TopicResource, "orders", acl.Write)
	return b
}

// play sends requests. Each line has a user, a method, a path, a body without spaces if there is one, an arrow, and the
// beginning of the response: its status and its body, or the status and the code of an error. A response may have more fields
// than a body that is complete JSON; a field that is null there must be absent.
func play(t *testing.T, b *brokertest.Broker, script string) {
	t.Helper()
	for line := range strings.Lines(strings.TrimSpace(script)) {
		if strings.TrimSpace(line) == "" {
			continue
		}
		request, want, _ := strings.Cut(strings.TrimSpace(line), " -> ")
		f := append(strings.Fields(request), "")
		got := (&hiddenCall{user: f[0], method: f[1], path: f[2], body: f[3]}).response(t, b)
		if got = strings.Replace(got, `{"error_code":`, "", 1); !matches(got, want) {
			t.Errorf("%s: got %s, want %s", request, got, want)
		}
	}
}

// matches reports whether a response begins with want, or has its status and all fields of its body.
func matches(response, want string) bool {
	var got, wanted any
	status, body, _ := strings.Cut(want, " ")
	rest, ok := strings.CutPrefix(response, status+" ")
	return strings.HasPrefix(response, want) ||
		(ok && json.Unmarshal([]byte(rest), &got) == nil && json.Unmarshal([]byte(body), &wanted) == nil && hasFields(got, wanted))
}

func hasFields(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		for name, value := range want {
			ok = ok && hasFields(object[name], value)
		}
		return ok
	case []any:
		list, ok := got.([]any)
		return ok && slices.EqualFunc(list, want, hasFields)
	}
	return got == want
}

func TestSettingMapsSubjectsToTopics(t *testing.T) {
	play(t, guarded(t, "barnabas.schemas.subject.topics=com.acme.*=orders,com.acme.Salary=staff"), `
		bob  POST   /subjects/com.acme.Order/versions   {"schema":"\"int\""} -> 200 {"id":1}
		bob  POST   /subjects/com.acme.Salary/versions  {"schema":"\"int\""} -> 403
		bob  POST   /subjects/com.acme.t-value/versions {"schema":"\"int\""} -> 403
		bob  POST   /subjects/org.Order/versions        {"schema":"\"int\""} -> 403
		bob  GET    /subjects -> 200 ["com.acme.Order"]
		bob  GET    /schemas/ids/1 -> 200
		bob  DELETE /subjects/com.acme.Order -> 403
		carl GET    /subjects -> 200 []
		carl GET    /schemas/ids/1 -> 403`)
}

// No ACL allows such a subject, as that of an imported .proto file, so the error has to name the setting.
func TestDenialOfSubjectWithoutTopicNamesTheSetting(t *testing.T) {
	got := (&hiddenCall{user: "bob", method: "POST", path: "/subjects/money.proto", body: `{"schema":"\"int\""}`}).response(t, guarded(t))
	if !strings.HasPrefix(got, "403") || !strings.Contains(got, "barnabas.schemas.subject.topics") {
		t.Error(got)
	}
}
