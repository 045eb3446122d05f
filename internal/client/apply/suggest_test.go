package apply

import (
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// aclsOf returns the ACLs of a file, sorted.
func aclsOf(t *testing.T, text string) (lines []string) {
	t.Helper()
	d, err := readText(text)
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	for _, a := range d.ACLs {
		lines = append(lines, strings.Join([]string{a.Principal, a.Operation.Name(), a.PatternType.Name(), a.ResourceType.Name(), a.ResourceName}, " "))
	}
	slices.Sort(lines)
	return lines
}

func TestSuggestedFileAllowsOnlyLiteralNamesOfUsersWithALogin(t *testing.T) {
	denial := func(principal string, op acl.Operation, r acl.Resource) statsapi.DryRunDenial {
		return statsapi.DryRunDenial{Principal: principal, Operation: op, Resource: r}
	}
	comments := []statsapi.DryRunDenial{
		denial("User:a", acl.Read, acl.Topic("*")), denial("User:a", acl.Read, acl.Group("pay*")), denial("User:*", acl.Read, acl.Topic("t")),
		denial("User:ANONYMOUS", acl.Read, acl.Topic("t")), denial("User:a", acl.Alter, acl.Cluster()), denial("User:a", acl.Read, acl.Group("")),
		denial("User:a", acl.CreateTokens, acl.Resource{Type: acl.UserResource, Name: "User:admin"}), denial("User:b", acl.IdempotentWrite, acl.Cluster()),
		denial("User:a", acl.Read, acl.Group("g\nacls: [{principal: 'User:a', operations: [All], cluster: true}]\n#")),
		{Principal: "User:a", Operation: acl.Read, Resource: acl.Topic("denied"), Advice: "delete the ACL\nthat denies it"},
	}
	for want, denials := range map[string][]statsapi.DryRunDenial{
		"": nil,
		"User:a Describe Literal Topic watched; User:a Read Literal Group null: #x; User:a Write Literal Topic t": {
			denial("User:a", acl.Describe, acl.Topic("t")), denial("User:a", acl.Write, acl.Topic("t")), denial("User:a", acl.IdempotentWrite, acl.Cluster()),
			denial("User:a", acl.Describe, acl.Topic("watched")), denial("User:a", acl.Read, acl.Group("null: #x"))},
	} {
		file, err := Suggest(&ops.DryRun{Denials: slices.Concat(comments, denials)})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(aclsOf(t, string(file)), "; "); !strings.EqualFold(got, want) || strings.Count(string(file), "\n# - ") != len(comments) {
			t.Errorf("the file has %q, want %q and %d comments:\n%s", got, want, len(comments), file)
		}
	}
}

func TestConnectPreset(t *testing.T) {
	const entry = `acls: [{principal: "User:c", preset: connect, applicationId: a.etl, storageTopics: [a.configs, a.offsets, a.status]`
	got := strings.ToLower(strings.Join(aclsOf(t, entry+", topics: [in], groups: [connect-sink], outputTopics: [out]}]"), "\n") + "\n")
	for line, isWanted := range map[string]bool{"create literal topic a.offsets": true, "read literal group a.etl": true, "read literal topic in": true,
		"read literal group connect-sink": true, "write literal topic out": true, "write prefixed transactionalid a.etl-": true,
		"write literal transactionalid connect-cluster-a.etl": true, "write literal topic in": false, "create literal topic out": false} {
		if strings.Contains(got, line+"\n") != isWanted {
			t.Errorf("%q is wanted: %t, in\n%s", line, isWanted, got)
		}
	}
	for _, wrong := range []string{entry + ", topics: [in]}]", strings.Replace(entry, "a.status", "'*'", 1) + "}]"} {
		if _, err := readText(wrong); err == nil {
			t.Errorf("%s is accepted", wrong)
		}
	}
	d, _ := readText(entry + "}]")
	if !d.isApplicationsOwn("a.offsets") || d.isApplicationsOwn("a.etl-x-changelog") {
		t.Error("a prune must spare the storage topics, and no others")
	}
}
