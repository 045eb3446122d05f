package request

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/barnabas-broker/barnabas/acl"
)

// separators are the characters that separate the words of a transactional id.
const separators = "-_.:/"

var (
	// generatedEnd matches the counters and UUIDs that a library appends to the configured part of a transactional id.
	generatedEnd = regexp.MustCompile(`([-_.:/]([0-9]+|(?i:[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12})))+$`)
	// joinTopic matches the names of the topics that Kafka Streams creates for a join on a foreign key.
	joinTopic = regexp.MustCompile(`-(?i:subscription-(registration|response))(-[0-9]+)?-topic$`)
	// streamsClient matches the default client ids of Kafka Streams. The first submatch is the application.id, which is also the id of
	// the application's consumer group.
	streamsClient = regexp.MustCompile(`^(.+)-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}-(StreamThread-|admin$)`)
)

// streamsOperations are the operations that Kafka Streams needs on its internal topics. Delete is among them because Kafka Streams
// deletes the records of a repartition topic once it has processed them.
var streamsOperations = []acl.Operation{acl.Read, acl.Write, acl.Create, acl.Delete, acl.DescribeConfigs}

// isStreamsTopic reports whether a name is that of an internal topic of Kafka Streams.
func isStreamsTopic(name string) bool {
	if strings.HasSuffix(name, "-topic") {
		return joinTopic.MatchString(name)
	}
	return strings.HasSuffix(name, "-changelog") || strings.HasSuffix(name, "-repartition")
}

// mayNeedPrefix reports whether the denial is of a kind for which a prefix can be suggested.
func (d *Denial) mayNeedPrefix() bool {
	switch {
	case d.Decision.Reason == acl.MatchingACL:
		return false
	case d.Resource.Type == acl.TransactionalIDResource:
		return d.Operation == acl.Write || d.API == "FindCoordinator"
	}
	isOfStreams := d.Operation == acl.Describe || slices.Contains(streamsOperations, d.Operation)
	return d.Resource.Type == acl.TopicResource && isOfStreams && isStreamsTopic(d.Resource.Name)
}

// PrefixHint returns a sentence that tells the operator where to get the result of [Denial.PrefixAdvice]. It returns "" if g has no
// command, or if no prefix can be suggested for this denial. Log lines carry only this hint, because PrefixAdvice reads all ACLs and asks
// other brokers, which is too costly for each denial.
func (d *Denial) PrefixHint(g Grant) string {
	if g.Command == "" || !d.mayNeedPrefix() {
		return ""
	}
	return "if the application generates such names, as Spring and Kafka Streams do, it needs a prefixed ACL instead; " +
		"`barnabas cluster status` suggests a safe one while it fails"
}

// Existing lists the topics or transactional ids in the cluster whose names begin with a prefix.
type Existing struct {
	Names     []string
	IsPartial bool // Names may be incomplete
	IsPending bool // the brokers have not been asked yet
}

// PrefixAdvice returns advice for an application that generates the names of its resources, and so needs a prefixed ACL. It returns "" if
// the denied name does not look generated. The argument earlier is another name that was denied to the same principal, or "". The callback,
// existing, looks up the resources in the cluster whose names begin with a given prefix.
//
// A client could choose a name so that the suggested prefix covers the resources of other applications. So only two kinds of prefix are
// suggested:
//
//   - For a transactional id, the part before its generated ending.
//   - For an internal topic of Kafka Streams, a prefix that begins with a consumer group that the principal may already read.
//
// The prefix ends with a separator. It must not overlap an ACL of another principal, and must not cover an existing resource that the
// principal may not write yet.
//
// No prefix is suggested if a broker does not report its transactional ids, as those of Apache Kafka never do. Nor is one with
// allow.everyone.if.no.acl.found, because the new ACL would take the names away from all other principals.
func (d *Denial) PrefixAdvice(clientID, earlier string, acls *acl.StandardAuthorizer, existing func(acl.Resource) Existing) string {
	// With allow.everyone.if.no.acl.found, a resource is open to all principals until it has an ACL. A new prefixed ACL would lock the
	// other principals out of every name with that prefix.
	if d.whyNoCommand() != "" || !d.mayNeedPrefix() || acls.Options().AllowEveryoneIfNoACLFound {
		return ""
	}
	if d.Resource.Type == acl.TransactionalIDResource {
		return d.adviseOnTransactionalIDs(earlier, acls, existing)
	}
	return cmp.Or(d.adviseOnStreamsTopics(acls, existing), d.adviseOnSingleStreamsTopic(clientID, acls, existing))
}

