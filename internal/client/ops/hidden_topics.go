package ops

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A broker leaves the topics that a user may not describe out of its list, without an error. It does report the denial if it is asked
// for a name, whether or not that topic exists. ACLs can treat two names differently only if one ACL covers just one of them. So
// it is enough to ask for one name for each ACL, and for one that no ACL names.

// probeSuffix completes a prefix to a name that no literal ACL is likely to have.
const probeSuffix = "barnabas-probe"

// topicProbe is a name that stands for some of the topics that a pattern matches.
type topicProbe struct {
	name   string
	covers string // those topics, in words
}

// HiddenTopics says which topics that match the patterns would be missing from this user's list, each part in words such as "any topics
// that begin with pay.". The patterns are those of [path.Match], and plain names among them are ignored. If the user may not list the
// ACLs, the function misses the topics that only a Deny hides.
func (a *Admin) HiddenTopics(ctx context.Context, patterns ...string) (hidden []string, _ error) {
	patterns = slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool { return fixedPrefix(pattern) == pattern })
	if len(patterns) == 0 {
		return nil, nil
	}
	filter := acl.Everything
	filter.ResourceType = acl.TopicResource
	bindings, err := a.DescribeACLs(ctx, &filter)
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil, nil
	}
	if err != nil && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		if m, _ := a.BrokerMetadata(ctx); len(m.Brokers) > 0 && lacksAPI(ctx, a.AsClient(), m.Brokers[0].NodeID, protocol.KeyDescribeACLs) {
			return nil, nil // a broker that old would also create the topics that are asked for
		}
		return nil, err
	}
	for _, pattern := range patterns {
		probes := topicProbesFor(pattern, bindings)
		denied, err := deniedProbes(ctx, a.AsClient(), probes[:1])
		if err == nil && len(denied) == 0 { // otherwise the first probe says all that the others could
			denied, err = deniedProbes(ctx, a.AsClient(), probes[1:])
		}
		if err != nil {
			return nil, wrapError(err, "cannot check that the user sees all topics")
		}
		hidden = append(hidden, denied...)
	}
	slices.Sort(hidden)
	return slices.Compact(hidden), nil
}

// fixedPrefix returns the part of a pattern before its first special character.
func fixedPrefix(pattern string) string {
	if end := strings.IndexAny(pattern, `*?[\`); end >= 0 {
		return pattern[:end]
	}
	return pattern
}

// topicProbesFor returns the probes for a pattern. The first one stands for the names that none of the sorted ACLs singles out.
func topicProbesFor(pattern string, bindings []acl.Binding) []topicProbe {
	prefix := fixedPrefix(pattern)
	probes := []topicProbe{{prefix + probeSuffix, "any topics that match " + pattern + " and are hidden from this user"}}
	for _, b := range bindings {
		matches, _ := path.Match(pattern, b.ResourceName)
		switch {
		case b.PatternType == acl.Prefixed && strings.HasPrefix(b.ResourceName, prefix):
			probes = append(probes, topicProbe{b.ResourceName + probeSuffix, "any topics that begin with " + b.ResourceName})
		case b.PatternType == acl.Literal && matches && b.ResourceName != acl.Wildcard && !metadata.IsInternal(b.ResourceName):
			probes = append(probes, topicProbe{b.ResourceName, "the topic " + b.ResourceName + ", if it exists"})
		}
	}
	return slices.Compact(probes)
}

// deniedProbes returns what the probes cover whose names the user may not describe.
func deniedProbes(ctx context.Context, client Client, probes []topicProbe) (denied []string, _ error) {
	for some := range slices.Chunk(probes, 1000) {
		covers := map[string]string{}
		for _, p := range some {
			covers[p.name] = p.covers
		}
		topics, err := LookUpTopics(ctx, client, slices.Collect(maps.Keys(covers)))
		if err != nil {
			return nil, err
		}
		for _, t := range topics {
			if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				denied = append(denied, covers[orEmpty(t.Topic)])
			}
		}
	}
	return denied, nil
}
