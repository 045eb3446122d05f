package mirror_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
)

var withACLs = []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"}

const anonymous = "User:ANONYMOUS"

func (s *site) allow(principal string, kind acl.ResourceType, pattern string, operations ...acl.Operation) {
	b := acl.Binding{ResourceType: kind, ResourceName: pattern, PatternType: acl.Literal, Principal: principal, Host: "*", Permission: acl.Allow}
	if prefix, ok := strings.CutSuffix(pattern, "*"); ok && prefix != "" {
		b.ResourceName, b.PatternType = prefix, acl.Prefixed
	}
	for _, b.Operation = range operations {
		must(0, must(inspect.Store(s.Broker).CreateACLs(s.t.Context(), []metadata.ACL{metadata.NewACL(b)}))[0])
	}
}

func TestMirrorsNeedBothPermissionsOnTheCluster(t *testing.T) {
	for _, only := range []acl.Operation{acl.Alter, acl.AlterConfigs} {
		t.Run(only.String(), func(t *testing.T) {
			source, target := startPair(t, withACLs...)
			target.allow(anonymous, acl.ClusterResource, "kafka-cluster", only, acl.DescribeConfigs)
			target.rejects(createLine(source, "orders"), "CLUSTER_AUTHORIZATION_FAILED")
			target.rejects("mirror create m orders --from "+source.Bootstrap(), "CLUSTER_AUTHORIZATION_FAILED")
		})
	}
}

// Rule 20.
func TestPermissionsAreCheckedAndACLsFollow(t *testing.T) {
	t.Parallel()
	source, target := startSite(t, withACLs...), startSite(t, withACLs...)
	source.CreateTopics(brokertest.Topic{Name: "orders"})
	source.allow("User:app", acl.GroupResource, "*", acl.Read)
	source.allow("User:app", acl.TopicResource, "ord*", acl.Write)
	create := createLine(source, "orders --acls --group *")
	target.rejects(create, "lacks Describe on the groups")
	source.allow(anonymous, acl.GroupResource, "*", acl.Describe)
	for _, lacking := range []acl.Operation{acl.Describe, acl.DescribeConfigs, acl.Read} {
		target.rejects(create, map[acl.Operation]string{acl.Describe: "has Describe", acl.DescribeConfigs: "needs DescribeConfigs", acl.Read: "lacks Read"}[lacking])
		source.allow(anonymous, acl.TopicResource, "orders", lacking)
	}
	target.allow("User:own", acl.TopicResource, "orders", acl.Read)
	target.run(create)
	namesOf := func(principal string) (names string) {
		for a := range inspect.Store(target.Broker).Image().ACLs() {
			if a.Principal == principal {
				names += a.ResourceName
			}
		}
		return names
	}
	testkit.Eventually(t, "the ACL", func() bool { return namesOf("User:app") == "orders" }, withinTimeout())
	must(source.admin.DeleteACLs(t.Context(), kadm.NewACLs().Topics().ResourcePatternType(kadm.ACLPatternAny).Operations().Allow("User:app").AllowHosts()))
	testkit.Eventually(t, "its removal", func() bool { return namesOf("User:app") == "" }, withinTimeout())
	equal(t, "own ACL", namesOf("User:own"), "orders")
}