func (d *Denial) adviseOnTransactionalIDs(earlier string, acls *acl.StandardAuthorizer, existing func(acl.Resource) Existing) string {
	prefix := transactionalPrefix(d.Resource.Name, earlier)
	if prefix == "" {
		return ""
	}
	rejected := fmt.Sprintf("no prefixed ACL is suggested, because the prefix %q may overlap the ACLs or ids of another principal", prefix)
	if earlier == "" {
		rejected = d.Advice() + "; " + rejected
	} else {
		rejected = "give the transactional ids a prefix of their own; " + rejected
	}
	if anyClaims(d.foreignACLs(acls, prefix), prefix) {
		return rejected
	}
	found := existing(acl.TransactionalID(prefix))
	if found.IsPending {
		return "look again in 15 seconds: the brokers check whether a prefix for these transactional ids is safe"
	}
	count, areOwn := d.countOwn(acls, found, prefix)
	if !areOwn {
		return rejected
	}
	return d.describePrefix("allow a producer to Write and Describe", "transactional id", prefix, count, acl.Write)
}

// transactionalPrefix returns the prefix that id probably shares with the application's other transactional ids, or "". For example, it
// returns "orders-" for "orders-17".
//
// The argument earlier is another denied id, or "". If that id does not share the prefix, the result is the common beginning of both ids,
// cut after a separator. For example, "app-a-1" and "app-b-2" give "app-".
func transactionalPrefix(id, earlier string) (prefix string) {
	if at := generatedEnd.FindStringIndex(id); at != nil {
		prefix = id[:at[0]+1]
	}
	if earlier != "" && (prefix == "" || !strings.HasPrefix(earlier, prefix)) {
		shared := 0
		for shared < min(len(id), len(earlier)) && id[shared] == earlier[shared] {
			shared++
		}
		if end := strings.LastIndexAny(id[:shared], separators); end >= 0 {
			prefix = id[:end+1]
		}
	}
	if !strings.ContainsFunc(prefix, unicode.IsLetter) {
		return ""
	}
	return prefix
}

// adviseOnStreamsTopics suggests the shortest safe prefix for the internal topics of a Kafka Streams application, or returns "".
func (d *Denial) adviseOnStreamsTopics(acls *acl.StandardAuthorizer, existing func(acl.Resource) Existing) string {
	name := d.Resource.Name
	start := len(d.grantedGroup(acls))
	if start == 0 {
		return ""
	}
	foreign, found := d.foreignACLs(acls, name[:start+1]), existing(acl.Topic(name[:start+1]))
	// Internal topics begin with the application's group. But its input and output topics may begin in the same way, and the prefix must
	// not cover them. So try longer and longer prefixes. A longer prefix can still cover the topics of one state store.
	for end := start; end < len(name); end++ {
		prefix := name[:end+1]
		if name[end] != '-' || anyClaims(foreign, prefix) {
			continue
		}
		if count, areOwn := d.countOwn(acls, found, prefix); areOwn {
			return d.describePrefix("allow Kafka Streams to manage its internal topics", "topic", prefix, count, streamsOperations...)
		}
	}
	return ""
}

// adviseOnSingleStreamsTopic returns the advice for an internal topic of Kafka Streams for which no prefix is safe. It suggests all of
// streamsOperations on that one topic. Otherwise the operator would grant one operation, only to see the next one denied.
func (d *Denial) adviseOnSingleStreamsTopic(clientID string, acls *acl.StandardAuthorizer, existing func(acl.Resource) Existing) string {
	name, match := d.Resource.Name, streamsClient.FindStringSubmatch(clientID)
	if match == nil || !strings.HasPrefix(name, match[1]+"-") {
		return ""
	}
	if acls.Authorize(d.Principal, d.Host, acl.Read, acl.Group(match[1])).Denied() {
		return "first allow Read on the group of this application; this notice then suggests a grant for its internal topics"
	}
	isClaimed := slices.ContainsFunc(d.foreignACLs(acls, match[1]+"-"), func(b *acl.Binding) bool {
		return b.ResourceName != acl.Wildcard && claims(b, name)
	})
	if _, areOwn := d.countOwn(acls, existing(d.Resource), name); isClaimed || !areOwn {
		return ""
	}
	b := d.allow(acl.Literal, name, streamsOperations[0])
	return "allow Kafka Streams to manage this internal topic with " + b.CreateCommand(streamsOperations[1:]...).String()
}

