package admin

import (
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// accessKeys are the settings whose change needs Alter on the cluster beside AlterConfigs, as a change of ACLs and users
// does. A client could otherwise add itself to a group.
var accessKeys = []string{config.PrincipalGroupsKey, config.PasswordMinLengthKey}

// authorizeAccessKeys returns an error if a request affects one of accessKeys without the permission to do so.
func (h *Handlers) authorizeAccessKeys(r *network.Request, resource metadata.ConfigResource, affects func(key string) bool) error {
	i := slices.IndexFunc(accessKeys, affects)
	if i < 0 || resource.Type != metadata.BrokerResource || h.Authorize(r, acl.Alter, acl.Cluster()) {
		return nil
	}
	return protocol.Errorf(protocol.ErrClusterAuthorizationFailed, "A request that sets or removes %s needs Alter on the cluster.", accessKeys[i])
}

// authorizeEndOfAudit keeps the owner of a topic from turning off the record of their own reads.
func (h *Handlers) authorizeEndOfAudit(r *network.Request, resource metadata.ConfigResource, c metadata.ConfigChange) error {
	before, after := h.Image().Config(resource.Type, resource.Name)[c.Name], ""
	if c.Op == metadata.ConfigSet {
		after = deref(c.Value)
	}
	endsAudit := c.Name == metadata.AuditAccessKey && metadata.EndsProtection(resource.Type, c.Name, before, after)
	if !endsAudit || h.Authorize(r, acl.Alter, acl.Cluster()) {
		return nil
	}
	return protocol.Errorf(protocol.ErrClusterAuthorizationFailed, "A request that turns off %s needs Alter on the cluster.", c.Name)
}

var errDeletesAuditedTopic = protocol.Errorf(protocol.ErrClusterAuthorizationFailed,
	"The deletion of a topic with %s needs Alter on the cluster.", metadata.AuditAccessKey)

// mayEndAuditByDeletion keeps the owner of a topic from replacing it with one whose reads are not recorded.
func (h *Handlers) mayEndAuditByDeletion(r *network.Request, topic string) bool {
	isAudited := metadata.IsTrue(h.Image().Config(metadata.TopicResource, topic)[metadata.AuditAccessKey])
	return !isAudited || h.Authorize(r, acl.Alter, acl.Cluster())
}

// checkOwnKeyExists rejects a misspelled key of Barnabas, which would leave a protection off. Other unknown keys are stored, as
// in Apache Kafka.
func checkOwnKeyExists(resource metadata.ConfigResource, c metadata.ConfigChange) error {
	isSet := c.Op != metadata.ConfigDelete && c.Value != nil
	if resource.Type == metadata.BrokerResource && isSet && strings.HasPrefix(c.Name, "barnabas.") && config.LookupBroker(c.Name) == nil {
		return protocol.Errorf(protocol.ErrInvalidConfig, "Unknown broker config name: %s", c.Name)
	}
	return nil
}

func (h *Handlers) checkChange(r *network.Request, resource metadata.ConfigResource, c metadata.ConfigChange) error {
	if err := checkOwnKeyExists(resource, c); err != nil {
		return err
	}
	if err := h.checkCordonedDirs(resource, c); err != nil {
		return err
	}
	if err := checkCanEncrypt(h.Image(), resource, c); err != nil {
		return err
	}
	if err := h.checkPlainPasswords(resource, c.Name, c.Value); err != nil {
		return err
	}
	return h.authorizeEndOfAudit(r, resource, c)
}

// checkAlteration applies the rules of this file to an alteration.
func (h *Handlers) checkAlteration(r *network.Request, a metadata.ConfigAlteration) error {
	for _, c := range a.Changes {
		if err := h.checkChange(r, a.Resource, c); err != nil {
			return err
		}
	}
	return h.authorizeAccessKeys(r, a.Resource, func(key string) bool {
		return slices.ContainsFunc(a.Changes, func(c metadata.ConfigChange) bool { return c.Name == key })
	})
}

// checkReplacement is like checkAlteration. It also requires the permission if the replacement repeats the present value. The
// image may be behind the controller's, so that value could undo a change.
func (h *Handlers) checkReplacement(r *network.Request, a metadata.ConfigReplacement) error {
	for _, e := range a.Entries {
		if err := h.checkChange(r, a.Resource, metadata.ConfigChange{Name: e.Name, Value: e.Value}); err != nil {
			return err
		}
	}
	return h.authorizeAccessKeys(r, a.Resource, func(key string) bool {
		_, isSet := h.Image().Config(a.Resource.Type, a.Resource.Name)[key]
		return isSet || slices.ContainsFunc(a.Entries, func(e metadata.ConfigEntry) bool { return e.Name == key })
	})
}

// checkPlainPasswords returns an error if a setting is a JAAS line of PLAIN with a new password that is too short.
func (h *Handlers) checkPlainPasswords(resource metadata.ConfigResource, key string, value *string) error {
	if resource.Type != metadata.BrokerResource || value == nil || !strings.HasSuffix(key, ".plain.sasl.jaas.config") {
		return nil
	}
	c := h.Config()
	present, _ := c.Value(key)
	if h.opts.OnController { // c is the controller's configuration, and the broker's file is not known here
		present = h.Image().Config(resource.Type, resource.Name)[key]
	}
	// A line that cannot be parsed has no users.
	old, _ := config.ParseJAASConfig(present)
	next, _ := config.ParseJAASConfig(*value)
	for _, o := range next.Options {
		user, isUser := strings.CutPrefix(o.Name, "user_")
		if err := auth.CheckPasswordLength(user, o.Value, c.PasswordMinLength()); isUser && err != nil {
			if was, _ := old.Option(o.Name); !auth.NewSecret(was).Equal(auth.NewSecret(o.Value)) {
				return protocol.Errorf(protocol.ErrPolicyViolation, "%v", err)
			}
		}
	}
	return nil
}