func TestEncryptedTopicAndLoginStaySecret(t *testing.T) {
	t.Parallel()
	dir, data := t.TempDir(), t.TempDir()
	key, login := filepath.Join(dir, "key"), filepath.Join(dir, "login")
	must(keys.CreateFile(key))
	source := startSite(t, "barnabas.encryption.key.file="+key)
	source.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1, Configs: map[string]string{metadata.EncryptionKey: "true"}})
	source.write("top-secret")
	startSite(t).rejects(createLine(source, "orders"), "Encryption needs a key")

	target := startSite(t, "barnabas.encryption.key.file="+key, "log.dirs="+filepath.Join(data, "logs"), "barnabas.audit.log.file="+filepath.Join(data, "audit"))
	must(0, os.WriteFile(login, []byte("sasl.oauthbearer.token.endpoint.url=file://"+key), 0o600))
	target.rejects(createLine(source, "orders --from-config "+login), "a file of the broker")
	must(0, os.WriteFile(login, []byte("sasl.oauthbearer.assertion.file="+key), 0o600))
	target.rejects(createLine(source, "orders --from-config "+login), "a mirror cannot use the client property sasl.oauthbearer.assertion.file")
	must(0, os.WriteFile(login, []byte("ssl.key.password=top-secret"), 0o600))
	target.run(createLine(source, "orders --from-config "+login))
	target.awaitEqual(source)
	target.Restart()
	source.write("top-secret")
	target.awaitEqual(source)
	target.change(metadata.FailTopics, nil)
	target.rejects("mirror undo m orders -x --save-to "+dir, "--save-in-clear")
	shown := target.run("mirror describe -o json")
	target.Stop()
	contains(t, filesIn(data), "mirror.put ssl.key.password=[redacted]")
	equal(t, "a secret is in clear", strings.Contains(shown+filesIn(data), "top-secret"), false)
}

func startRegistry(t *testing.T) (s *site, registry *sr.Client, url string) {
	address := peers.HoldAddress(t)
	return startSite(t, "barnabas.http.listeners=HTTP://"+address), must(sr.NewClient(sr.URLs(address))), "http://" + address
}

// Both sites give the same id to another schema. The site that goes back must forget its own.
func TestRegistryFollowsAFailback(t *testing.T) {
	t.Parallel()
	east, eastRegistry, _ := startRegistry(t)
	west, westRegistry, _ := startRegistry(t)
	register := func(registry *sr.Client, subject, schema string) int {
		return must(registry.CreateSchema(t.Context(), subject, sr.Schema{Schema: schema})).ID
	}
	awaitSchema := func(s *site, registry *sr.Client, id int, want string) {
		t.Helper()
		testkit.Eventually(t, want, func() bool {
			got, _ := registry.SchemaByID(t.Context(), id)
			return got.Schema == want
		}, withinTimeout())
	}
	first := register(eastRegistry, "a", `"int"`)
	west.run(createLine(east, "_schemas"))
	awaitSchema(west, westRegistry, first, `"int"`)

	west.run("mirror failover m -x")
	id := register(westRegistry, "rehearsed", `"float"`)
	equal(t, "id", register(eastRegistry, "real", `"long"`), id)
	west.run("mirror undo m -x --save-to " + t.TempDir())
	awaitSchema(west, westRegistry, id, `"long"`)

	west.run("mirror failover m -x")
	id = register(eastRegistry, "lost", `"bytes"`)
	equal(t, "id", register(westRegistry, "later", `"double"`), id)
	dir := t.TempDir()
	east.run(createLine(west, "_schemas --reverse --save-to "+dir))
	awaitSchema(east, eastRegistry, id, `"double"`)
	contains(t, filesIn(dir), "lost")
}

func TestRegistryIsNotEmptyWhileItsTopicIsDropped(t *testing.T) {
	t.Parallel()
	east, eastRegistry, _ := startRegistry(t)
	west, _, url := startRegistry(t)
	must(eastRegistry.CreateSchema(t.Context(), "a", sr.Schema{Schema: `"int"`}))
	west.run(createLine(east, "_schemas"))
	// The pause keeps the topic from coming back. Before the first comparison, pause cannot see whether the mirror has obeyed.
	west.awaitPrinted("mirror describe -o json", `"compared": true`)
	west.pause()
	west.changeTopic("_schemas", metadata.FailTopics, nil)
	west.changeTopic("_schemas", metadata.DropTopics, nil)
	shortCtx := http.Client{Timeout: 300 * time.Millisecond}
	if response, err := shortCtx.Get(url + "/schemas/ids/1"); err == nil {
		response.Body.Close()
		t.Errorf("it responds with %s", response.Status)
	}
}

