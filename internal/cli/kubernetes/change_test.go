package kubernetes

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"strings"
	"testing"
)

// recordingRunner responds to cluster status with brokers of these ids, and writes the other commands to calls.
func recordingRunner(calls *strings.Builder, brokers ...int) Runner {
	return func(out io.Writer, args ...string) error {
		if args[1] != "status" {
			fmt.Fprintf(calls, "%s;", strings.TrimSuffix(strings.Join(args[1:], " "), " --execute --wait 24h"))
			return nil
		}
		if len(brokers) == 0 {
			return errors.New("the cluster does not respond")
		}
		var entries []string
		for _, id := range brokers {
			entries = append(entries, fmt.Sprintf(`{"id": %d}`, id))
		}
		_, err := fmt.Fprintf(out, `{"brokers": [%s]}`, strings.Join(entries, ","))
		return err
	}
}

func linkVariables(listener, protocols, superUsers string) Variables {
	return Variables{"KAFKA_INTER_BROKER_LISTENER_NAME": listener, "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": protocols, "KAFKA_SUPER_USERS": superUsers}
}

func TestChangeIsPreparedOrRejected(t *testing.T) {
	plain, two := linkVariables("A", "A:PLAINTEXT", ""), linkVariables("A", "A:PLAINTEXT, B:SSL", "")
	withListener := func(protocol, name, value string) Variables {
		v := linkVariables("A", "A:"+protocol, "")
		v["KAFKA_LISTENERS"], v[name] = "A://:9092", value
		return v
	}
	secure := withListener("SASL_SSL", "KAFKA_AUTHORIZER_CLASS_NAME", "kafka.security.authorizer.AclAuthorizer")
	open := withListener("PLAINTEXT", "KAFKA_NUM_PARTITIONS", "3")
	for _, c := range []struct {
		name                      string
		declared, replicas, ready int // of the StatefulSet; there is none if declared is negative
		present                   Variables
		change                    Change
		brokers                   []int
		claims, initContainer     string
		calls, rejection          string
	}{
		{name: "first sync of Argo CD", declared: -1, change: Change{Brokers: 3}},
		{name: "installation on kept volumes", declared: -1, claims: "0 1 2", change: Change{Brokers: 3}},
		{name: "and with the default size", declared: -1, claims: "0 1 2", change: Change{Brokers: 1}, rejection: "replicas=3"},
		{name: "and with a lost volume", declared: -1, claims: "2", change: Change{Brokers: 1}, rejection: "replicas=3"},
		{name: "and with too few", declared: -1, claims: "0 1 2 3 4", change: Change{Brokers: 3}, rejection: "replicas=5"},
		{name: "start of an installation without pods", claims: "0 1 2 3", change: Change{Brokers: 3}, rejection: "replicas=4"},
		{name: "restore while brokers run", replicas: 1, ready: 1, initContainer: "prepare",
			change: Change{Brokers: 1, Restores: true}, rejection: "restore.enabled"},
		{name: "restore while none runs", replicas: 3, change: Change{Brokers: 3, Restores: true}},
		{name: "restore is left on", replicas: 3, ready: 3, initContainer: "restore", change: Change{Brokers: 3, Restores: true}},
		{name: "repair without a response", declared: 3, replicas: 3, change: Change{Brokers: 3}},
		{name: "growth", declared: 3, replicas: 3, ready: 3, change: Change{Brokers: 5}},
		{name: "fewer", declared: 5, replicas: 5, change: Change{Brokers: 3}, brokers: []int{0, 1, 2, 3, 4, 100}, calls: "drain 3 4;"},
		{name: "grown by hand", declared: 3, replicas: 4, change: Change{Brokers: 3}, brokers: []int{0, 1, 2, 3}, calls: "drain 3;"},
		{name: "scaled by hand", declared: 4, replicas: 3, change: Change{Brokers: 3}, brokers: []int{0, 1, 2, 3}, calls: "drain 3;"},
		{name: "after a failed growth", declared: 5, replicas: 5, change: Change{Brokers: 3}, brokers: []int{0, 1, 2}},
		{name: "a single broker stops", declared: 1, replicas: 1},
		{name: "voters go", declared: 3, replicas: 3, change: Change{Brokers: 1}, rejection: "keeps three"},
		{name: "stopped", declared: 5, change: Change{Brokers: 3}, rejection: "replicas=5 first"},
		{name: "recovery", replicas: 3, change: Change{Brokers: 3, Recovers: true}},
		{name: "recovery while brokers run", replicas: 3, ready: 1, change: Change{Brokers: 3, Recovers: true}, rejection: "recover.node"},
		{name: "security", replicas: 3, ready: 1, present: plain,
			change: Change{Brokers: 3, Variables: linkVariables("A", "A:PLAINTEXT", secureSuperUsers)}, rejection: "security.enabled"},
		{name: "one broker loses its values", replicas: 1, ready: 1, present: secure,
			change: Change{Brokers: 1, Variables: open}, rejection: "barnabas.security.reduction=authorizer,listener:A"},
		{name: "and a stopped one", present: secure, change: Change{Brokers: 1, Variables: open}, rejection: "less protection"},
		{name: "and on purpose", replicas: 1, ready: 1, present: secure,
			change: Change{Brokers: 1, Variables: withListener("PLAINTEXT", "KAFKA_BARNABAS_SECURITY_REDUCTION", "authorizer,listener:A")}},
		{name: "one broker gets security", replicas: 1, ready: 1, present: open, change: Change{Brokers: 1, Variables: secure}},
		{name: "protocol", replicas: 3, ready: 1, present: plain, change: Change{Brokers: 3, Variables: linkVariables("A", "A:SSL", "")}, rejection: "A:SSL"},
		{name: "protocol while nothing runs", replicas: 3, present: plain, change: Change{Brokers: 3, Variables: linkVariables("A", "A:SSL", "")}},
		{name: "a listener is added", replicas: 3, ready: 3, present: plain, change: Change{Brokers: 3, Variables: two}},
		{name: "and then used", replicas: 3, ready: 3, present: two, change: Change{Brokers: 3, Variables: linkVariables("b", "A:PLAINTEXT,b:SSL", "")}},
		{name: "the old one goes too early", replicas: 3, ready: 3, present: two,
			change: Change{Brokers: 3, Variables: linkVariables("B", "B:SSL", "")}, rejection: "A:PLAINTEXT"},
		{name: "listeners from a Secret", replicas: 3, ready: 3, present: plain,
			change: Change{Brokers: 3, Variables: linkVariables("A", "${pod:/etc/barnabas/settings:map}", "")}},
		{name: "listeners from a variable's Secret", replicas: 3, ready: 3, present: plain, change: Change{Brokers: 3, Variables: linkVariables("A", "", "")}},
	} {
		api := fakeAPI(t, func(w http.ResponseWriter, r *http.Request) {
			if id, isClaim := strings.CutPrefix(r.URL.Path, "/api/v1/namespaces/shop/persistentvolumeclaims/data-kafka-"); isClaim && strings.Contains(c.claims, id) {
				io.WriteString(w, "{}")
				return
			}
			if c.declared < 0 || r.URL.Path != "/apis/apps/v1/namespaces/shop/statefulsets/kafka" {
				http.NotFound(w, r)
				return
			}
			var env []string
			for name, value := range c.present {
				env = append(env, fmt.Sprintf(`{"name": %q, "value": %q}`, name, value))
			}
			fmt.Fprintf(w, `{"metadata": {"annotations": {"barnabas/brokers": "%d"}}, "status": {"readyReplicas": %d},
				"spec": {"replicas": %d, "template": {"spec": {"initContainers": [{"name": %q}], "containers": [{"name": "broker", "env": [%s]}]}}}}`,
				c.declared, c.ready, c.replicas, c.initContainer, strings.Join(env, ","))
		})
		var calls strings.Builder
		c.change.Name = "kafka"
		err := c.change.Before(t.Context(), api, recordingRunner(&calls, c.brokers...), io.Discard)
		isAsExpected := err == nil
		if c.rejection != "" {
			isAsExpected = errors.Is(err, ErrRejected) && strings.Contains(err.Error(), c.rejection)
		}
		if !isAsExpected || calls.String() != c.calls {
			t.Errorf("%s: calls %q, error %v", c.name, calls.String(), err)
		}
	}
}

