package tenant_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	smallBudget  metadata.Budget = 128 << 10
	groupSetting                 = "consumer.session.timeout.ms=50000"
)

func (c *cluster) withBudget(budget metadata.Budget) *cluster {
	settings := settingsOf(c.t)
	c.controller = controller.New(controller.Options{Schema: &config.Schema{Current: settings.Current}, TenantSettings: settings, Budget: budget})
	return c
}

func groupResource(name string) metadata.ConfigResource {
	return metadata.ConfigResource{Type: metadata.GroupResource, Name: name}
}

func numbered(prefix string, count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("%s%020d", prefix, i))
	}
	return names
}

func each[T any](names []string, itemOf func(string) T) (items []T) {
	for _, name := range names {
		items = append(items, itemOf(name))
	}
	return items
}

// The following methods add one entry for each name, in one command if there is such a command. They return the error of the
// last entry.

func (c *cluster) addTopics(names []string) error {
	var broker int32 // in turn: a random placement could exceed one broker's limit on replicas
	records, results := c.controller.CreateTopics(c.image, metadata.CreateTopics{Topics: each(names, func(name string) metadata.NewTopic {
		broker = broker%3 + 1
		return metadata.NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1, Assignments: []metadata.ReplicaAssignment{{Brokers: []int32{broker}}}}
	})})
	c.apply(records)
	return results[len(names)-1].Err
}

func (c *cluster) addSettings(t metadata.ResourceType, setting string, names []string) error {
	records, results := c.controller.AlterConfigs(c.image, metadata.AlterConfigs{Replacements: each(names, func(name string) metadata.ConfigReplacement {
		return metadata.ConfigReplacement{Resource: metadata.ConfigResource{Type: t, Name: name}, Entries: entriesOf(setting)}
	})})
	c.apply(records)
	return results[len(names)-1].Err
}

func (c *cluster) addGroups(names []string) error {
	return c.addSettings(metadata.GroupResource, groupSetting, names)
}

func groupACLs(permission acl.Permission, names []string) []metadata.ACL {
	return each(names, func(name string) metadata.ACL {
		return metadata.ACL{ResourceType: acl.GroupResource, ResourceName: name, PatternType: acl.Literal, Principal: "User:" + name, Host: "*",
			Operation: acl.Read, Permission: permission}
	})
}

func (c *cluster) addACLs(permission acl.Permission, names []string) error {
	records, errs := c.controller.CreateACLs(c.image, groupACLs(permission, names))
	c.apply(records)
	return errs[len(names)-1]
}

func (c *cluster) addUsers(saltBytes int, names []string) error {
	records, results := c.controller.AlterUserScramCredentials(c.image, nil, each(names, func(name string) metadata.ScramUpsertion {
		return metadata.ScramUpsertion{User: name, Mechanism: metadata.ScramSHA256, Iterations: 4096, Salt: make([]byte, saltBytes), SaltedPassword: make([]byte, 32)}
	}))
	c.apply(records)
	return results[len(names)-1].Err
}

func (c *cluster) addQuotas(names []string) error {
	records, results := c.controller.AlterClientQuotas(c.image, each(names, func(name string) metadata.QuotaAlteration {
		return metadata.QuotaAlteration{Entity: []metadata.QuotaComponent{{Type: "user", Name: &name}},
			Changes: []metadata.QuotaChange{{Key: "producer_byte_rate", Value: 1}}}
	}), false)
	c.apply(records)
	return results[len(names)-1].Err
}

func (c *cluster) addTokens(names []string) (err error) {
	for _, name := range names {
		var records []metadata.Record
		records, err = c.controller.CreateDelegationToken(c.image, metadata.DelegationToken{ID: name, Requester: "User:" + name[:5]})
		c.apply(records)
	}
	return err
}

func (c *cluster) changeMirror(op metadata.MirrorOp, name string, acls []metadata.ACL) error {
	records, _, err := c.controller.ChangeMirror(c.image, metadata.MirrorChange{Op: op, ACLs: acls,
		Mirror: metadata.Mirror{Name: name, SourceCluster: "source", RefreshMs: 1000, ACLs: true}}, c.image.Version()+1)
	c.apply(records)
	return err
}

