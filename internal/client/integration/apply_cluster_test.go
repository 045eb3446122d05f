package integration

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/client/apply"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node/web/registry"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

const password = "s3cret-of-the-test"

// variables gives every variable for a password the same value.
func variables(name string) string {
	if name == "BILLING" || strings.HasPrefix(name, "PASSWORD_") {
		return password
	}
	return ""
}

// secured has an authorizer, a registry, and a listener for SCRAM after the one on which the tests may do everything.
var secured = []string{
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
	"listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
	"listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
	"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
	"barnabas.http.listeners=HTTP://127.0.0.1:0", "listener.name.http.barnabas.sasl.anonymous.enable=true", "offsets.topic.num.partitions=1",
}

// barnabas runs a command and returns what it prints. No command may print a password.
func barnabas(t *testing.T, b *brokertest.Broker, wantCode int, args ...string) string {
	t.Helper()
	code, out := runCommand(t, b, args...)
	if code != wantCode {
		t.Fatalf("%v exits with %d, want %d:\n%s", args, code, wantCode, out)
	}
	return out
}

// runCommand is barnabas for a command whose exit code is not known.
func runCommand(t *testing.T, b *brokertest.Broker, args ...string) (code int, printed string) {
	t.Helper()
	var out strings.Builder
	getenv := func(name string) string {
		switch name {
		case "BARNABAS_BOOTSTRAP":
			return b.Address()
		case "BARNABAS_REGISTRY":
			return registryURL(b)
		}
		return variables(name)
	}
	code = cli.Run(append(args, "--timeout", "2m"), cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Getenv: getenv})
	if strings.Contains(out.String(), password) {
		t.Fatalf("%v prints the password:\n%s", args, &out)
	}
	return code, out.String()
}

func registryURL(b *brokertest.Broker) string { return "http://" + b.Address("HTTP") }

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Fatalf("want %q in:\n%s", want, got)
	}
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "kafka.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// asUser returns the flags with which a command logs in.
func asUser(b *brokertest.Broker, user string, args ...string) []string {
	return append(args, "-b", b.Address("SASL_PLAINTEXT"), "-X", "security.protocol=SASL_PLAINTEXT", "-X", "sasl.mechanism=SCRAM-SHA-512",
		"-X", `sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="`+user+`" password="`+password+`";`)
}

func TestExportAppliedToEmptyClusterExportsTheSame(t *testing.T) {
	b := brokertest.Start(t, secured...)
	empty := barnabas(t, b, 0, "export")
	wantText(t, barnabas(t, b, 0, "apply", "-f", "../apply/testdata/all.yaml"), "Nothing was changed")
	barnabas(t, b, 4, "apply", "-f", "../apply/testdata/all.yaml", "--check", "-o", "json")
	if got := barnabas(t, b, 0, "export"); got != empty {
		t.Fatalf("a plan has created:\n%s", got)
	}
	barnabas(t, b, 0, "apply", "-f", "../apply/testdata/all.yaml", "--execute")
	wantText(t, barnabas(t, b, 0, "apply", "-f", "../apply/testdata/all.yaml", "--execute"), "No changes")
	wantText(t, barnabas(t, b, 0, asUser(b, "shop.billing", "topic", "list")...), "shop.orders")

	dir := filepath.Join(t.TempDir(), "export")
	barnabas(t, b, 0, "export", dir)
	wantText(t, barnabas(t, b, 1, "export", dir), "is not empty")
	barnabas(t, b, 0, "apply", "-f", dir, "--check", "--prune", "--prefix", "shop")
	first := barnabas(t, b, 0, "export")
	b.Reset()
	barnabas(t, b, 0, "apply", "-f", dir, "--execute")
	if second := barnabas(t, b, 0, "export"); second != first {
		t.Errorf("first export:\n%s\nsecond:\n%s", first, second)
	}
	barnabas(t, b, 0, "apply", "-f", "../apply/testdata/all.yaml", "--check")
}

