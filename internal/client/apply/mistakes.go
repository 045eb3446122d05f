package apply

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/metadata"
)

// noteLikelyMistakes notes entries that a cluster accepts, and that are often typing errors.
func (p *planner) noteLikelyMistakes() {
	var notes []string
	for _, t := range p.declared.Topics {
		replicas := t.Replicas
		if present := p.state.Topics[t.Name]; present != nil && replicas == 0 {
			replicas = present.replicationFactor()
		}
		if least, _ := strconv.Atoi(t.Config["min.insync.replicas"].Text); replicas > 0 && least > int(replicas) {
			notes = append(notes, fmt.Sprintf("%s: topic %s has min.insync.replicas %d, and its number of replicas is only %d", t.At, t.Name, least, replicas))
		}
	}
	topics, users := p.declared.topicNames(), map[string]bool{acl.Wildcard: true, "ANONYMOUS": true}
	for login := range p.state.Credentials {
		users[login.User] = true
	}
	for _, a := range p.declared.ACLs {
		if found, ok := p.state.DeniedNames[a.Principal]; ok && a.Permission == acl.Deny {
			notes = append(notes, fmt.Sprintf("%s: %s", a.At, found.Warning(a.Principal)))
		}
		if p.state.ACLs[a.Binding] {
			continue
		}
		isOfOneTopic := a.ResourceType == acl.TopicResource && a.PatternType == acl.Literal && a.ResourceName != acl.Wildcard
		if isOfOneTopic && !topics[a.ResourceName] && !p.state.TopicNames[a.ResourceName] {
			notes = append(notes, fmt.Sprintf("%s: an ACL is for topic %s, which is neither declared nor in the cluster", a.At, a.ResourceName))
		}
		// A user that is neither declared nor known to SCRAM may be a typing error. But other kinds of login have users too, so there is
		// no note in two cases. If the files declare no passwords, the cluster may not use SCRAM at all. And a name that contains = is the
		// subject of a certificate.
		name, isUser := strings.CutPrefix(a.Principal, "User:")
		isScramName := isUser && len(p.declared.Credentials) > 0 && !strings.Contains(name, "=")
		if _, isDeclared := p.declared.Users[name]; isScramName && !isDeclared && !users[name] {
			notes = append(notes, fmt.Sprintf("%s: an ACL is for user %s, which is not declared and has no SCRAM password", a.At, name))
		}
	}
	slices.Sort(notes)
	p.Notes = append(p.Notes, slices.Compact(notes)...)
}

// checkDeniedNames checks the principals of the declared denials, with the groups that the cluster has after the plan.
func (c *Cluster) checkDeniedNames(ctx context.Context, d *Declaration) map[string]facts.NameFinding {
	var q facts.NameQuestion
	for _, a := range d.ACLs {
		q.Add(&a.Binding)
	}
	if v, isDeclared := d.Settings[metadata.PrincipalGroupsKey]; isDeclared {
		q.Groups = parseMembers(v.Text)
	}
	return c.Admin.CheckDeniedNames(ctx, q)
}