func TestSchemasKeepTheirIDs(t *testing.T) {
	t.Parallel()
	source, registry, from := startRegistry(t)
	must(registry.CreateSchema(t.Context(), "other", sr.Schema{Schema: `"int"`}))
	id := must(registry.CreateSchema(t.Context(), "orders-value", sr.Schema{Schema: `"string"`})).ID
	for _, line := range []string{createLine(source, "_schemas"), "mirror schemas orders* -x --from-registry " + from} {
		target, registry, _ := startRegistry(t)
		target.run(line)
		testkit.Eventually(t, "the schema", func() bool {
			s, _ := registry.SchemaByID(t.Context(), id)
			return s.Schema == `"string"`
		}, withinTimeout())
		if target.topic("_schemas").IsMirror() {
			_, err := registry.CreateSchema(t.Context(), "new", sr.Schema{Schema: `"long"`})
			contains(t, fmt.Sprint(err), "read-only")
		}
	}
}

func TestACLsOfGroupsAreNotCopiedByDefault(t *testing.T) {
	source, target := startPair(t, withACLs...)
	target.rejects(createLine(source, "orders --acls"), "--acls needs a --group")
}

// startWithACLs starts a mirror of orders and of all groups, with their ACLs.
func startWithACLs(t *testing.T, groups ...string) (source, target *site) {
	t.Parallel()
	source, target = startSite(t, withACLs...), startSite(t, withACLs...)
	source.CreateTopics(brokertest.Topic{Name: "orders"})
	target.run(createLine(source, "orders --acls --group *"))
	for _, name := range groups {
		source.commit(name, 0)
	}
	source.allow(anonymous, acl.GroupResource, "*", acl.Read)
	return source, target
}

func TestGroupWithoutNameDoesNotHoldUpACLs(t *testing.T) {
	_, target := startWithACLs(t, "", "named")
	testkit.Eventually(t, "the ACL", func() bool { return len(slices.Collect(inspect.Store(target.Broker).Image().ACLs())) == 1 }, withinTimeout())
}

// A failover ends the copying of ACLs, so a topic that waited for the next round with settings could stay without them.
func TestTopicThatIsCopiedAnewGetsItsACLsAtOnce(t *testing.T) {
	t.Parallel()
	source, target := startSite(t, withACLs...), startSite(t, withACLs...)
	source.allow(anonymous, acl.TopicResource, "orders", acl.All)
	source.allow("User:shop", acl.TopicResource, "orders", acl.Read)
	source.run("topic create orders --config cleanup.policy=compact")
	must(0, source.connect().ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Key: []byte("order")}).FirstErr())
	target.run(createLine(source, "orders --acls --group !* --refresh 1h"))
	target.awaitEqual(source)
	target.awaitACLs("User:shop", "ALLOW READ")

	target.run("mirror failover m -x")
	must(0, target.connect().ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Key: []byte("rehearsal")}).FirstErr())
	contains(t, target.run("mirror undo m -x --save-to "+t.TempDir()), "copied anew")
	target.awaitACLs("User:shop", "ALLOW READ")
}

func TestExpandedACLsAreBoundedInBytes(t *testing.T) {
	var groups []string
	for n := range 40 {
		groups = append(groups, fmt.Sprint(n))
	}
	source, target := startWithACLs(t, groups...)
	target.pause()
	for n := range 10 {
		source.allow(fmt.Sprint("User:", n, strings.Repeat("x", 30_000)), acl.GroupResource, "*", acl.Read, acl.Describe, acl.Delete)
	}
	target.run("mirror resume m")
	target.awaitIncident("larger than 16 MiB")
}

func TestStatusHidesNames(t *testing.T) {
	source, target := startPair(t, withACLs...)
	target.run(createLine(source, "orders --exclude orders-eu --group billing"))
	target.allow("User:other", acl.TopicResource, "orders*", acl.All)
	target.allow("User:other", acl.GroupResource, "billing", acl.All)
	shown := target.run("mirror describe -o json")
	equal(t, "a name is shown", strings.Contains(shown, "orders") || strings.Contains(shown, "billing"), false)
}