func TestJobGetsTheVariablesOfTheProtection(t *testing.T) {
	template, err := os.ReadFile("../../../deploy/helm/barnabas/templates/resize.yaml")
	if !strings.Contains(string(template), `"`+protectionVariables+`"`) || !strings.Contains(string(template), `"`+groupVariables+`"`) {
		t.Errorf("the template has another expression; error %v", err)
	}
}

func TestBrokersThatAreGoneAreRemoved(t *testing.T) {
	for _, c := range []struct {
		claims  string
		brokers []int
		calls   string
	}{
		{},
		{claims: "data-kafka-3 data-kafka-4", brokers: []int{0, 1, 2}},
		{claims: "data-kafka-3 data-kafka-4", brokers: []int{0, 1, 2, 4, 5}, calls: "drain 4;remove 4 --leave-audit-log;"},
		{claims: "data-kafka-4", brokers: []int{0, 1, 2, 3, 4}, calls: "drain 3 4;remove 3 4 --leave-audit-log;"},
	} {
		api := fakeAPI(t, func(w http.ResponseWriter, r *http.Request) {
			if !strings.Contains(c.claims, path.Base(r.URL.Path)) {
				w.WriteHeader(http.StatusNotFound)
			}
			io.WriteString(w, "{}")
		})
		var calls strings.Builder
		err := Change{Name: "kafka", Brokers: 3}.After(t.Context(), api, recordingRunner(&calls, c.brokers...), io.Discard)
		if err != nil || calls.String() != c.calls {
			t.Errorf("%+v: calls %q, error %v", c, calls.String(), err)
		}
	}
}
