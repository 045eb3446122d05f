package cli_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// At a distance, a request for each of thousands of items takes minutes, or exceeds the time limit of the command.
const manyItems = 60

// startRecordedBroker starts a broker that has an authorizer, allows everything, and records the requests.
func startRecordedBroker(t *testing.T, options ...string) *operator {
	b := brokertest.Start(t, append(options, "offsets.topic.num.partitions=1", "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")...)
	b.RecordRequests(t)
	return newOperator(t, []*brokertest.Broker{b})
}

// numbered returns a text for each item, which has the item's number.
func numbered(format string) (all []string) {
	for n := range manyItems {
		all = append(all, fmt.Sprintf(format, n))
	}
	return all
}

// runWithFewRequests runs a command line, and fails if it sends a request of one of the APIs for more than every fourth item.
func (o *operator) runWithFewRequests(apis, line, stdin string) string {
	o.t.Helper()
	var out bytes.Buffer
	began := time.Now()
	args := append(strings.Fields(line), "--bootstrap-server", o.bootstrap)
	getenv := func(name string) string { return map[string]string{"PASSWORD": "a-password-for-this-test"}[name] }
	if code := cli.Run(args, cli.Streams{Stdin: strings.NewReader(stdin), Stdout: &out, Stderr: &out, Getenv: getenv}); code != 0 {
		o.t.Fatalf("%.60s: exit code %d\n%s", line, code, out.String())
	}
	sent := map[string]int{}
	for _, r := range o.brokers[0].Requests() {
		if !r.Time.Before(began) {
			sent[strings.ToLower(r.API)]++
		}
	}
	for api := range strings.FieldsSeq(apis) {
		if count := sent[strings.ToLower(api)]; count == 0 || count > manyItems/4 {
			o.t.Errorf("%.60s sends %s %d times for %d items", line, api, count, manyItems)
		}
	}
	return out.String()
}

func (o *operator) expectTimes(count int, text, in string) {
	o.t.Helper()
	if got := strings.Count(in, text); got != count {
		o.t.Errorf("%q is there %d times, not %d:\n%.1000s", text, got, count, in)
	}
}

func TestManyGroupsShareTheirRequests(t *testing.T) {
	t.Parallel()
	o := startRecordedBroker(t)
	o.run(0, "topic", "create", "orders", "-p", "1")
	o.run(0, "produce", "orders", "a", "b", "c")
	admin := kadm.NewClient(newClient(t, o.bootstrap))
	for n, group := range numbered("g-%02d") {
		if err := admin.CommitAllOffsets(t.Context(), group, kadm.Offsets{"orders": {0: {Topic: "orders", At: int64(n % 2), LeaderEpoch: -1}}}); err != nil {
			t.Fatal(err)
		}
	}
	const reads, tool = "OffsetFetch ListOffsets", "kafka-consumer-groups.sh --all-groups "
	groups := strings.Join(numbered("g-%02d"), " ")
	described := o.runWithFewRequests(reads, "group describe "+groups, "")
	o.expectTimes(manyItems/2, "total lag 3\n", described)
	o.expectTimes(manyItems/2, "total lag 2\n", described)
	o.expectTimes(manyItems, " orders ", o.runWithFewRequests(reads, tool+"--describe", ""))

	// All groups find their lines, although a pipe can be read only once.
	file := strings.Join(numbered("g-%02d,orders,0,3"), "\n")
	o.expectTimes(manyItems, " 3\n", o.runWithFewRequests(reads, tool+"--reset-offsets --execute --from-file -", file))
	o.expectTimes(manyItems, `"lag": 0,`, o.runWithFewRequests(reads, "group offsets -o json "+groups, ""))
}

func TestManyUsersShareTheirRequests(t *testing.T) {
	t.Parallel()
	o := startRecordedBroker(t)
	apply := func(users []string, flags string) {
		t.Helper()
		o.runWithFewRequests("DescribeUserScramCredentials AlterUserScramCredentials", "apply --execute -f - "+flags, "users:\n"+strings.Join(users, "\n"))
		listed := o.run(0, "user", "list")
		o.expectTimes(len(users), "SCRAM-SHA-256", listed)
		o.expectTimes(len(users), "SCRAM-SHA-512", listed)
	}
	users := numbered("  - {name: shop.%d, password: {env: PASSWORD}}")
	apply(users, "")
	apply(users[:1], "--prune --prefix shop.")
}

func TestACLsOfManyTopicsShareTheirRequests(t *testing.T) {
	t.Parallel()
	o := startRecordedBroker(t)
	topics := " " + strings.Join(numbered("--topic t-%d"), " ")
	const read, write = " --allow-principal User:a --operation Read", " --allow-principal User:a --operation Write"
	o.run(0, strings.Fields("acl create --topic t-7 --topic other --group t-8"+read)...)
	added := o.runWithFewRequests("DescribeAcls CreateAcls", "kafka-acls.sh --add --operation Write"+read+topics, "")
	o.expectTimes(manyItems, "Adding ACLs", added)
	o.expectTimes(1, "already exists", added)
	o.expectTimes(2*manyItems, "User:a", o.runWithFewRequests("DescribeAcls", "kafka-acls.sh --list"+topics, ""))
	o.expectTimes(manyItems, "User:a", o.runWithFewRequests("DescribeAcls DeleteAcls", "acl delete --execute"+read+topics, ""))
	o.runWithFewRequests("ApiVersions", "kafka-acls.sh --remove --force"+write+topics, "") // each connection begins with that request
	o.expectTimes(2, "User:a", o.run(0, "acl", "list"))
}

// overlappingRequestor holds each request back until several are in flight, or until its context ends.
type overlappingRequestor struct {
	kmsg.Requestor
	calls   atomic.Int32
	reached chan struct{}
}

func (r *overlappingRequestor) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if r.calls.Add(1) == 4 {
		close(r.reached)
	}
	select {
	case <-r.reached:
		return r.Requestor.Request(ctx, req)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestManyDeletedTopicsShareTheirRoundTrips(t *testing.T) {
	t.Parallel()
	o := startRecordedBroker(t, keepsDeleted(t))
	o.run(0, append([]string{"topic", "create", "-p", "1"}, numbered("t-%d")...)...)
	o.run(0, "acl", "create", "--topic", "t-7", "--allow-principal", "User:reader", "--operation", "Read")
	o.run(0, "topic", "delete", "t-*", "--execute")
	plan := o.runWithFewRequests("DescribeAcls", "topic undelete t-*", "")
	o.expectTimes(1, "User:reader", plan)
	o.expectTimes(manyItems-1, "no ACL covers the name", plan)
	o.run(0, "topic", "undelete", "t-1*", "--execute")
	o.expectTimes(11, "t-1", o.run(0, "topic", "list"))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	to := &overlappingRequestor{Requestor: newClient(t, o.bootstrap, adminapi.ClientOption()), reached: make(chan struct{})}
	results, errs := ops.PurgeTopics(ctx, to, o.deletedTopics())
	if err := errors.Join(errs...); err != nil || len(results) != manyItems-11 || len(o.deletedTopics()) > 0 {
		t.Errorf("%d topics are purged: %v", len(results), err)
	}
}

func TestSettingsOfManyTopicsShareTheirRequests(t *testing.T) {
	t.Parallel()
	o := startRecordedBroker(t)
	o.run(0, append([]string{"topic", "create", "-p", "1", "-c", "retention.ms=123456789"}, numbered("t-%02d")...)...)
	described := o.runWithFewRequests("DescribeConfigs", "kafka-configs.sh --describe --entity-type topics", "")
	o.expectTimes(manyItems, "  retention.ms=123456789 ", described)
}