// aclsOf returns the permissions and operations that a principal has, in order.
func (s *site) aclsOf(principal string) string {
	var all []string
	for a := range inspect.Store(s.Broker).Image().ACLs() {
		if a.Principal == principal {
			all = append(all, fmt.Sprint(a.Permission, " ", a.Operation))
		}
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

func (s *site) awaitACLs(principal, want string) {
	s.t.Helper()
	testkit.Eventually(s.t, fmt.Sprintf("the ACLs %q of %s", want, principal), func() bool { return s.aclsOf(principal) == want }, withinTimeout())
}

func (s *site) revoke(principal string) {
	s.run("acl delete --force --operation All --topic orders --allow-principal " + principal)
}

// startWithPermissions starts a mirror of orders, on which the principals have all permissions.
func startWithPermissions(t *testing.T, principals ...string) (source, target *site) {
	source, target = startWithACLs(t)
	for _, principal := range append([]string{anonymous}, principals...) {
		source.allow(principal, acl.TopicResource, "orders", acl.All)
		testkit.Eventually(t, "the ACL", func() bool { return strings.HasSuffix(target.aclsOf(principal), "ALLOW ALL") }, withinTimeout())
	}
	return source, target
}

func TestRestoredWritesAreOnlyThoseOfTheFence(t *testing.T) {
	t.Parallel()
	source, target := startSite(t, withACLs...), startSite(t, withACLs...)
	source.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1})
	for _, principal := range []string{anonymous, "User:fenced"} {
		source.allow(principal, acl.TopicResource, "orders", acl.All)
	}
	source.run("acl create --operation Write --topic orders --deny-principal User:never")
	target.run(createLine(source, "orders --acls --group !*"))
	source.revoke("User:fenced")
	source.run("acl create --operation All --topic orders --deny-principal User:banned")

	out := target.run("mirror promote m --still 0s -x --restore-writes User:fenced " +
		"--restore-writes User:never --restore-writes User:banned")
	contains(t, out, "only `barnabas acl delete` removes")
	equal(t, "a fence of all operations", target.aclsOf("User:fenced"), "ALLOW WRITE")
	equal(t, "a rule that the source always had", target.aclsOf("User:never"), "DENY WRITE")
	equal(t, "a DENY of all operations", target.aclsOf("User:banned"), "DENY ALL")
}

func TestRevocationsArriveAfterAFailback(t *testing.T) {
	old, next := startWithPermissions(t, "User:x")
	next.run("mirror failover m -x")
	old.run(createLine(next, "orders --reverse --acls --group !* --save-to "+t.TempDir()))
	next.revoke("User:x")
	old.awaitACLs("User:x", "")
}

func TestDeletedTopicLosesItsCopiedPermissions(t *testing.T) {
	_, target := startWithPermissions(t, "User:x")
	must(target.admin.DeleteTopic(t.Context(), "orders"))
	target.awaitACLs("User:x", "")
}

func TestTopicThatIsCopiedAnewLosesItsCopiedPermissions(t *testing.T) {
	_, target := startWithPermissions(t, "User:x")
	target.run("mirror pause m") // so the topic does not come back, as if the source had deleted it
	target.change(metadata.FailTopics, nil)
	testkit.Eventually(t, "the failure", func() bool { return target.topic("orders").Mirror.State == metadata.MirrorFailed }, withinTimeout())
	target.change(metadata.DropTopics, nil)
	target.awaitACLs("User:x", "")
}

func TestPlanQuotesPrincipalsAndNamesHosts(t *testing.T) {
	source, target := startWithPermissions(t, "User:o'neil")
	source.revoke("User:o'neil")
	target.awaitPrinted("mirror failover m", "--restore-writes ... (no command is suggested, because a value in it contains a quote or a backslash) gives it back")
	contains(t, target.run("mirror promote m"), "from User:o'neil at all hosts")
}