func TestExportOfVersionsFromAWeakerLevelCanBeApplied(t *testing.T) {
	b := brokertest.Start(t, secured...)
	const subject = `schemas: [{subject: s, compatibility: LEVEL, versions: [{text: '"int"'}, {text: '"long"'}, {text: '"string"'}]}]`
	for _, level := range []string{"NONE", "BACKWARD_TRANSITIVE"} {
		barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t, strings.Replace(subject, "LEVEL", level, 1)))
	}
	first := barnabas(t, b, 0, "export")
	if strings.Count(first, "unchecked: true") != 1 {
		t.Fatalf("want one unchecked version in:\n%s", first)
	}
	b.Reset()
	wantText(t, barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t, first)), "without a check of compatibility")
	if second := barnabas(t, b, 0, "export"); second != first {
		t.Errorf("first export:\n%s\nsecond:\n%s", first, second)
	}
	wantText(t, barnabas(t, b, 1, "apply", "-f", writeFile(t, `schemas: [{subject: s, versions: [{text: '"bytes"', unchecked: true}]}]`)),
		"needs the compatibility")
}

func TestRejectedFileChangesNothing(t *testing.T) {
	b := brokertest.Start(t, secured...)
	barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t, `schemas: [{subject: s, versions: [{text: '"string"'}]}]`))
	before := barnabas(t, b, 0, "export")
	for wrong, want := range map[string]string{
		"topics: [{name: b, replicas: 2}]":                                                "kafka.yaml:3: cannot create topic b",
		"topics: [{name: b, config: {retention: 1}}]":                                     "kafka.yaml:3: cannot create topic b: Unknown topic config name",
		"cluster: {log.cleanup.policy: no}":                                               "kafka.yaml:3: cannot change settings of all brokers",
		"quotas: [{user: u, limits: {bytes: 1}}]":                                         "kafka.yaml:3: cannot change the quotas of user u",
		"users: [{name: u, password: {env: " + password + "}}]":                           "kafka.yaml:3: user u has no password",
		"users: [{name: u, password: {file: " + password + "}}]":                          "kafka.yaml:3: user u has no password",
		`schemas: [{subject: s, versions: [{text: '"int"'}]}]`:                            "kafka.yaml:3: the schema is not compatible",
		`schemas: [{subject: new, compatibility: NONE, versions: [{text: '"no type"'}]}]`: "kafka.yaml:3: the schema of subject new is invalid",
	} {
		right := `{topics: [{name: a}], schemas: [{subject: a, versions: [{text: '"int"'}]}]}`
		wantText(t, barnabas(t, b, 1, "apply", "--execute", "-f", writeFile(t, right+"\n---\n"+wrong)), want)
		if after := barnabas(t, b, 0, "export"); after != before {
			t.Fatalf("%s leaves:\n%s", wrong, after)
		}
	}
}

func TestUserWithoutPermissionsGetsAPlanAndChangesNothing(t *testing.T) {
	b := brokertest.Start(t, secured...)
	barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t, `{users: [{name: team, password: {env: BILLING}}], acls: [
		{principal: "User:team", operations: [All], topics: ["a.*"]}]}`))
	barnabas(t, b, 0, asUser(b, "team", "apply", "--execute", "-f", writeFile(t, "topics: [{name: a.one}]"))...)
	file := writeFile(t, "topics: [{name: a.two}, {name: b.one}]")
	wantText(t, barnabas(t, b, 0, asUser(b, "team", "apply", "-f", file)...), "may not make all of these changes")
	wantText(t, barnabas(t, b, 1, asUser(b, "team", "apply", "--execute", "-f", file)...), "cannot create topic b.one")
	wantText(t, barnabas(t, b, 0, "apply", "-f", file), "2 to create")
}

