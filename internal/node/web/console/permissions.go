package console

import (
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

// checkQuietly returns the error that a request which needs a permission would get, and records no denial. A page calls it
// before it asks for an optional part: the person has not tried to do anything forbidden by opening the page.
func (c *cluster) checkQuietly(op acl.Operation, resource acl.Resource) error {
	if c.who.MayQuietly(op, resource) {
		return nil
	}
	return &deniedError{op, resource}
}

// describeMissingPermission says which permission is missing, and how an administrator grants it. If an ACL denies the permission, it does
// not show that ACL, which the person may not be allowed to see.
func (v *pageRequest) describeMissingPermission(e *deniedError) displayedError {
	a := acl.Action{Principal: v.who.Principal, Host: v.who.Host, Operation: e.operation, Resource: e.resource}
	if d := v.who.Context.Access.Authorize(a.Principal, a.Host, a.Operation, a.Resource); d.Denied() && d.Reason == acl.MatchingACL {
		return displayedError{IsDenial: true, Command: explainCommand(a).OrComment(),
			Text: fmt.Sprintf("An ACL denies you %s on %s. No ACL that allows it can override that.", a.Operation.Name(), resourceText(a.Resource))}
	}
	r := remedyFor(a, nil)
	if r.Command == "" {
		return displayedError{Text: toSentence(e.Error()) + " " + r.Text}
	}
	return displayedError{Text: toSentence(e.Error()), Command: r.Command, Link: r.Link}
}

// explainCommand returns the command that says which ACL decides on an action.
func explainCommand(a acl.Action) suggest.Line {
	name := a.Resource.Name
	if strings.HasPrefix(strings.ToUpper(name), "LITERAL:") {
		name = "LITERAL:" + name // the command removes this word once, because the log has it before each name
	}
	resource := strings.ReplaceAll(resourceWord(a.Resource.Type), " ", "-") + ":" + name
	if a.Resource.Type == acl.ClusterResource {
		resource = "cluster"
	}
	var words suggest.Options
	if a.Host.IsValid() {
		words = append(words, "--host", a.Host.String())
	}
	for _, group := range a.Principal.GroupNames() {
		words = append(words, "--member-of", group)
	}
	return suggest.Command("barnabas acl explain %s %s %s %s", a.Principal, a.Operation.Name(), resource, words)
}

// permitted says which entries of the menu and which buttons a user can use. The brokers still check each request.
type permitted struct {
	Menu                                         []string
	SeeCluster, NewTopics, Administer, SetQuotas bool
}

func permittedTo(who *request.Caller) permitted {
	describe, describeConfigs := who.MayQuietly(acl.Describe, acl.Cluster()), who.MayQuietly(acl.DescribeConfigs, acl.Cluster())
	p := permitted{SeeCluster: describe, Administer: who.MayQuietly(acl.Alter, acl.Cluster()), SetQuotas: who.MayQuietly(acl.AlterConfigs, acl.Cluster())}
	p.NewTopics = who.MayQuietly(acl.Create, acl.Cluster()) || who.Context.Access.AuthorizeAny(who.Principal, who.Host, acl.Create, acl.TopicResource).Allowed
	for _, entry := range []struct {
		section  string
		isUsable bool
	}{{"overview", true}, {"topics", true}, {"groups", true}, {"clients", describe}, {"schemas", true}, {"brokers", true}, {"reassignments", describe},
		{"mirrors", describeConfigs}, {"security", describe}, {"quotas", describeConfigs}, {"tenants", describe && describeConfigs},
		{"keys", p.Administer && describeConfigs}} {
		if entry.isUsable {
			p.Menu = append(p.Menu, entry.section)
		}
	}
	return p
}