// grantedGroup returns a consumer group that the principal may read, and with which the name of the denied topic begins. For example, it
// can return "app" for "app-store-changelog". It returns "" if there is no such group.
//
// The ACL that allows the read must name the principal, and must not be for the resource name *. If several groups qualify, the longest
// group name with a literal ACL wins. If all of them have only prefixed ACLs, the shortest name wins.
func (d *Denial) grantedGroup(acls *acl.StandardAuthorizer) (group string) {
	name := d.Resource.Name
	for end := 1; end < len(name); end++ {
		if name[end] != '-' {
			continue
		}
		for _, b := range acls.Snapshot().Covering(acl.Group(name[:end])) {
			isGrant := b.Principal == d.Principal.String() && b.Permission == acl.Allow && (b.Operation == acl.Read || b.Operation == acl.All)
			isBetter := b.ResourceName != acl.Wildcard && (group == "" || b.PatternType == acl.Literal)
			if isGrant && isBetter && !acls.Authorize(d.Principal, d.Host, acl.Read, acl.Group(name[:end])).Denied() {
				group = name[:end]
			}
		}
	}
	return group
}

// foreignACLs returns the ACLs of other principals that overlap a prefix of the denied name. If the denied resource is a topic, the
// result also includes ACLs on groups. Such a group may belong to another Kafka Streams application, which has not created its topics
// yet.
func (d *Denial) foreignACLs(acls *acl.StandardAuthorizer, prefix string) (foreign []*acl.Binding) {
	own := d.Principal.String()
	for b := range acls.Snapshot().Bindings() {
		isForAll := b.PatternType == acl.Literal && b.ResourceName == acl.Wildcard
		// A monitoring tool typically has Describe or DescribeConfigs on all resources. Such an ACL does not show that its principal owns
		// any name.
		isOfMonitor := isForAll && (b.Operation == acl.Describe || b.Operation == acl.DescribeConfigs)
		isOfGroup := d.Resource.Type == acl.TopicResource && b.ResourceType == acl.GroupResource && !isForAll
		counts := isOfGroup || (b.ResourceType == d.Resource.Type && !isOfMonitor)
		isOfSameGroup := isOfGroup && b.ResourceName+"-" == prefix
		if counts && b.Principal != own && (overlaps(b, prefix) || isOfSameGroup) {
			foreign = append(foreign, b)
		}
	}
	return foreign
}

func anyClaims(all []*acl.Binding, prefix string) bool {
	return slices.ContainsFunc(all, func(b *acl.Binding) bool { return claims(b, prefix) })
}

// claims reports whether an ACL suggests that names with the prefix belong to the ACL's principal. That is so if the ACL overlaps the
// prefix. It is also so if the ACL is for reading a group "app" and the prefix begins with "app-", because Kafka Streams names its topics
// in that way.
func claims(b *acl.Binding, prefix string) bool {
	isOfMember := b.ResourceType == acl.GroupResource && (b.Operation == acl.Read || b.Operation == acl.All)
	return overlaps(b, prefix) || (isOfMember && strings.HasPrefix(prefix, b.ResourceName+"-"))
}

// overlaps reports whether an ACL covers at least one name that begins with the prefix.
func overlaps(b *acl.Binding, prefix string) bool {
	if b.PatternType == acl.Prefixed {
		return strings.HasPrefix(b.ResourceName, prefix) || strings.HasPrefix(prefix, b.ResourceName)
	}
	return strings.HasPrefix(b.ResourceName, prefix) || b.ResourceName == acl.Wildcard
}

// countOwn returns how many of the found resources begin with the prefix, and whether all of them belong to the application. Kafka records
// no owner for a resource. So a resource counts as the application's if the principal may write to it. A topic must also be an internal
// topic of Kafka Streams. areOwn is false if found is incomplete.
func (d *Denial) countOwn(acls *acl.StandardAuthorizer, found Existing, prefix string) (count int, areOwn bool) {
	for _, name := range found.Names {
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		isOrdinaryTopic := d.Resource.Type == acl.TopicResource && !isStreamsTopic(name)
		if isOrdinaryTopic || acls.Authorize(d.Principal, d.Host, acl.Write, acl.Resource{Type: d.Resource.Type, Name: name}).Denied() {
			return 0, false
		}
		count++
	}
	return count, !found.IsPartial
}

// describePrefix returns the text that suggests a prefixed ACL. The text gives only the number of existing resources, because its reader
// may lack the permission to see their names.
func (d *Denial) describePrefix(action, noun, prefix string, count int, operations ...acl.Operation) string {
	b := d.allow(acl.Prefixed, prefix, operations[0])
	today := "no existing " + noun
	if count > 0 {
		today = fmt.Sprintf("only %ss that this principal writes already (%d)", noun, count)
	}
	return fmt.Sprintf("%s with %s; today this prefix covers %s, and it will cover all future names that begin with %q",
		action, b.CreateCommand(operations[1:]...), today, prefix)
}

func (d *Denial) allow(pattern acl.PatternType, name string, op acl.Operation) *acl.Binding {
	return &acl.Binding{ResourceType: d.Resource.Type, ResourceName: name, PatternType: pattern, Principal: d.Principal.String(),
		Host: acl.Wildcard, Operation: op, Permission: acl.Allow}
}
