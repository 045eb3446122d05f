package integration

import (
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
)

func TestCheckFindsEveryPermissionOfADeclaredUser(t *testing.T) {
	b := brokertest.Start(t, secured...)
	run := func(code int, resource string, flags ...string) string {
		file := writeFile(t, `{apiVersion: kafka.strimzi.io/v1, kind: KafkaUser, metadata: {name: shop.reports}, spec: {authentication: {type: tls-external},
			authorization: {type: simple, acls: [{resource: `+resource+`, operations: [Describe]}]}}}`)
		return barnabas(t, b, code, append([]string{"apply", "-f", file}, flags...)...)
	}
	const narrow, prune, prefix = "{type: topic, name: shop.orders}", "--prune", "--prefix=shop."
	for wide, confirmation := range map[string]string{"{type: topic, name: '*'}": "", "{type: cluster}": "", "{type: group, name: bank}": "bank:allow"} {
		run(0, wide, "--execute")
		run(0, narrow, "--execute")
		wantText(t, run(4, narrow, "--check"), "the cluster differs from the files")

		// A confined run deletes nothing outside its prefixes.
		run(0, narrow, "--execute", "--confine", prune, prefix)
		wantText(t, run(4, narrow, "--check", "--confine", prune, prefix), "! acl Allow User:CN=shop.reports Describe")

		if confirmation != "" {
			wantText(t, run(1, narrow, "--execute", prune, prefix), "add --confirm "+confirmation)
		}
		run(0, narrow, "--execute", prune, prefix, "--confirm="+confirmation)
		run(0, narrow, "--check")
	}
}

func TestCheckFindsAnotherMechanismOfADeclaredUser(t *testing.T) {
	b := brokertest.Start(t, secured...)
	barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t, "users: [{name: a, password: {env: BILLING}}]"))
	file := writeFile(t, "users: [{name: a, password: {env: BILLING}, mechanisms: [SCRAM-SHA-512]}]")
	wantText(t, barnabas(t, b, 4, "apply", "--check", "-f", file), "! user a (SCRAM-SHA-256)")
}

// Other tools create ACLs that can match nothing. Files may have these, or no export of such a cluster could be applied.
func TestApplyRejectsOnlyNewACLsWithoutEffect(t *testing.T) {
	b := brokertest.Start(t, secured...)
	for _, flags := range [][]string{
		{"--allow-principal", "user:a", "--topic", "t", "--operation", "Read"},
		{"--allow-principal", "User:b", "--topic", "pay.*", "--operation", "Read"},
		{"--deny-principal", "User:c", "--deny-host", "localhost", "--topic", "t", "--operation", "Read"},
		{"--deny-principal", "User:d*", "--group", "g", "--operation", "Read"},
	} {
		var out strings.Builder
		args := append([]string{"kafka-acls.sh", "--bootstrap-server", b.Address(), "--add"}, flags...)
		if cli.Run(args, cli.Streams{Stdout: &out, Stderr: &out, Getenv: variables}) != 0 {
			t.Fatalf("%v: %s", args, &out)
		}
	}
	export := barnabas(t, b, 0, "export")
	barnabas(t, b, 0, "apply", "--check", "-f", writeFile(t, export))
	wantText(t, barnabas(t, b, 1, "apply", "-f", writeFile(t, `acls: [{principal: "user:a", operations: [Read], topics: [t, u]}]`)), "User:a")
}

func TestExportOfAPrefixHasAllACLsOfItsUsers(t *testing.T) {
	b := brokertest.Start(t, secured...)
	barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t, `{users: [{name: shop.a, password: {env: BILLING}}], acls: [
		{principal: "User:shop.a", operations: [Read], topics: ["*"]}, {principal: "User:shop.a", operations: [Read], topics: [pii], deny: true}]}`))
	export := barnabas(t, b, 0, "export", "--prefix", "shop.")
	wantText(t, export, "pii")
	barnabas(t, b, 0, "apply", "--check", "--prune", "--prefix", "shop.", "-f", writeFile(t, export))
}

