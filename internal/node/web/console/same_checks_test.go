package console_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"html"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

// scramCluster is a broker that takes only SCRAM-SHA-512. admin is its only administrator, the nodes log in as node, and viewer may
// read its metadata. Each has the password scramPassword.
type scramCluster struct {
	*brokertest.Broker
	t *testing.T
}

const scramPassword = "a-password-of-the-test"

func scramModule(user string) string {
	return `org.apache.kafka.common.security.scram.ScramLoginModule required username="` + user + `" password="` + scramPassword + `";`
}

func startScramCluster(t *testing.T, more ...string) scramCluster {
	c := scramCluster{t: t, Broker: brokertest.Start(t, append([]string{"listeners=SASL_PLAINTEXT://127.0.0.1:0", "num.partitions=1",
		"security.inter.broker.protocol=SASL_PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=" + scramModule("node"), "barnabas.node.principals=User:node",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin;User:node",
		"barnabas.scram.users=SCRAM-SHA-512=[name=admin,password=" + scramPassword + "];SCRAM-SHA-512=[name=node,password=" + scramPassword + "]",
		"delegation.token.secret.key=a secret", "barnabas.console.listener=HTTP://127.0.0.1:0"}, more...)...)}
	c.must("user create viewer --password-env PASSWORD")
	c.must("acl create --allow-principal User:viewer --operation Describe --operation DescribeConfigs --cluster --topic *")
	return c
}

// command runs a command line without quotes as a user. A ␣ stands for a space within a word.
func (c scramCluster) command(user, line string) (code int, stdout, stderr string) {
	login := c.file("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=" + scramModule(user))
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "␣", " ")
	}
	var out, errOut bytes.Buffer
	code = cli.Run(append(args, "--bootstrap-server", c.Address(), "--command-config", login),
		cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errOut, Getenv: func(name string) string {
			return map[string]string{"PASSWORD": scramPassword}[name]
		}})
	return code, out.String(), errOut.String()
}

func (c scramCluster) must(line string) string {
	c.t.Helper()
	code, stdout, stderr := c.command("admin", line)
	if code != 0 {
		c.t.Fatalf("%s ends with %d: %s%s", line, code, stdout, stderr)
	}
	return stdout
}