func TestEveryKindOfMetadataIsBounded(t *testing.T) {
	names := numbered("shop.", 100)
	for kind, fill := range map[string]func(*cluster) error{
		"topics": func(c *cluster) error { return c.addTopics(names) },
		"partitions": func(c *cluster) error {
			c.allowed(c.create("t", 60, 1))
			err := c.grow("t", 200)
			c.rejected(err, "topics and partitions")
			return err
		},
		"replicas": func(c *cluster) error {
			c.allowed(c.create("t", 36, 3))
			c.rejected(c.create("u", 1, 1), "37 replicas")
			return c.grow("t", 37)
		},
		"settings of new topics": func(c *cluster) error { return c.create("t", 1, 1, fmt.Sprintf("retention.ms=%013000d", 1)) },
		"settings of topics": func(c *cluster) error {
			c.allowed(c.addTopics(names[:50]))
			return c.addSettings(metadata.TopicResource, "flush.messages=1", names[:50])
		},
		"settings of groups":  func(c *cluster) error { return c.addGroups(names) },
		"settings of brokers": func(c *cluster) error { return c.alter(clusterDefault, fmt.Sprintf("log.retention.ms=%05000d", 1)) },
		"client metrics": func(c *cluster) error {
			return c.addSettings(metadata.ClientMetricsResource, "interval.ms=1000", names)
		},
		"ACLs":  func(c *cluster) error { return c.addACLs(acl.Allow, names) },
		"users": func(c *cluster) error { return c.addUsers(16, names) },
		"salts": func(c *cluster) error {
			c.allowed(c.addUsers(16, names[:1]))
			return c.addUsers(20_000, names[:1])
		},
		"quotas": func(c *cluster) error { return c.addQuotas(names) },
		"tokens": func(c *cluster) error { return c.addTokens(names) },
		"mirrors": func(c *cluster) (err error) {
			for _, name := range names {
				err = c.changeMirror(metadata.PutMirror, name, nil)
			}
			return err
		},
	} {
		t.Run(kind, func(t *testing.T) {
			c := newCluster(t).withBudget(smallBudget)
			c.rejected(fill(c), "metadata budget")
			for share := range metadata.ShareCount {
				if size := c.image.Size()[share]; size > smallBudget.Limit(share) {
					t.Errorf("%s have %d bytes", share, size)
				}
			}
		})
	}
}

func TestOneOwnerLeavesRoomForOthers(t *testing.T) {
	c := newCluster(t).withBudget(smallBudget)
	c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=shop. min.replicas=1, bank. min.replicas=1, * min.replicas=1"))
	for _, add := range []func([]string) error{c.addTopics, c.addGroups, c.addTokens} {
		c.rejected(add(numbered("shop.", 100)), "three quarters")
		c.rejected(add(numbered("shop.more", 1)), "three quarters")
		c.allowed(add(numbered("bank.", 3)))
	}
}

func TestGroupsWithSettingsCountForMaxGroups(t *testing.T) {
	c, names := newCluster(t), numbered("shop.", 3)
	c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=shop. max.groups=2"))
	c.rejected(c.addGroups(names), "3 groups would have settings")
	c.rejected(c.alter(groupResource(names[2]), groupSetting), "max.groups=2")
	c.allowed(c.alter(groupResource(names[1]), "consumer.heartbeat.interval.ms=6000"))
	c.allowed(c.alter(groupResource("bank.a"), groupSetting))
	c.allowed(c.alter(groupResource(names[0]), "consumer.session.timeout.ms"))
	c.allowed(c.alter(groupResource(names[2]), groupSetting))
}

func TestFullBudgetBlocksNoProtectionOrRepair(t *testing.T) {
	c, names := newCluster(t), numbered("shop.", 2)
	c.allowed(c.create("t", 1, 3, "retention.ms=1000", "segment.ms=1000000"))
	c.allowed(c.addUsers(16, names))
	c.allowed(c.addACLs(acl.Allow, names))
	c.allowed(c.addQuotas(names))
	c.allowed(c.changeMirror(metadata.PutMirror, "m", nil))
	c.allowed(c.changeMirror(metadata.SyncACLs, "m", groupACLs(acl.Allow, []string{"revoked"})))
	c.withBudget(16)

	c.allowed(c.addACLs(acl.Deny, names))
	c.allowed(c.addACLs(acl.Allow, names)) // they exist
	c.allowed(c.addUsers(64, names))
	c.allowed(c.addQuotas(names))
	c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=shop. max.topics=0"))
	c.allowed(c.alter(topicResource("t"), "retention.ms=2000"))
	c.allowed(c.alter(topicResource("t"), "segment.ms"))

	c.withBudget(8 << 10) // the share is still full, but a mirror may have one Deny
	wanted := append(groupACLs(acl.Allow, []string{"granted"}), groupACLs(acl.Deny, []string{"denied"})...)
	c.allowed(c.changeMirror(metadata.SyncACLs, "m", wanted))
	c.rejected(c.changeMirror(metadata.SyncACLs, "m", wanted), "metadata budget")
	has := map[string]bool{}
	for a := range c.image.ACLs() {
		has[a.ResourceName] = true
	}
	if has["revoked"] || has["granted"] || !has["denied"] {
		t.Errorf("these groups have ACLs: %v", has)
	}

	c.withBudget(16)
	c.rejected(c.create(metadata.OffsetsTopic, 50, 3), "metadata budget")
	_, created := c.controller.CreateTopics(c.image, metadata.CreateTopics{OnDemand: true, Topics: []metadata.NewTopic{
		{Name: metadata.OffsetsTopic, Partitions: 50, ReplicationFactor: 3}, {Name: "u", Partitions: 1, ReplicationFactor: 1}}})
	c.allowed(created[0].Err)
	c.rejected(created[1].Err, "metadata budget")

	size, replicas := c.image.Size(), c.image.Topic("t").Partitions[0].Replicas
	c.allowed(c.reassign("t", replicas[1], replicas[0], replicas[2]))
	records, _, err := c.controller.ElectLeaders(c.image, metadata.ElectLeaders{All: true})
	c.allowed(err)
	c.apply(records)
	c.apply(c.controller.LeaveISRs(c.image, replicas[2], []protocol.TopicPartition{{Topic: "t"}}))
	if p := c.image.Topic("t").Partitions[0]; p.Leader != replicas[1] || len(p.ISR) != 2 || c.image.Size() != size {
		t.Errorf("the partition is %+v, and the size has changed from %v to %v", p, size, c.image.Size())
	}
	_, deleted := c.controller.DeleteTopics(c.image, []metadata.TopicRef{{Name: "t"}})
	c.allowed(deleted[0].Err)
}