func TestRevertedSchemaBecomesTheLatest(t *testing.T) {
	b := brokertest.Start(t, secured...)
	order := func(more string) string {
		return writeFile(t, `schemas: [{subject: s, versions: [{text: '{"type":"record","name":"O","fields":[{"name":"id","type":"long"}`+more+`]}'}]}]`)
	}
	first, second := order(""), order(`,{"name":"note","type":"string","default":""}`)
	for _, file := range []string{first, second, first, second, first} {
		barnabas(t, b, 4, "apply", "--check", "-f", file)
		barnabas(t, b, 0, "apply", "--execute", "-f", file)
		barnabas(t, b, 0, "apply", "--check", "-f", file)
		if latest := barnabas(t, b, 0, "schema", "show", "s"); strings.Contains(latest, "note") != (file == second) {
			t.Fatalf("the latest version is:\n%s", latest)
		}
	}
	export := barnabas(t, b, 0, "export")
	b.Reset()
	barnabas(t, b, 0, "apply", "--execute", "-f", first)
	barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t, export))
	if again := barnabas(t, b, 0, "export"); again != export {
		t.Errorf("first export:\n%s\nsecond:\n%s", export, again)
	}
}

func TestCheckFindsPermissionsThatADeclaredUserShares(t *testing.T) {
	b := brokertest.Start(t, append([]string{"barnabas.acl.principal.groups=ops=User:shop.a;dev=User:other"}, secured...)...)
	const user, agrees = "users: [{name: shop.a, password: {env: BILLING}}]\n", "the cluster agrees with the files"
	barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t, user))
	for principal, code := range map[string]int{"User:*": 4, "Group:ops": 4, "Group:dev": 0} {
		grant := "acls: [{principal: '" + principal + "', operations: [Read], topics: [bank]}]"
		barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t, grant))
		out := barnabas(t, b, code, "apply", "--check", "-f", writeFile(t, user))
		if code != 0 {
			wantText(t, out, "! acl Allow "+principal+" Read on literal topic bank")
		}
		wantText(t, barnabas(t, b, 0, "apply", "--check", "-f", writeFile(t, user+grant)), agrees)
		barnabas(t, b, 0, "apply", "--check", "-f", writeFile(t, barnabas(t, b, 0, "export", "--prefix", "shop.")))
		barnabas(t, b, 0, "acl", "delete", "--principal", principal, "--execute")
	}
}

func TestCheckFindsADeclaredSuperUser(t *testing.T) {
	b := brokertest.Start(t, append(slices.Clone(secured), "super.users=User:ANONYMOUS;User:a;User:CN=b")...)
	own := func(more string) string { return writeFile(t, "users: [{name: a, password: {env: BILLING}"+more+"}]") }
	strimzi := func(more string) string {
		return writeFile(t, "{apiVersion: kafka.strimzi.io/v1, kind: KafkaUser, metadata: {name: b"+more+"}, spec: {authentication: {type: tls-external}}}")
	}
	barnabas(t, b, 0, "apply", "--execute", "-f", own(""))
	wantText(t, barnabas(t, b, 4, "apply", "--check", "-f", own("")), "! super user a")
	wantText(t, barnabas(t, b, 4, "apply", "--check", "-f", strimzi("")), "! super user CN=b")
	barnabas(t, b, 0, "apply", "--check", "-f", own(", inSuperUsers: true"), "-f", strimzi(", annotations: {barnabas/in-super-users: 'true'}"))
	barnabas(t, b, 0, "apply", "--check", "-f", writeFile(t, barnabas(t, b, 0, "export")))
	wantText(t, barnabas(t, b, 0, "apply", "-f", writeFile(t, "users: [{name: c, password: {env: BILLING}, inSuperUsers: true}]")), "c is not in super.users")
}

func TestCheckDoesNotSayAgreesIfItCannotComparePermissions(t *testing.T) {
	file := writeFile(t, "users: [{name: a, password: {env: BILLING}}]\nacls: [{principal: 'User:a', operations: [Describe], cluster: true}]")
	b := brokertest.Start(t, append([]string{"allow.everyone.if.no.acl.found=true"}, secured...)...)
	barnabas(t, b, 0, "apply", "--execute", "-f", file)
	check := []string{"apply", "--check", "-f", file}
	for note, args := range map[string][]string{"allow.everyone.if.no.acl.found": check, "super users and groups are not compared": asUser(b, "a", check...)} {
		if out := barnabas(t, b, 4, args...); strings.Contains(out, "agrees") || !strings.Contains(out, note) {
			t.Errorf("want %q in:\n%s", note, out)
		}
	}
}
