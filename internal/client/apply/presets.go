package apply

import (
	"cmp"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
)

// grant is some operations on some resources of one type.
type grant struct {
	kind       acl.ResourceType
	names      []string
	operations []acl.Operation
}

// resourceList points to the field of an entry that has the names of one type of resource.
type resourceList struct {
	kind  acl.ResourceType
	names *[]string
}

func (e *aclEntry) resourceLists() []resourceList {
	return []resourceList{{acl.TopicResource, &e.Topics}, {acl.GroupResource, &e.Groups}, {acl.TransactionalIDResource, &e.TransactionalIDs},
		{acl.DelegationTokenResource, &e.DelegationTokens}, {acl.UserResource, &e.Users}}
}

// grants returns what an entry stands for, or why it is wrong. A preset allows the creation only of an application's internal topics.
func (e *aclEntry) grants() (all []grant, problem string) {
	read, write := []acl.Operation{acl.Read, acl.Describe}, []acl.Operation{acl.Write, acl.Describe}
	hasOthers := e.Cluster || len(e.DelegationTokens)+len(e.Users) > 0
	switch {
	case (e.Preset == "") == (len(e.Operations) == 0):
		return nil, "an ACL needs either preset or operations"
	case e.Preset != "" && (e.Deny || e.Literal):
		return nil, "deny and literal need operations, not a preset"
	case e.Preset != "streams" && e.Preset != "connect" && (e.ApplicationID != "" || len(e.OutputTopics) > 0):
		return nil, "applicationId and outputTopics belong to the presets streams and connect"
	case e.Preset != "connect" && len(e.StorageTopics) > 0:
		return nil, "storageTopics belongs to the preset connect"
	}
	switch e.Preset {
	case "producer":
		if len(e.Topics) == 0 || len(e.Groups) > 0 || hasOthers {
			return nil, "the preset producer needs topics, and may have transactionalIds"
		}
		return []grant{{acl.TopicResource, e.Topics, write}, {acl.TransactionalIDResource, e.TransactionalIDs, write}}, ""
	case "consumer":
		if len(e.Topics) == 0 || len(e.Groups) == 0 || len(e.TransactionalIDs) > 0 || hasOthers {
			return nil, "the preset consumer needs topics and groups, and no other resources"
		}
		return []grant{{acl.TopicResource, e.Topics, read}, {acl.GroupResource, e.Groups, read}}, ""
	case "streams":
		if e.ApplicationID == "" || strings.Contains(e.ApplicationID, "*") || len(e.Topics) == 0 || len(e.Groups)+len(e.TransactionalIDs) > 0 || hasOthers {
			return nil, "the preset streams needs an applicationId without * and topics, and may have outputTopics"
		}
		// The names of its internal topics and transactional ids begin with the id and a dash. Delete lets it purge its
		// repartition topics.
		own := []string{e.ApplicationID + "-*"}
		return []grant{
			{acl.TopicResource, e.Topics, read}, {acl.TopicResource, e.OutputTopics, write},
			{acl.TopicResource, own, []acl.Operation{acl.Read, acl.Write, acl.Create, acl.Delete, acl.Describe, acl.DescribeConfigs}},
			{acl.GroupResource, []string{e.ApplicationID}, read}, {acl.TransactionalIDResource, own, write},
		}, ""
	case "connect":
		hasStar := func(name string) bool { return strings.Contains(name, "*") }
		if e.ApplicationID == "" || hasStar(e.ApplicationID) || len(e.StorageTopics) < 3 || slices.ContainsFunc(e.StorageTopics, hasStar) {
			return nil, "the preset connect needs the workers' group.id as applicationId, and their three storageTopics, all without *"
		}
		if (len(e.Topics) == 0) != (len(e.Groups) == 0) || len(e.TransactionalIDs) > 0 || hasOthers {
			return nil, "the preset connect may have outputTopics for sources, and both topics and groups for sinks"
		}
		// A worker creates its storage topics, and checks that they are compacted. With exactly-once sources, the leader of the workers
		// has the first of these transactional ids, and the id of each task begins with the group and a dash.
		return []grant{
			{acl.TopicResource, e.StorageTopics, []acl.Operation{acl.Read, acl.Write, acl.Create, acl.Describe, acl.DescribeConfigs}},
			{acl.TopicResource, e.Topics, read}, {acl.TopicResource, e.OutputTopics, write},
			{acl.GroupResource, append([]string{e.ApplicationID}, e.Groups...), read},
			{acl.TransactionalIDResource, []string{"connect-cluster-" + e.ApplicationID, e.ApplicationID + "-*"}, write},
		}, ""
	}
	var operations []acl.Operation
	for _, name := range e.Operations {
		operations = append(operations, acl.ParseOperation(name))
	}
	if e.Cluster {
		all = append(all, grant{kind: acl.ClusterResource, names: []string{acl.ClusterName}, operations: operations})
	}
	for _, list := range e.resourceLists() {
		if len(*list.names) > 0 {
			all = append(all, grant{kind: list.kind, names: *list.names, operations: operations})
		}
	}
	if len(all) == 0 {
		return nil, "an ACL needs a resource, such as topics, groups or cluster"
	}
	return all, ""
}

// addACLEntry adds an ACL for each combination of an entry's resources, operations and hosts.
func (r *reader) addACLEntry(e *aclEntry) {
	grants, problem := e.grants()
	if problem != "" {
		r.problems.Add(e.At, "%s", problem)
	}
	if e.Preset == "streams" {
		r.ApplicationIDs = append(r.ApplicationIDs, e.ApplicationID)
	}
	r.StorageTopics = append(r.StorageTopics, e.StorageTopics...)
	b := acl.Binding{Principal: e.Principal, Permission: acl.Allow}
	if e.Deny {
		b.Permission = acl.Deny
	}
	if e.Hosts == nil {
		e.Hosts = []string{acl.Wildcard}
	}
	entryMistake := e.neverMatches()
	for _, g := range grants {
		mistake := entryMistake
		if e.Deny {
			mistake = cmp.Or(mistake, deniesNoOperation(g.kind, g.operations))
		}
		for _, name := range g.names {
			b.ResourceType, b.ResourceName, b.PatternType = g.kind, name, acl.Literal
			if prefix, ok := strings.CutSuffix(name, "*"); ok && prefix != "" && !e.Literal {
				b.ResourceName, b.PatternType = prefix, acl.Prefixed
			}
			for _, b.Operation = range g.operations {
				for _, b.Host = range e.Hosts {
					if !r.addACL(e.At, b, mistake) {
						return
					}
				}
			}
		}
	}
}