func (c scramCluster) file(text string) string {
	path := filepath.Join(c.t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return path
}

// state is all that the changes of these tests could alter.
func (c scramCluster) state() (text string) {
	c.t.Helper()
	for _, line := range []string{"topic list", "user list", "acl list", "quota list", "config describe cluster", "config describe topic kept"} {
		text += c.must(line)
	}
	return text + string(inspect.Store(c.Broker).Image().ScramCredential("node", metadata.ScramSHA512).Salt)
}

var shownWarning = regexp.MustCompile(`data-warning="([^"]*)"><p>(.*?)</p>`)

// plainText reduces a warning to what does not depend on the front end.
func plainText(s string) string {
	s = html.UnescapeString(regexp.MustCompile(`</?code[^>]*>`).ReplaceAllString(s, "`"))
	return strings.ToLower(strings.TrimSuffix(s, "."))
}

func TestCommandsApplyAndConsoleMakeTheSameChecks(t *testing.T) {
	c := startScramCluster(t)
	for _, line := range []string{"topic create kept gone.a", "topic create table -c cleanup.policy=compact",
		"produce kept one", "produce gone.a one", "produce table -K : key:value"} {
		c.must(line)
	}
	admin := logIn(t, c.Broker, "admin", scramPassword)
	before := c.state()
	testSameWarnings(t, c, admin)
	testSameRejections(t, c, admin)
	if after := c.state(); after != before {
		t.Fatalf("without a confirmation, the cluster has changed from\n%s\nto\n%s", before, after)
	}

	// Each front end takes its confirmation.
	c.must("topic alter table -p 2 --execute")
	c.must("apply --execute --confirm table:keys-move -f " + c.file("topics: [{name: table, partitions: 3}]"))
	admin.post("/topics/table/partitions", "partitions", "4")
	confirmation := admin.attribute(`name="confirm" value=`)
	admin.post("/topics/table/partitions", "partitions", "5", "confirm", confirmation)
	admin.wants("the confirmation of another change", 200, "the preview is out of date")
	admin.post("/topics/table/partitions", "partitions", "4", "confirm", confirmation)
	admin.wants("a confirmed change", 200, "Topic table now has 4 partitions.")

	// Kafka's tools ask for no confirmation, and accept what Apache Kafka accepts. What they have stored can be deleted.
	for _, line := range []string{"kafka-topics.sh --alter --topic table --partitions 5", "kafka-topics.sh --delete --topic gone.a",
		"kafka-acls.sh --add --allow-principal user:a --allow-host localhost --topic pay.*",
		"acl delete --execute --allow-principal user:a --allow-host localhost --topic pay.*",
		"kafka-configs.sh --alter --entity-type brokers --entity-default --add-config log.retension.ms=1", "config delete cluster log.retension.ms",
		"kafka-configs.sh --alter --user User:a --add-config producer_byte_rate=1", "quota delete --user User:a"} {
		c.must(line)
	}
}

// Brokers do not show super.users among their settings.
func TestPasswordOfASuperUserMayBeThatOfTheNodes(t *testing.T) {
	c := startScramCluster(t, "barnabas.node.principals=")
	if code, _, stderr := c.command("admin", "user password node --generate"); code != 1 || !strings.Contains(stderr, "if the nodes log in as") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	c.must("user password viewer --generate")
}

func testSameWarnings(t *testing.T, c scramCluster, admin *person) {
	const node = "users: [{name: node, password: {env: PASSWORD}, mechanisms: [SCRAM-SHA-512], inSuperUsers: true}]"
	for _, tt := range []struct {
		kind                 ops.WarningKind
		command              string
		file, flags, applier string
		form                 []string
	}{
		{ops.WarnCannotUndelete, "topic delete gone.a", "topics: []", "--prune --prefix gone.", "", []string{"/topics/gone.a/delete", "topic", "gone.a"}},
		{ops.WarnKeysMove, "topic alter table -p 2", "topics: [{name: table, partitions: 2}]", "", "", []string{"/topics/table/partitions", "partitions", "2"}},
		{ops.WarnDropsRecords, "topic alter kept -c retention.bytes=1", "topics: [{name: kept, config: {retention.bytes: 1}}]", "", "",
			[]string{"/topics/kept/settings", "set", "retention.bytes=1"}},
		{ops.WarnDropsRecords, "config set cluster log.retention.bytes=1", "cluster: {log.retention.bytes: 1}", "", "",
			[]string{"/brokers/all/settings", "set", "log.retention.bytes=1"}},
		{ops.WarnNodePassword, "user password node --password-env PASSWORD", node, "--set-password node", "",
			[]string{"/security/password?name=node", "password", scramPassword}},
		{ops.WarnNodePassword, "user delete node", "topics: []", "--prune --prefix node", "", []string{"/security/delete-user?name=node"}},
		// apply never deletes the user that runs it.
		{ops.WarnLastAdministrator, "user delete admin", "topics: []", "--prune --prefix admin", "viewer", []string{"/security/delete-user?name=admin"}},
	} {
		apply := "apply -f " + c.file(tt.file) + " " + tt.flags
		var plan struct{ Warnings []ops.Warning }
		_, stdout, stderr := c.command(cmp.Or(tt.applier, "admin"), apply+" -o json")
		if err := json.Unmarshal([]byte(stdout), &plan); err != nil || len(plan.Warnings) != 1 || plan.Warnings[0].Kind != tt.kind {
			t.Errorf("%s: apply plans %s%s", tt.command, stdout, stderr)
			continue
		}
		want := plan.Warnings[0]
		if _, stdout, _ := c.command(cmp.Or(tt.applier, "admin"), apply); !strings.Contains(stdout, want.Text) || !strings.Contains(stdout, "--confirm") {
			t.Errorf("%s: apply prints %s", tt.command, stdout)
		}
		if code, _, _ := c.command("admin", apply+" --execute"); code != 1 {
			t.Errorf("%s: apply ends with %d without a confirmation", tt.command, code)
		}
		if code, _, stderr := c.command("admin", tt.command); code != 1 || !strings.Contains(stderr, ": "+want.Text+"\n  Add --execute") {
			t.Errorf("%s ends with %d, and lacks %q: %s", tt.command, code, want.Text, stderr)
		}
		admin.post(tt.form[0], tt.form[1:]...)
		shown := shownWarning.FindAllStringSubmatch(admin.page, -1)
		isSame := len(shown) == 1 && shown[0][1] == string(tt.kind) && plainText(shown[0][2]) == plainText(want.Text)
		if !isSame || !strings.Contains(admin.page, `type="checkbox" name="confirm"`) {
			t.Errorf("%s: the console warns of %q, want a confirmation of %v", tt.command, shown, want)
		}
	}
}

func testSameRejections(t *testing.T, c scramCluster, admin *person) {
	allow := func(more ...string) []string {
		return slices.Concat([]string{"/security/allow"}, more, []string{"principal", "User:a", "name", "kept"})
	}
	for _, tt := range []struct {
		reason, command string
		file            string // empty if files cannot say it
		form            []string
	}{
		{"no setting log.retension.ms", "config set cluster log.retension.ms=1", "cluster: {log.retension.ms: 1}",
			[]string{"/brokers/all/settings", "set", "log.retension.ms=1"}},
		{"no setting retention.mss", "topic alter kept -d retention.mss", "", []string{"/topics/kept/settings", "reset", "retention.mss"}},
		{"with a capital U", "acl create --allow-principal user:a --topic kept", "acls: [{principal: 'user:a', operations: [Read], topics: [kept]}]",
			allow("principal", "user:a")},
		{"no space after the colon", "acl create --allow-principal User:␣a --topic kept", "acls: [{principal: 'User: a', operations: [Read], topics: [kept]}]",
			allow("principal", "User: a")},
		{"do not look up names", "acl create --allow-principal User:a --allow-host localhost --topic kept",
			"acls: [{principal: 'User:a', operations: [Read], topics: [kept], hosts: [localhost]}]", allow("host", "localhost")},
		{"use the prefix pay.", "acl create --deny-principal User:a --topic pay.*",
			"acls: [{principal: 'User:a', operations: [Read], topics: ['pay.*'], literal: true}]", allow("name", "pay.*")},
		{"use the prefix shop.", "user create a --generate --producer --topic shop.*", "",
			[]string{"/security/new-user", "name", "a", "password", scramPassword, "role", "producer", "topic", "shop.*"}},
		{"write the name without it", "quota set --user User:a producer_byte_rate=1", "quotas: [{user: 'User:a', limits: {producer_byte_rate: 1}}]",
			[]string{"/quotas/change", "user", "User:a", "set", "producer_byte_rate=1"}},
		{"has only SCRAM-SHA-512", "user create a --generate -m SCRAM-SHA-256", "users: [{name: a, password: {env: PASSWORD}, mechanisms: [SCRAM-SHA-256]}]",
			[]string{"/security/new-user", "name", "a", "password", scramPassword, "mechanism", "SCRAM-SHA-256"}},
		{"no space at its beginning", "user create ␣ --generate", "users: [{name: ' a', password: {env: PASSWORD}}]",
			[]string{"/security/new-user", "name", " ", "password", scramPassword, "role", "producer", "topic", "kept"}},
	} {
		if code, _, stderr := c.command("admin", tt.command); code != 1 || !strings.Contains(stderr, tt.reason) {
			t.Errorf("%s ends with %d: %s", tt.command, code, stderr)
		}
		if tt.file != "" {
			if code, _, stderr := c.command("admin", "apply --execute -f "+c.file(tt.file)); code != 1 || !strings.Contains(stderr, tt.reason) {
				t.Errorf("%s: apply ends with %d: %s", tt.file, code, stderr)
			}
		}
		admin.post(tt.form[0], tt.form[1:]...)
		admin.wants(tt.command, 200, `role="alert"`, tt.reason)
	}
}
