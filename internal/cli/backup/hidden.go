package backup

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A broker leaves the topics that a user may not describe out of its list, without an error. It does report the denial if it is asked
// for a name, whether or not that topic exists. ACLs can treat two names differently only if one ACL covers just one of them. So
// it is enough to ask for one name for each ACL, and for one that no ACL names.

// probeSuffix completes a prefix to a name that no literal ACL is likely to have.
const probeSuffix = "barnabas-probe"

// probe is a name that stands for some of the topics that a pattern matches.
type probe struct {
	name string
	what string // those topics, as a Lack names them
}

// probesFor returns the probes for a pattern. The first one stands for the names that no ACL singles out. A pattern that is only a name
// needs none, because it has matched a topic.
func probesFor(pattern string, acls []ACL) []probe {
	end := strings.IndexAny(pattern, `*?[\`)
	if end < 0 {
		return nil
	}
	probes := []probe{{pattern[:end] + probeSuffix, "any topics that match " + pattern + " and are hidden from this user"}}
	for _, a := range acls {
		b := a.Binding()
		matches, _ := path.Match(pattern, b.ResourceName)
		switch {
		case b.ResourceType != acl.TopicResource:
		case b.PatternType == acl.Prefixed && strings.HasPrefix(b.ResourceName, pattern[:end]):
			probes = append(probes, probe{b.ResourceName + probeSuffix, "any topics that begin with " + b.ResourceName})
		case b.PatternType == acl.Literal && matches && b.ResourceName != acl.Wildcard && !metadata.IsInternal(b.ResourceName):
			probes = append(probes, probe{b.ResourceName, "the topic " + b.ResourceName + ", if it exists"})
		}
	}
	return slices.Compact(probes) // the ACLs of one resource are neighbours
}

// hiddenTopics returns a lack for each part of a pattern in which the user may not describe topics.
func (c *Cluster) hiddenTopics(ctx context.Context, pattern string, acls []ACL) (lacks []Lack, _ error) {
	probes := probesFor(pattern, acls)
	denied := map[string]bool{}
	for some := range slices.Chunk(probes, 1000) {
		if err := c.addDenied(ctx, some, denied); err != nil {
			return nil, err
		}
		if denied[probes[0].name] {
			probes = probes[:1] // it says all that the others could
			break
		}
	}
	for _, p := range probes {
		if denied[p.name] {
			delete(denied, p.name)
			lacks = append(lacks, Lack{What: p.what, Why: "the user may not describe such a topic",
				advice: "Allow Read and DescribeConfigs there, or name only the topics and prefixes that the user may read."})
		}
	}
	return lacks, nil
}

func (c *Cluster) addDenied(ctx context.Context, probes []probe, denied map[string]bool) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	for _, p := range probes {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &p.name})
	}
	resp, err := req.RequestWith(ctx, c.Client)
	if err != nil {
		return wrapError(err, "cannot check that the user sees all topics")
	}
	for _, t := range resp.Topics {
		if t.Topic != nil && t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			denied[*t.Topic] = true
		}
	}
	return nil
}
