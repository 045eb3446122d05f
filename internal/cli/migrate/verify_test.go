package migrate

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A topic inherits settings from its broker, and a broker from the cluster. ZooKeeper has each setting only once.
func TestRunningBrokersShowEachEntryOnce(t *testing.T) {
	b := brokertest.Start(t, "node.id=1", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()))
	if err != nil {
		t.Fatal(err)
	}
	ctx, a := t.Context(), ops.NewAdmin(client, time.Minute, nil)
	defer a.Close()
	set := func(kind kmsg.ConfigResourceType, name, key, value string) error {
		return a.SetConfigs(ctx, kind, []string{name}, ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpSet, Key: key, Value: &value})
	}
	binding := acl.Binding{ResourceType: acl.TopicResource, ResourceName: "orders", PatternType: acl.Literal, Principal: "User:ann", Host: "*",
		Operation: acl.Read, Permission: acl.Allow}
	quota := ops.QuotaEdit{Entity: ops.QuotaEntity{"user": new("ann"), "client-id": nil}, Changes: []ops.QuotaChange{{Key: "producer_byte_rate", Value: 9}}}
	password := ops.ScramUpsertion{Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "a long enough password"}
	b.CreateTopics(brokertest.Topic{Name: "orders"})
	err = errors.Join(
		set(kmsg.ConfigResourceTypeTopic, "orders", "retention.bytes", "5000000"),
		set(kmsg.ConfigResourceTypeBroker, "", "log.retention.ms", "7000000"),
		set(kmsg.ConfigResourceTypeBroker, "1", "message.max.bytes", "6000000"),
		ops.CreateACLs(ctx, a.AsClient(), []acl.Binding{binding})[0],
		ops.AlterQuotas(ctx, a.AsClient(), []ops.QuotaEdit{quota}, false)[0],
		ops.SetScram(ctx, a.AsClient(), "ann", []ops.ScramUpsertion{password}, nil))
	if err != nil {
		t.Fatal(err)
	}

	lines, err := describeRunningBrokers(ctx, a, metadata.EmptyImage())
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "cluster ") }) // these have random ids
	want := []string{
		`ACL, type 2, pattern 3, name "orders", principal "User:ann", host *, operation 3, permission 3`,
		"broker , log.retention.ms=7000000",
		"broker 1, message.max.bytes=6000000",
		`quota of client-id <default> user "ann", producer_byte_rate=9`,
		"topic orders, retention.bytes=5000000",
		`user "ann", mechanism 2, 4096 iterations`,
	}
	if err != nil || !slices.Equal(lines, want) {
		t.Errorf("%v\n%s", err, strings.Join(lines, "\n"))
	}
}
