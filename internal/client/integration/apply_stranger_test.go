package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// The helper barnabas fails if a command prints the password.
func TestPlanPrintsNoSecretFile(t *testing.T) {
	b := brokertest.Start(t, secured...)
	secret := filepath.Join(t.TempDir(), "logins.json")
	if err := os.WriteFile(secret, []byte(`"`+password+`"`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, kind := range []string{"avro", "protobuf", "json"} {
		file := writeFile(t, "schemas: [{subject: s, versions: [{file: '"+secret+"', type: "+kind+"}]}]")
		wantText(t, barnabas(t, b, 1, "apply", "-f", file, "--execute"), "outside the directories")
	}
	if export := barnabas(t, b, 0, "export"); strings.Contains(export, "subject") {
		t.Errorf("the registry has:\n%s", export)
	}
}

func TestConfineRejectsEveryNameOutsideThePrefixes(t *testing.T) {
	b := brokertest.Start(t, secured...)
	confined := func(code int, text string) string {
		return barnabas(t, b, code, "apply", "--execute", "--confine", "--prefix", "shop.", "-f", writeFile(t, "topics: [{name: shop.a}]\n---\n"+text))
	}
	const right = "acls: [{principal: 'User:shop.a', operations: [All], "
	for _, text := range []string{
		"cluster: {log.retention.ms: -1}",
		"topics: [{name: shop_b}]",
		"users: [{name: admin, password: {env: BILLING}}]",
		right + "cluster: true}]", right + "topics: ['*']}]", right + "topics: ['shop*']}]", right + "groups: [bank]}]", right + "users: [shop.b]}]",
		"quotas: [{defaultUser: true, clientId: shop.a, limits: {request_percentage: 1}}]",
		"quotas: [{ip: 10.0.0.1, limits: {connection_creation_rate: 1}}]",
		"schemas: [{subject: bank, compatibility: NONE}]",
		`schemas: [{subject: bank, versions: [{text: '"int"'}]}]`,
		`schemas: [{subject: shop.a, versions: [{text: '"int"', references: [{name: a, subject: bank, version: 1}]}]}]`,
	} {
		if out := confined(1, text); !strings.Contains(out, "kafka.yaml:3: ") || !strings.Contains(out, "is outside --prefix shop.") {
			t.Errorf("%s gives: %s", text, out)
		}
	}
	wantText(t, barnabas(t, b, 0, "export"), "found nothing to export")
	confined(0, `{users: [{name: shop.a, password: {env: BILLING}}], quotas: [{user: CN=shop.b, limits: {request_percentage: 1}}],
		acls: [{principal: "User:bank", operations: [Read], topics: ["shop.*"]}]}`)
	barnabas(t, b, 2, "apply", "--confine", "-f", "../apply/testdata/all.yaml")
}

func TestPasswordOutsideThePrefixesNeedsSetPassword(t *testing.T) {
	b := brokertest.Start(t, secured...)
	admin := func(more string) string {
		return writeFile(t, "users: [{name: admin, password: {env: BILLING}, "+more+"}]")
	}
	barnabas(t, b, 0, "apply", "--execute", "--prune", "--prefix", "shop.", "-f", admin("mechanisms: [SCRAM-SHA-512]"))
	for _, more := range []string{"mechanisms: [SCRAM-SHA-512], iterations: 4097", "mechanisms: [SCRAM-SHA-256]"} {
		wantText(t, barnabas(t, b, 1, "apply", "--execute", "--prune", "--prefix", "shop.", "-f", admin(more)), "add --set-password")
	}
	barnabas(t, b, 0, "apply", "--execute", "--prune", "--prefix", "shop.", "--set-password", "admin", "-f", admin("iterations: 4097"))
}

func TestEndOfAProtectionNeedsItsOwnConfirmation(t *testing.T) {
	b := brokertest.Start(t, append([]string{"barnabas.audit.log.file=" + filepath.Join(t.TempDir(), "audit")}, secured...)...)
	const audited = "topics: [{name: shop.cards, config: {barnabas.audit.access: true}}]"
	const denial = "\nacls: [{principal: 'User:a', operations: [Read], deny: true, topics: [shop.cards], groups: ['shop.a,$(b)']}]"
	for text, want := range map[string]string{
		"topics: [{name: shop.cards}]" + denial:               "shop.cards:barnabas.audit.access",
		strings.Replace(audited, "true", "false", 1) + denial: "shop.cards:barnabas.audit.access",
		denial:  "shop.cards:barnabas.audit.access",
		audited: "shop.a%2C%24%28b%29:deny,shop.cards:deny",
	} {
		barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t, audited+denial))
		args := []string{"apply", "--execute", "--prune", "--prefix", "shop.", "-f", writeFile(t, text), "--confirm", "shop.cards"}
		wantText(t, barnabas(t, b, 1, args...), "add --confirm "+want+"\n")
		barnabas(t, b, 0, "apply", "--check", "-f", writeFile(t, audited+denial))
		barnabas(t, b, 0, append(args, "--confirm", want)...)
	}
}

func TestSettingThatEndsAProtectionNeedsAConfirmation(t *testing.T) {
	b := brokertest.Start(t, append([]string{"barnabas.acl.principal.groups=guests=User:a|User:b;dev=User:a"}, secured...)...)
	const rules, groups, length = "barnabas.tenant.rules", "barnabas.acl.principal.groups", "barnabas.password.min.length"
	const kept = "shop. max.topics=5 locked=segment.ms"
	barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t, "cluster: {"+length+": 12, "+rules+": "+kept+" required=barnabas.audit.access=true}\n"+
		"acls: [{principal: 'Group:guests', operations: [Read], deny: true, topics: [cards]}]"))
	for _, tt := range []struct{ key, value, confirmation string }{
		{rules, ",", rules + ":end"},
		{rules, kept, rules + ":end"},
		{rules, kept + " required=barnabas.audit.access=false", rules + ":end"},
		{rules, "shop. max.topics=5 required=barnabas.audit.access=true", rules + ":end"},
		{rules, "shop. required=barnabas.audit.access=true max.topics=9, shop. locked=segment.ms", ""},
		{length, "0", length + ":end"},
		{length, "13", ""},
		{groups, "guests=User:b;dev=User:a", "cards:deny"},
		{groups, ";", "cards:deny"},
		{groups, "guests=User:a|User:b", ""},
	} {
		out := barnabas(t, b, 0, "apply", "-f", writeFile(t, "cluster: {"+tt.key+": '"+tt.value+"'}"))
		if _, got, _ := strings.Cut(strings.TrimSpace(out), " --confirm "); got != tt.confirmation {
			t.Errorf("%s=%s needs the confirmation %q, want %q", tt.key, tt.value, got, tt.confirmation)
		}
	}
}

// A prune deletes a topic by its id, which nothing resolves afterwards.
func TestAuditLogNamesAPrunedTopic(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	b := brokertest.Start(t, append([]string{"barnabas.audit.log.file=" + path, "barnabas.audit.fail.closed=true"}, secured...)...)
	barnabas(t, b, 0, "topic", "create", "shop.old")
	barnabas(t, b, 0, "apply", "--execute", "--prune", "--prefix", "shop.", "-f", writeFile(t, "{}"))
	barnabas(t, b, 0, "topic", "create", "later") // its intention is written after all earlier entries
	for _, outcome := range []string{"begun", "succeeded"} {
		wantText(t, barnabas(t, b, 0, "audit", "search", path, "--topic", "shop.old", "--outcome", outcome), "DeleteTopics")
	}
}