func TestRecordsAreDeletedOnlyWithConfirmation(t *testing.T) {
	b := brokertest.Start(t, secured...)
	records := []brokertest.Record{{Value: []byte("x")}}
	b.CreateTopics(brokertest.Topic{Name: "a.full", Records: records}, brokertest.Topic{Name: "a.empty"},
		brokertest.Topic{Name: "a.kept"}, brokertest.Topic{Name: "b.other"})
	args := []string{"apply", "--execute", "--prune", "--prefix", "a.", "-f", writeFile(t, "topics: [{name: a.kept, config: {retention.ms: 1h}}]")}
	wantText(t, barnabas(t, b, 1, append(args, "--confirm", "a.kept")...), "add --confirm a.full\n")
	wantText(t, barnabas(t, b, 1, args...), "0 to create, 1 to update, 2 to delete")

	wantText(t, barnabas(t, b, 1, args...), "the change drops 1 offset in 1 partition")

	// A topic that does not respond may have records.
	rule := b.AddRule(brokertest.Rule{API: "ListOffsets", Topic: "a.empty", Error: "UNKNOWN_SERVER_ERROR"})
	wantText(t, barnabas(t, b, 1, args...), "add --confirm a.empty,a.full,a.kept\n")
	b.RemoveRules(rule)

	// A topic gets its first record between the plan and its execution.
	c := connect(t, b, nil, nil)
	plan, err := planOf(t.Context(), c, read(t, args[len(args)-1]), apply.Options{Prune: apply.Prefixes{"a."}})
	if err != nil {
		t.Fatal(err)
	}
	barnabas(t, b, 0, "produce", "a.empty", "x")
	if err := c.Execute(t.Context(), plan, []string{"a.full", "a.kept"}, variables); err == nil || !strings.Contains(err.Error(), "a.empty is not deleted") {
		t.Fatalf("got %v", err)
	}

	barnabas(t, b, 0, append(args, "--confirm", "a.full,a.empty")...)
	if left := barnabas(t, b, 0, "topic", "list"); strings.Contains(left, "a.full") || !strings.Contains(left, "b.other") {
		t.Errorf("topics after the prune:\n%s", left)
	}
	barnabas(t, b, 2, "apply", "--prune", "-f", "../apply/testdata/all.yaml")
	barnabas(t, b, 2, "apply", "--prune", "--prefix", "", "-f", "../apply/testdata/all.yaml")
	wantText(t, barnabas(t, b, 1, "apply", "--prune", "--prefix", "a.", "-f", t.TempDir()), "found no *.yaml file")
	wantText(t, barnabas(t, b, 1, "apply", "--prune", "--prefix", "a.", "-f", "-"), "it is empty")
}

// An export has such files if the rule is newer than the topics.
func TestRulesForTenantsAreSetAfterTheTopics(t *testing.T) {
	file := writeFile(t, "{cluster: {barnabas.tenant.rules: a. max.topics=1}, topics: [{name: a.one}, {name: a.two}]}")
	applied := brokertest.Start(t)
	barnabas(t, applied, 0, "apply", "--execute", "-f", file)
	wantText(t, barnabas(t, applied, 1, "topic", "create", "a.three"), "max.topics=1")
	barnabas(t, brokertest.Start(t, "barnabas.apply.files="+file), 0, "apply", "--check", "-f", file)
}

func read(t *testing.T, path string) *apply.Declaration {
	t.Helper()
	d, err := apply.Read(apply.Sources{Paths: []string{path}, Getenv: variables})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// connect returns a connection to the broker and its registry. transport may be nil.
func connect(t *testing.T, b *brokertest.Broker, transport http.RoundTripper, options []kgo.Opt) *apply.Cluster {
	t.Helper()
	dial := func(more ...kgo.Opt) (*kgo.Client, error) {
		return kgo.NewClient(slices.Concat(ops.ClientOptions(time.Minute), []kgo.Opt{kgo.SeedBrokers(b.Address())}, options, more)...)
	}
	client, err := dial()
	if err != nil {
		t.Fatal(err)
	}
	schemas, err := sr.NewClient(sr.URLs(registryURL(b)), sr.HTTPClient(&http.Client{Transport: transport}))
	if err != nil {
		t.Fatal(err)
	}
	c := &apply.Cluster{Admin: ops.NewAdmin(client, time.Minute, dial), Registry: schemas, Timeout: time.Minute, CheckSchema: registry.CheckInAdvance}
	t.Cleanup(c.Admin.Close)
	return c
}

func planOf(ctx context.Context, c *apply.Cluster, d *apply.Declaration, o apply.Options) (*apply.Plan, error) {
	s, err := c.State(ctx, d, o)
	if err != nil {
		return nil, err
	}
	p, err := apply.NewPlan(d, s, o)
	if err != nil {
		return nil, err
	}
	return p, c.Validate(ctx, p, true)
}

// killer ends a run when its first request fails. It lets the registry serve a number of requests.
type killer struct {
	kill         context.CancelFunc
	httpRequests atomic.Int64
}

// OnBrokerE2E implements [kgo.HookBrokerE2E].
func (k *killer) OnBrokerE2E(_ kgo.BrokerMetadata, _ int16, e kgo.BrokerE2E) {
	if e.Err() != nil {
		k.kill()
	}
}

// RoundTrip implements [http.RoundTripper].
func (k *killer) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err == nil && k.httpRequests.Add(-1) < 0 {
		k.kill()
		return nil, errors.Join(errors.New("killed"), resp.Body.Close())
	}
	return resp, err
}