func TestGroupsDoNotHoldUpRevocationsOnTopics(t *testing.T) {
	source, target := startWithPermissions(t, "User:x")
	source.AddRule(brokertest.Rule{API: "ListGroups", Error: "COORDINATOR_NOT_AVAILABLE"})
	source.revoke("User:x")
	target.awaitACLs("User:x", "")
}

func TestSettingsOfGroupsAreBounded(t *testing.T) {
	source, target := startPair(t)
	name := strings.Repeat("g", 256)
	source.commit(name, 0)
	source.run("config set group " + name + " share.isolation.level=read_committed")
	target.run(createLine(source, "orders"))
	target.awaitDescribed("its name is too long")
	equal(t, "groups with settings", len(inspect.Store(target.Broker).Image().ConfigNames(metadata.GroupResource)), 0)
}

func TestRejectedPatternOfGroupsIsNotInTheStatus(t *testing.T) {
	t.Parallel()
	source, target := startSite(t, withACLs...), startSite(t)
	source.CreateTopics(brokertest.Topic{Name: "orders"})
	target.run(createLine(source, "orders --group payroll"))
	source.allow("User:other", acl.GroupResource, "payroll", acl.All)
	target.awaitIncident("lacks Describe on the groups")
	equal(t, "the name is shown", strings.Contains(fmt.Sprint(inspect.Node(target.Broker).Watch().Open()), "payroll"), false)
}

// The source deletes the group of Kafka Connect's workers some minutes after they have stopped.
func TestGroupThatTheSourceForgetsKeepsItsPermissions(t *testing.T) {
	source, target := startWithACLs(t, "workers")
	source.allow(anonymous, acl.GroupResource, "*", acl.Delete)
	source.allow("User:connect", acl.GroupResource, "work*", acl.Read)
	target.awaitACLs("User:connect", "ALLOW READ")
	source.run("group delete workers")
	source.allow("User:later", acl.GroupResource, "never-listed", acl.Read)
	target.awaitACLs("User:later", "ALLOW READ")
	equal(t, "permissions", target.aclsOf("User:connect"), "ALLOW READ")
	source.run("acl delete --force --operation Read --group work --resource-pattern-type prefixed --allow-principal User:connect")
	target.awaitACLs("User:connect", "")
}

func TestGroupsOfPrincipalsTravelAsTheirMembers(t *testing.T) {
	source, target := startWithPermissions(t)
	const define = "config set cluster barnabas.acl.principal.groups="
	target.run(define + "guests=User:own;ops=User:own")
	source.run(define + "guests=User:bob;ops=User:alice")
	source.run("acl create --operation Read --topic orders --deny-principal Group:guests --allow-principal Group:ops")
	target.awaitACLs("User:bob", "DENY READ")
	target.awaitACLs("User:alice", "ALLOW READ")
	equal(t, "other ACLs", target.aclsOf("Group:ops")+target.aclsOf("Group:guests")+target.aclsOf("User:*"), "")

	source.run(define + "guests=User:alice")
	target.awaitACLs("User:alice", "DENY READ")
	equal(t, "a former member, and a former group", target.aclsOf("User:bob")+target.aclsOf("Group:ops"), "")
}

func TestDenyWithoutEffectClosesItsTopic(t *testing.T) {
	source, target := startWithPermissions(t)
	source.run("config set cluster barnabas.acl.principal.groups=guests=User:bob")
	source.allow(anonymous, acl.ClusterResource, "kafka-cluster", acl.Alter) // the list is hidden from now on
	source.run("acl create --operation Read --topic orders --deny-principal Group:guests")
	target.awaitACLs("User:*", "DENY ALL")
	const repair = "DescribeConfigs on the source cluster"
	target.awaitIncident(repair)
	contains(t, target.run("mirror create m orders --replace"), repair)
	target.pause()
	contains(t, target.run("mirror failover m"), "Deny for Group:guests")

	source.allow(anonymous, acl.ClusterResource, "kafka-cluster", acl.DescribeConfigs)
	target.run("mirror resume m")
	target.awaitACLs("User:*", "")
	equal(t, "the member", target.aclsOf("User:bob"), "DENY READ")
}
