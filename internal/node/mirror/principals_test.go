package mirror

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
)

// siteWithGroup has one listener, and the members of Group:g.
func siteWithGroup(l facts.Listener, members ...string) *facts.Summary {
	return &facts.Summary{Listeners: []facts.Listener{l}, Authorizer: &facts.Authorizer{Groups: map[string][]string{"Group:g": members}}}
}

func TestTranslatedPrincipalsGrantNoMore(t *testing.T) {
	const dn = "Group:cn=g,dc=x"
	site, none := siteWithGroup, facts.Listener{}
	tied := facts.Listener{GroupsFrom: []string{auth.FromLDAP}, IsTied: true}
	untied := facts.Listener{GroupsFrom: tied.GroupsFrom, WithoutDirectoryGroups: []string{auth.MechanismGSSAPI}}
	tokens := facts.Listener{Logins: []string{auth.MechanismOAuthBearer}}
	claims := facts.Listener{Logins: tokens.Logins, GroupsFrom: []string{auth.FromToken}}
	tiedTokens := facts.Listener{Logins: tokens.Logins, GroupsFrom: tied.GroupsFrom}
	tiedClaims := facts.Listener{Logins: tokens.Logins, GroupsFrom: []string{auth.FromLDAP, auth.FromToken}}
	twoListeners := site(tied, dn)
	twoListeners.Listeners = []facts.Listener{{Name: "BROKERS", WithoutDirectoryGroups: untied.WithoutDirectoryGroups}, tied}
	for name, tt := range map[string]struct {
		source, here  *facts.Summary
		permission    acl.Permission
		want, problem string
	}{
		"equal lists":               {site(none, "User:a"), site(none, "User:a"), acl.Allow, "Group:g", ""},
		"only the target's list":    {site(none), site(none, "User:a"), acl.Allow, "SourceGroup:g", ""},
		"only the target's tokens":  {site(none, "User:a"), site(claims), acl.Allow, "User:a", ""},
		"list and tokens":           {site(claims, "User:a"), site(claims), acl.Deny, "Group:g User:a", ""},
		"a taken name":              {site(claims), site(claims, "User:a"), acl.Allow, "SourceGroup:g", takenName},
		"tokens without claims":     {site(claims), site(tokens), acl.Deny, "Group:g", weakerLogins},
		"no effect at the source":   {site(none), site(none), acl.Deny, "Group:g", ""},
		"tickets without groups":    {site(tied, dn), site(untied), acl.Deny, dn, weakerLogins},
		"a gap at another listener": {twoListeners, site(untied), acl.Deny, dn, weakerLogins},
		"only the target is tied":   {site(untied, dn), site(tied), acl.Allow, "SourceGroup:g", widerGroups},
		"likewise, equal lists":     {site(untied, dn, "User:a"), site(tied, dn, "User:a"), acl.Allow, "User:a", widerGroups},
		"both are tied":             {site(tied, dn), site(tied), acl.Allow, dn, ""},
		"the same gap at both":      {site(untied, dn), site(untied), acl.Deny, dn, ""},
		"equal lists, no directory": {site(tied, dn), site(none, dn), acl.Deny, "Group:g", weakerLogins},
	} {
		m := principalMap{source: tt.source, here: tt.here}
		if got, problem := m.translate("Group:g", tt.permission); strings.Join(got, " ") != tt.want || problem != tt.problem {
			t.Errorf("%s: %v, %q", name, got, problem)
		}
	}
	m := principalMap{source: site(tiedClaims), here: site(tiedTokens)}
	for principal, want := range map[string]string{dn: weakerLogins, "Account:a@X": ""} {
		if _, problem := m.translate(principal, acl.Deny); problem != want {
			t.Errorf("%s, with a directory at both sites and claims only at the source: %q", principal, problem)
		}
	}
}

func TestOutageAfterRestartNeitherOpensNorCloses(t *testing.T) {
	const dn = "Group:cn=g,dc=x"
	site := siteWithGroup(facts.Listener{GroupsFrom: []string{auth.FromLDAP}})
	m := principalMap{source: site, here: site, unchecked: map[string]bool{dn: true}, closed: map[acl.Resource]bool{acl.Topic("closed"): true}}
	resources := []kmsg.DescribeACLsResponseResource{{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "*",
		ACLs: []kmsg.DescribeACLsResponseResourceACL{{Principal: dn, PermissionType: kmsg.ACLPermissionTypeDeny}}}}
	for topic, closings := range map[string]int{"closed": 1, "open": 0} {
		copied, problems, err := copiedACLs(resources, map[acl.ResourceType][]string{acl.TopicResource: {topic}}, m)
		if err != nil || len(copied) != 1+closings || len(problems) != closings {
			t.Errorf("%s: %v, %v, %v", topic, copied, problems, err)
		}
	}
}

func TestDeniedGroupThatIsTooLargeClosesItsTopics(t *testing.T) {
	var topics []string
	for i := range 20 {
		topics = append(topics, fmt.Sprint("t", i))
	}
	m := principalMap{source: siteWithGroup(facts.Listener{}, "User:"+strings.Repeat("a", maxACLBytes/16)), here: new(facts.Summary)}
	resources := []kmsg.DescribeACLsResponseResource{{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "*",
		ACLs: []kmsg.DescribeACLsResponseResourceACL{{Principal: "Group:g", PermissionType: kmsg.ACLPermissionTypeDeny}}}}
	copied, problems, err := copiedACLs(resources, map[acl.ResourceType][]string{acl.TopicResource: topics}, m)
	if err != nil || len(copied) != 2*len(topics) || len(problems) != 1 {
		t.Errorf("%d ACLs, %v, %v", len(copied), problems, err)
	}
}