// The run is killed after each of its requests in turn, when the request has had its effect and the response has not arrived.
// That covers the kill before the next request too. The second run must then give what an undisturbed one gives.
func TestKilledApplyCanBeRunAgain(t *testing.T) {
	old := writeFile(t, `
topics: [{name: shop.orders, partitions: 1, config: {segment.ms: 1h}}, {name: shop.old}]
users: [{name: shop.old, password: {env: BILLING}, mechanisms: [SCRAM-SHA-256]}]
acls: [{principal: "User:x", operations: [Read], topics: [shop.old]}, {principal: "User:y", operations: [Read], topics: [shop.old], deny: true}]
quotas: [{user: shop.old, limits: {request_percentage: 1}}]`)
	b := brokertest.Start(t, secured...)
	confirmed, options := []string{"shop.orders", "shop.old:deny"}, apply.Options{Prune: apply.Prefixes{"shop."}}
	all := read(t, "../apply/testdata/all.yaml")
	forBrokers := *all
	forBrokers.Levels, forBrokers.Schemas = nil, nil
	for _, part := range []struct {
		d          *apply.Declaration
		inRegistry bool
	}{{&forBrokers, false}, {&apply.Declaration{Levels: all.Levels, Schemas: all.Schemas}, true}} {
		run := func(ctx context.Context, c *apply.Cluster) error {
			defer c.Admin.Close()
			p, err := planOf(ctx, c, part.d, options)
			if err != nil {
				return err
			}
			return c.Execute(ctx, p, confirmed, variables)
		}
		var exports []string
		for served, wasKilled := 0, true; wasKilled; served++ {
			b.Reset()
			ctx, kill := context.WithCancel(t.Context())
			k := &killer{kill: kill}
			k.httpRequests.Store(int64(served))
			if !part.inRegistry {
				barnabas(t, b, 0, "apply", "--execute", "-f", old)
				if served > 0 {
					b.AddRule(brokertest.Rule{ClientID: "victim", Count: served, Delay: time.Nanosecond})
				}
				b.AddRule(brokertest.Rule{ClientID: "victim", Count: 1, Cut: true, After: true})
				b.AddRule(brokertest.Rule{ClientID: "victim", Cut: true})
			}
			err := run(ctx, connect(t, b, k, []kgo.Opt{kgo.ClientID("victim"), kgo.WithHooks(k), kgo.RequestRetries(0)}))
			if wasKilled = err != nil; wasKilled && ctx.Err() == nil {
				t.Fatalf("after %d requests: %v", served, err)
			}
			kill()
			if err := run(t.Context(), connect(t, b, nil, nil)); err != nil {
				t.Fatalf("killed after %d requests, the second run fails: %v", served, err)
			}
			exports = append(exports, barnabas(t, b, 0, "export"))
		}
		t.Logf("killed at %d points", len(exports)-1)
		undisturbed := exports[len(exports)-1]
		if i := slices.IndexFunc(exports, func(e string) bool { return e != undisturbed }); i >= 0 || len(exports) < 10 {
			t.Errorf("%d runs; killed after %d requests, it gives:\n%s\nwant:\n%s", len(exports), i, exports[max(i, 0)], undisturbed)
		}
	}
}

func TestPlanShowsWhatItsSettingsDropTogether(t *testing.T) {
	b := brokertest.Start(t, "log.retention.ms=-1")
	records := []brokertest.Record{{Value: []byte("old"), Timestamp: time.Now().Add(-50 * time.Hour)}, {Value: []byte("new")}}
	b.CreateTopics(brokertest.Topic{Name: "follows", Records: records}, brokertest.Topic{Name: "overrides", Records: records})
	file := writeFile(t, "{cluster: {log.retention.ms: 1d}, topics: [{name: overrides, config: {retention.ms: 30d}}]}")
	plan := strings.Join(strings.Fields(barnabas(t, b, 0, "apply", "-f", file)), " ")
	wantText(t, plan, "the change drops 1 offset in 1 partition")
	wantText(t, plan, "up to 2d old")
	wantText(t, plan, "follows 0 0 0 1 ")
}