func TestFullBudgetTakesShortUrgentSettingsOfATopic(t *testing.T) {
	c, topic := newCluster(t), topicResource("t")
	c.allowed(c.create("t", 2, 3))
	c.withBudget(16)
	for _, setting := range []string{"retention.ms=1000", "retention.bytes=9223372036854775807", metadata.AuditAccessKey + "=false",
		"leader.replication.throttled.replicas=0:1,0:2,0:3,1:1,1:2,1:3", "follower.replication.throttled.replicas=*"} {
		c.allowed(c.alter(topic, setting))
	}
	for _, setting := range []string{"flush.messages=1", fmt.Sprintf("retention.ms=%0100d", 1),
		"leader.replication.throttled.replicas=0:" + strings.Repeat("0", 100)} {
		c.rejected(c.alter(topic, setting), "metadata budget")
	}
}

func TestMirroredDeniesAreBoundedAndFailClosed(t *testing.T) {
	c, names := newCluster(t).withBudget(smallBudget), numbered("shop.", 100)
	allowedGroups := func() (groups []string) {
		for a := range c.image.ACLs() {
			if a.Permission == acl.Allow {
				groups = append(groups, a.ResourceName)
			}
		}
		return groups
	}
	allows := groupACLs(acl.Allow, []string{"other", names[99], names[98]})
	c.allowed(c.changeMirror(metadata.PutMirror, "m", nil))
	c.allowed(c.changeMirror(metadata.SyncACLs, "m", allows[:2]))

	wanted := append(groupACLs(acl.Deny, names), allows...)
	c.allowed(c.changeMirror(metadata.SyncACLs, "m", wanted))
	if size, groups := c.image.Size()[metadata.AccessShare], allowedGroups(); size > smallBudget.Limit(metadata.AccessShare) || fmt.Sprint(groups) != "[other]" {
		t.Errorf("the ACLs have %d bytes, and allow %v", size, groups)
	}
	isClosed := func() bool {
		return slices.ContainsFunc(slices.Collect(c.image.ACLs()), func(a *metadata.ACL) bool { return a.ResourceName == names[99] && a.Principal == "User:*" })
	}
	if !isClosed() {
		t.Error("a group has lost its last ACL, so allow.everyone.if.no.acl.found opens it")
	}
	c.rejected(c.changeMirror(metadata.SyncACLs, "m", wanted), "metadata budget")

	c.allowed(c.changeMirror(metadata.SyncACLs, "m", wanted[90:]))
	if isClosed() {
		t.Error("the group stays closed although its Deny fits")
	}
	if groups := allowedGroups(); len(groups) != 3 {
		t.Errorf("with fewer Deny ACLs, the ACLs allow %v", groups)
	}
}

func TestSmallestBrokerSetsTheBudget(t *testing.T) {
	c := newCluster(t).withBudget(1 << 30)
	names := numbered("t", 100)
	c.allowed(c.addTopics(names))
	records, _, err := c.controller.RegisterBroker(c.image, metadata.BrokerRegistration{ID: 4, Fenced: true, Budget: smallBudget}, 9)
	c.allowed(err)
	c.apply(records)
	c.rejected(c.addGroups(names), "metadata budget")
	for _, name := range names[:54] {
		c.allowed(c.reassign(name, 4))
	}
	c.rejected(c.reassign(names[54], 4), "Broker 4 would have 55 replicas")
}

// The cluster has more of everything than that of tests/large. The budget is the default in a container of 1 GiB.
func TestLargeClusterFitsTheDefaultBudget(t *testing.T) {
	c := newCluster(t).withBudget(metadata.Budget(mempool.New(1 << 30 / 10 * 9).Account(mempool.Metadata).Max()))
	names := numbered("team-0001.", 25_000)
	c.allowed(c.addTopics(names[:10_000]))
	c.allowed(c.create("wide", 10_000, 3))
	c.allowed(c.addSettings(metadata.TopicResource, "retention.ms=86400000", names[:10_000]))
	c.allowed(c.addGroups(names[:5000]))
	c.allowed(c.addACLs(acl.Allow, names))
	c.allowed(c.addUsers(32, names[:5000]))
	c.allowed(c.addQuotas(names[:5000]))
}
