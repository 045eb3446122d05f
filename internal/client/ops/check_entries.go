package ops

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Brokers store many entries that can have no effect, as those of Apache Kafka do. The plans reject new ones by the rules of this
// file. A function named …Mistake returns the reason, or "".

// ACLMistake returns why an ACL can match no request. The name of a user may really end in a *, and the command that a broker
// suggests for it must work. A mistaken Deny would never show, so only an Allow may have such a name.
func ACLMistake(b *acl.Binding) string {
	principal := b.Principal
	if b.Permission == acl.Allow {
		principal = strings.ReplaceAll(principal, "*", "x")
	}
	if acl.PrincipalMistake(principal) != "" {
		return acl.PrincipalMistake(b.Principal)
	}
	return cmp.Or(ResourceMistake(b), HostMistake(b.Host))
}

// ResourceMistake returns why the pattern of an ACL can match no resource.
func ResourceMistake(b *acl.Binding) string {
	isNamedTopic := b.ResourceType == acl.TopicResource && (b.PatternType == acl.Prefixed || b.ResourceName != acl.Wildcard)
	switch prefix, hasStar := strings.CutSuffix(b.ResourceName, "*"); {
	case !isNamedTopic || canBeginTopic(b.ResourceName):
		return ""
	case hasStar && canBeginTopic(prefix):
		return "a * at the end of a name is no wildcard, so this ACL matches no topic; use the prefix " + prefix + " in a prefixed ACL"
	}
	return "the name of a topic has only ASCII letters, digits, '.', '_' and '-', so this ACL matches no topic; it is no regular expression"
}

// canBeginTopic reports whether the name of some topic begins with a text. The topics . and .. are not allowed.
func canBeginTopic(text string) bool {
	return metadata.InvalidTopicName(strings.ReplaceAll(text, ".", "_")) == ""
}

// HostMistake returns why no client can have the host of an ACL. It leaves the check of a network to [acl.Binding.Validate].
func HostMistake(host string) string {
	if _, err := netip.ParseAddr(host); err == nil || host == acl.Wildcard || strings.Contains(host, "/") {
		return ""
	}
	return "hosts are IP addresses or networks, such as 10.0.0.0/8; brokers do not look up names"
}

// reviewNewACLs rejects the first ACL that can have no effect. The name of a user, a group or a transactional id may really
// have a *, so that is only a warning.
func reviewNewACLs(bindings []acl.Binding) (warnings []Warning, _ error) {
	for i := range bindings {
		b := &bindings[i]
		mistake := ACLMistake(b)
		if invalid, isInvalid := errors.AsType[*protocol.Error](b.Validate()); isInvalid {
			mistake = invalid.Message
		} else if b.Operation != acl.All && !slices.Contains(b.ResourceType.Operations(), b.Operation) {
			mistake = "no request needs this operation on this type of resource"
		}
		if mistake != "" {
			return nil, reject("cannot create the ACL "+FormatACL(b), "%s", mistake)
		}
		if doubt := acl.PrincipalMistake(b.Principal); doubt != "" {
			warnings = append(warnings, notice(WarnLiteralStar, b.Principal, "%s", doubt))
		}
		if isWildcard := b.PatternType == acl.Literal && b.ResourceName == acl.Wildcard; !isWildcard && strings.HasSuffix(b.ResourceName, "*") {
			warnings = append(warnings, notice(WarnLiteralStar, b.ResourceName,
				"the * in %s is part of the name, and no wildcard; a prefixed ACL matches a prefix", FormatACLResource(b.ResourceType, b.ResourceName)))
		}
	}
	return slices.Compact(warnings), nil
}

// PrincipalAsName returns a reason if a principal stands in the place of a user's name, and otherwise "". Brokers would accept it as
// the name of another user.
func PrincipalAsName(name string) string {
	if who := auth.ParsePrincipal(name); who.IsUserOrAccount() && who.Type != name {
		return "only the principal of an ACL begins with " + who.Type + ":; write the name without it"
	}
	return ""
}

// UserNameMistake returns why a text is not meant as the name of a user.
func UserNameMistake(name string) string {
	if name == "" || name != strings.TrimSpace(name) {
		return "the name of a user is not empty, and has no space at its beginning or end"
	}
	return PrincipalAsName(name)
}

// Mistake returns why the quotas of an entity can apply to no client.
func (q QuotaEntity) Mistake() string {
	if _, hasAddress := q["ip"]; hasAddress && len(q) > 1 {
		return "an address cannot be combined with a user or a client id"
	}
	if user := q["user"]; user != nil {
		return UserNameMistake(*user)
	}
	return ""
}

// CheckSettingKeys rejects a key that a broker of Barnabas does not know, unless the resource has it already. Brokers store any
// key for themselves, because Apache Kafka's plug-ins have their own, and they ignore the deletion of any key. The check sends
// no request if this program knows all keys.
func CheckSettingKeys(ctx context.Context, client Client, e ConfigEdit) error {
	scope, hasTable := map[kmsg.ConfigResourceType]config.Scope{kmsg.ConfigResourceTypeBroker: config.ScopeBroker, kmsg.ConfigResourceTypeTopic: config.ScopeTopic,
		kmsg.ConfigResourceTypeGroupConfig: config.ScopeGroup, kmsg.ConfigResourceTypeClientMetrics: config.ScopeClientMetrics}[e.Kind]
	var unknown []string
	for _, c := range e.Changes {
		isKnown := config.Lookup(scope, c.Key) != nil || (scope == config.ScopeBroker && config.LookupBroker(c.Key) != nil)
		if isIgnored := scope == config.ScopeBroker || c.Op == kmsg.IncrementalAlterConfigOpDelete; hasTable && isIgnored && !isKnown {
			unknown = append(unknown, c.Key)
		}
	}
	if len(unknown) == 0 || !isAllBarnabas(ctx, client) {
		return nil
	}
	// A newer broker lists the keys that this program lacks, and any broker lists those that are set.
	resources, err := DescribeConfigs(ctx, client, ConfigsRequest(e.Kind, []string{e.Name}, unknown...))
	if err != nil {
		return err
	}
	for _, r := range resources {
		for _, c := range r.Configs {
			unknown = slices.DeleteFunc(unknown, func(key string) bool { return key == c.Name })
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	return reject("cannot change settings of "+e.resource(), "there is no setting %s", strings.Join(unknown, ", "))
}

// isAllBarnabas reports whether the nodes that respond are of Barnabas, and none is of Apache Kafka.
func isAllBarnabas(ctx context.Context, client Client) bool {
	brokers := []int32{-1} // the active controller
	if !usesControllers(client) {
		brokers, _ = BrokerIDs(ctx, client) // after an error no node responds
	}
	isOurs, _ := CollectReports(ctx, client, brokers, func(ctx context.Context, broker kmsg.Requestor, key int16) (bool, error) {
		versions, err := request(ctx, broker, APIVersionsRequest())
		return hasAPI(versions, key), err
	}, protocol.KeyAdmin)
	return len(isOurs) > 0 && !slices.Contains(slices.Collect(maps.Values(isOurs)), false)
}
