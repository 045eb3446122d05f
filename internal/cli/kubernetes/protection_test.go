package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
)

// secureVariables returns variables as security.enabled sets them, and then further pairs of a name and a value.
func secureVariables(more ...string) Variables {
	v := Variables{"KAFKA_LISTENERS": "CLIENTS://:9092,REPLICATION://:9091", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENTS:SASL_SSL,REPLICATION:SASL_SSL",
		"KAFKA_INTER_BROKER_LISTENER_NAME": "REPLICATION", "KAFKA_SUPER_USERS": secureSuperUsers,
		"KAFKA_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-512", "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "SCRAM-SHA-512",
		"KAFKA_AUTHORIZER_CLASS_NAME": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
	for i := 0; i < len(more); i += 2 {
		v[more[i]] = more[i+1]
	}
	return v
}

// before runs the job for a StatefulSet of three brokers.
func before(t *testing.T, present Variables, ready int, c Change, run Runner) error {
	var env []map[string]string
	for name, value := range present {
		env = append(env, map[string]string{"name": name, "value": value})
	}
	text, _ := json.Marshal(env)
	api := fakeAPI(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"status": {"readyReplicas": %d}, "spec": {"replicas": 3, "template": {"spec": {"containers": [{"name": "broker", "env": %s}]}}}}`,
			ready, text)
	})
	return c.Before(t.Context(), api, run, io.Discard)
}

func TestForgottenValuesAreNamedFirst(t *testing.T) {
	defaults := Variables{"KAFKA_LISTENERS": "CLIENTS://:9092", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENTS:PLAINTEXT",
		"KAFKA_INTER_BROKER_LISTENER_NAME": "CLIENTS"}
	for _, present := range []Variables{secureVariables(), secureVariables("KAFKA_ZOOKEEPER_CONNECT", "zk")} {
		for _, brokers := range []int{1, 3} {
			err := before(t, present, 3, Change{Brokers: brokers, Variables: defaults}, nil)
			if text := fmt.Sprint(err); !strings.HasPrefix(text, "rejected: your values were probably not passed") || strings.Contains(text, "uninstall") {
				t.Errorf("%d brokers: %v", brokers, err)
			}
		}
	}
	// The protection is not reduced, or not known.
	onZooKeeper := maps.Clone(defaults)
	onZooKeeper["KAFKA_ZOOKEEPER_CONNECT"] = "zk"
	for _, present := range []Variables{secureVariables("KAFKA_LISTENERS", ""), onZooKeeper, linkVariables("B", "B:SSL", "")} {
		if err := before(t, present, 3, Change{Brokers: 3, Variables: defaults}, nil); !strings.Contains(fmt.Sprint(err), mayBeForgotten) {
			t.Errorf("%v: %v", present, err)
		}
	}
}

func TestJobNoticesLostGroups(t *testing.T) {
	const listKey, deny = "KAFKA_BARNABAS_ACL_PRINCIPAL_GROUPS", `[{"principal": "Group:a", "permission": "Deny"}]`
	listed := secureVariables(listKey, "a=User:eve")
	certificates := []string{"KAFKA_LISTENER_NAME_CLIENTS_BARNABAS_SASL_CERTIFICATE_ENABLE", "true", "KAFKA_LISTENER_NAME_CLIENTS_SSL_CLIENT_AUTH", "requested"}
	for _, c := range []struct {
		name           string
		present, next  Variables
		isDown         bool
		acls, settings string // the cluster does not respond without ACLs
		rejection      string
	}{
		{name: "nothing is lost", present: listed, next: listed},
		{name: "list", present: listed, next: secureVariables(), acls: deny, settings: "[]", rejection: "reduction=groups in the section config"},
		{name: "on purpose", present: listed, next: secureVariables("KAFKA_BARNABAS_SECURITY_REDUCTION", "groups")},
		{name: "no Deny", present: listed, next: secureVariables(), acls: strings.Replace(deny, "Deny", "Allow", 1), settings: "[]"},
		{name: "dynamic list", present: listed, next: secureVariables(), acls: deny, settings: `[{"name": "barnabas.acl.principal.groups", "value": "a=User:eve"}]`},
		{name: "moved to a Secret", present: listed, next: secureVariables(listKey, "${pod:/etc/barnabas/settings:list}")},
		{name: "no response", present: listed, next: secureVariables(), rejection: "cannot read the ACLs"},
		{name: "repair", present: listed, next: secureVariables(), isDown: true},
		{name: "attribute", present: secureVariables(append(certificates, "KAFKA_BARNABAS_SSL_GROUPS_ATTRIBUTES", "OU")...),
			next: secureVariables(certificates...), acls: deny, settings: "[]", rejection: "reduction=groups:CLIENTS"},
	} {
		ready := 3
		if c.isDown {
			ready = 0
		}
		err := before(t, c.present, ready, Change{Brokers: 3, Variables: c.next}, func(out io.Writer, args ...string) error {
			if c.acls == "" {
				return errors.New("the cluster does not respond")
			}
			_, err := io.WriteString(out, map[string]string{"acl list -o json": c.acls, "config describe cluster -o json": c.settings}[strings.Join(args, " ")])
			return err
		})
		if errors.Is(err, ErrRejected) != (c.rejection != "") || (err != nil && (c.rejection == "" || !strings.Contains(err.Error(), c.rejection))) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
