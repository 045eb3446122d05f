package rest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// aliceReads returns the ACL that lets alice read the topics with a prefix.
func aliceReads(prefix string) *kadm.ACLBuilder {
	return kadm.NewACLs().Topics(prefix).Allow("User:alice").AllowHosts("*").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternPrefixed)
}

func TestConsumerNeedsItsPermissionsBeforeItStarts(t *testing.T) {
	_, _, alice, _ := guarded(t)
	alice.do("POST", alice.newInstance("other", `{}`)+"/subscription", jsonV2, `{"topic_pattern":".*"}`, 403, "group other")
	instance := alice.newInstance("billing", `{}`)
	alice.do("POST", instance+"/subscription", jsonV2, `{"topics":["orders","secret"]}`, 403, "topic secret")
	alice.do("POST", instance+"/assignments", jsonV2, `{"partitions":[{"topic":"secret","partition":0}]}`, 403, "topic secret")
	alice.do("GET", instance+"/records", binaryV2, "", 409, "neither")
}

func TestDeniedConsumerIsClosedIfItIsNotPolled(t *testing.T) {
	_, admin, alice, _ := guarded(t)
	if _, err := kadm.NewClient(admin).CreateACLs(t.Context(), aliceReads("t")); err != nil {
		t.Fatal(err)
	}
	var topics []string
	for n := range 1000 {
		topics = append(topics, fmt.Sprintf(`"t%d"`, n))
	}
	instance := alice.newInstance("billing", `{"name":"one"}`)
	alice.do("POST", instance+"/subscription", jsonV2, `{"topics":[`+strings.Join(topics, ",")+`]}`, 204, "")
	if _, err := kadm.NewClient(admin).DeleteACLs(t.Context(), aliceReads("t")); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the denied consumer to be closed", func() bool {
		return alice.forwarded("127.0.0.1", "/consumers/billing/instances/one/subscription") == 404
	}, testkit.Every(50*time.Millisecond))
}

func TestFetchedRecordsNeedThePresentPermission(t *testing.T) {
	_, admin, alice, _ := guarded(t, kgo.ProducerLinger(time.Second))
	if err := admin.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("one")},
		&kgo.Record{Topic: "orders", Value: []byte("two")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	instance := alice.assigned("billing")
	alice.do("GET", instance+"/records?timeout=20000&max_bytes=1", binaryV2, "", 200, `"offset":0`)
	deny := kadm.NewACLs().Topics("orders").Deny("User:alice").DenyHosts("*").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
	if _, err := kadm.NewClient(admin).CreateACLs(t.Context(), deny); err != nil {
		t.Fatal(err)
	}
	alice.do("GET", instance+"/records?timeout=20000", binaryV2, "", 403, "40301")
}

func TestTopicsAreShownAsTheACLsAllow(t *testing.T) {
	b, _, alice, _ := guarded(t)
	alice.do("GET", "/topics/orders", jsonV2, "", 200, `"configs":{}`)
	for _, list := range []string{"/topics", "/v3/clusters/" + inspect.Store(b).Image().ClusterID() + "/topics"} {
		alice.do("GET", list, jsonV2, "", 200, `"orders"`)
		alice.do("GET", "/topics/secret", jsonV2, "", 403, "40301")
		alice.do("GET", list, jsonV2, "", 200, `"orders"`)
	}
}
