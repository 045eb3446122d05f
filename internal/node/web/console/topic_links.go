package console

import (
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/protocol"
)

// topicLinks are the groups, schemas and ACLs that belong to a topic, as far as the person may see them.
type topicLinks struct {
	Groups     []groupRow // with their lag in this topic
	MoreGroups bool
	SomeSilent bool // a broker has not named its groups
	Schemas    []subjectRow
	ACLs       []aclGroup
	MoreACLs   int

	LacksAuthorizer bool
}

// aclsOfTopic is the number of ACLs that the page of a topic lists.
const aclsOfTopic = 100

// addReaders adds the groups that the brokers have named as readers of the topic.
func (v *pageRequest) addReaders(info *clusterInfo, p *topicPage, responses brokerStats) {
	var ids []string
	for _, a := range responses {
		ids = append(ids, a.Readers...)
	}
	p.SomeSilent = len(responses) < len(info.liveIDs())
	if len(ids) == 0 {
		return
	}
	slices.Sort(ids)
	all, missing := v.listGroups(info)
	p.SomeSilent = p.SomeSilent || len(missing) > 0
	all = slices.DeleteFunc(all, func(g groupRow) bool {
		_, reads := slices.BinarySearch(ids, g.ID)
		return !reads
	})
	p.Groups, p.MoreGroups = all[:min(len(all), groupsOnPage)], len(all) > groupsOnPage
	v.fillLags(p.Groups, p.Name)
}

// addTopicSchemas adds the newest schemas of the topic's keys and values.
func (v *pageRequest) addTopicSchemas(p *topicPage) {
	var err error
	p.Schemas, err = v.newestSchemas(p.Name+"-key", p.Name+"-value")
	v.noteHidden(&p.Hidden, err)
}

// addTopicACLs adds the ACLs that cover the topic: by its name, by a prefix, or as one of all topics.
func (v *pageRequest) addTopicACLs(p *topicPage) {
	if err := v.checkQuietly(acl.Describe, acl.Cluster()); err != nil {
		v.noteHidden(&p.Hidden, err)
		return
	}
	f := acl.Everything
	f.ResourceType, f.ResourceName, f.PatternType = acl.TopicResource, &p.Name, acl.MatchPattern
	rows, err := v.acls(f)
	p.LacksAuthorizer = errors.Is(err, protocol.ErrSecurityDisabled)
	if !p.LacksAuthorizer {
		v.noteHidden(&p.Hidden, err)
	}
	rows, p.MoreACLs = firstOf(rows, aclsOfTopic)
	p.ACLs = groupACLs(rows)
}
