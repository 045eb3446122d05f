package registry_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// hiddenCall is a request of a user without permissions on the subject that it names.
type hiddenCall struct{ user, method, path, body string }

func (c *hiddenCall) response(t *testing.T, b *brokertest.Broker) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), c.method, "http://"+b.Address("HTTP")+c.path, strings.NewReader(c.body))
	if err != nil {
		t.Fatal(err)
	}
	r.SetBasicAuth(c.user, "secret")
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(response.StatusCode, " ", string(body))
}

// Every request about subjects that a caller may not see has the same response, whether they exist or not.
func TestHiddenSubjectsChangeNoResponse(t *testing.T) {
	b := brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule `+
			`required user_alice="secret" user_bob="secret" user_carl="secret";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:alice", "barnabas.http.listeners=HTTP://127.0.0.1:0")
	const topic, write = 2, 4
	allow(t, b, "User:bob", topic, "orders", write)
	const (
		price = `{"schema":"{\"type\":\"record\",\"name\":\"Price\",\"fields\":[]}"}`
		next  = `{"schema":"{\"type\":\"record\",\"name\":\"Price\",\"fields\":[{\"name\":\"a\",\"type\":\"int\",\"default\":1}]}"}`
		user  = `{"schema":"{\"type\":\"array\",\"items\":\"Price\"}","references":[{"name":"Price","subject":"%s","version":%d}]}`
	)
	hidden := []string{"hidden-value", "Hidden", ":.dev:hidden-value"} // of a topic, of none, and in a context
	var calls []hiddenCall
	for _, caller := range []string{"bob", "carl"} {
		add := func(method, path, body string) {
			if method == "GET" || method == "DELETE" {
				body = ""
			}
			calls = append(calls, hiddenCall{user: caller, method: method, path: path, body: body})
		}
		for _, s := range hidden {
			for _, query := range []string{"", "?deleted=true", "?permanent=true", "?defaultToGlobal=true"} {
				for _, method := range []string{"GET", "POST", "PUT", "DELETE"} {
					for _, path := range []string{"/subjects/%s", "/subjects/%s/versions", "/subjects/%s/versions/1",
						"/subjects/%s/versions/latest", "/subjects/%s/versions/9", "/subjects/%s/versions/1/schema",
						"/subjects/%s/metadata", "/subjects/%s/versions/latest/referencedby",
						"/compatibility/subjects/%s/versions", "/compatibility/subjects/%s/versions/latest"} {
						add(method, fmt.Sprintf(path, s)+query, price)
					}
					add(method, "/config/"+s+query, `{"compatibility":"NONE"}`)
					add(method, "/mode/"+s+query, `{"mode":"READONLY"}`)
				}
			}
			for _, version := range []int{-1, 0, 1, 2, 9} {
				for _, path := range []string{"/subjects/orders-value", "/subjects/orders-value/versions", "/compatibility/subjects/orders-value/versions"} {
					add("POST", path, fmt.Sprintf(user, s, version))
				}
			}
		}
		for _, path := range []string{"/subjects", "/subjects?deleted=true", "/schemas", "/schemas?deleted=true",
			"/schemas/ids/1", "/schemas/ids/1/subjects", "/schemas/ids/1/versions",
			"/contexts", "/contexts/.dev/subjects", "/schemas?subjectPrefix=:*:", "/schemas/ids/1?subject=hidden-value", "/schemas?aliases=true"} {
			add("GET", path, "")
		}
	}
	change := func(method, path, body string) {
		t.Helper()
		c := hiddenCall{user: "alice", method: method, path: path, body: body}
		if response := c.response(t, b); !strings.HasPrefix(response, "200") {
			t.Fatalf("%s %s: %s", method, path, response)
		}
	}
	change("POST", "/subjects/orders-value/versions", `{"schema":"\"string\""}`)
	change("PUT", "/mode/:.dev:", `{"mode":"READWRITE"}`)
	before := make([]string, len(calls))
	for i := range calls {
		before[i] = calls[i].response(t, b)
	}
	change("POST", "/subjects/hidden-key/versions", `{"schema":"\"string\""}`) // which has the id 1 too
	for _, s := range hidden {
		change("POST", "/subjects/"+s+"/versions", price)
		change("POST", "/subjects/"+s+"/versions", next)
		change("DELETE", "/subjects/"+s+"/versions/2", "")
		change("PUT", "/config/"+s, `{"compatibility":"FULL","alias":":.:orders-value"}`)
		change("PUT", "/mode/"+s, `{"mode":"READWRITE"}`)
	}
	for i := range calls {
		if after := calls[i].response(t, b); after != before[i] {
			t.Errorf("%+v:\nwithout the subject %s\nwith it %s", calls[i], before[i], after)
		}
	}
}
