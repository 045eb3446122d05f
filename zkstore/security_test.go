//go:build peers

package zkstore_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/zkstore"
)

func allowRead(topic, user string) metadata.ACL {
	return metadata.ACL{ResourceType: acl.TopicResource, ResourceName: topic, PatternType: acl.Literal, Principal: "User:" + user, Host: "*",
		Operation: acl.Read, Permission: acl.Allow}
}

func allOf(user string) []acl.Filter {
	filter := acl.Everything
	filter.Principal = new("User:" + user)
	return []acl.Filter{filter}
}

func countACLs(m *metadata.Image, user string) (n int) {
	for a := range m.ACLs() {
		if a.Principal == "User:"+user {
			n++
		}
	}
	return n
}

func (c *cluster) grant(broker int32, acls ...metadata.ACL) {
	c.Helper()
	errs, err := c.stores[broker].CreateACLs(c.Context(), acls)
	if err != nil || errors.Join(errs...) != nil {
		c.Fatal(err, errors.Join(errs...))
	}
}

func (c *cluster) revoke(broker int32, user string) {
	c.Helper()
	results, err := c.stores[broker].DeleteACLs(c.Context(), allOf(user))
	if err != nil {
		c.Fatal(err)
	}
	if results[0].Err != nil {
		c.Fatal(results[0].Err)
	}
}

func (c *cluster) waitForACLs(broker int32, user string, n int) {
	c.Helper()
	waitForImage(c.T, c.stores[broker], fmt.Sprintf("%d ACLs of %s on broker %d", n, user, broker),
		func(m *metadata.Image) bool { return countACLs(m, user) == n })
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) overwrite(path, data string) {
	c.Helper()
	_, err := c.other.Set(c.path(path), []byte(data), -1)
	c.must(err)
}

func (c *cluster) protect(path string, permissions int32) {
	c.Helper()
	_, err := c.other.SetACL(c.path(path), zk.WorldACL(permissions), -1)
	c.must(err)
}

func password(user string, salt byte) metadata.ScramUpsertion {
	return metadata.ScramUpsertion{User: user, Mechanism: metadata.ScramSHA256, Iterations: 4096, Salt: slices.Repeat([]byte{salt}, 16),
		SaltedPassword: make([]byte, 32)}
}

const (
	bobReads = `{"version":1,"acls":[{"principal":"User:bob","permissionType":"Allow","host":"*","operation":"Read"}]}`
	eveReads = `{"version":1,"acls":[{"principal":"User:eve","permissionType":"Allow","host":"*","operation":"Read"}]}`
	userData = `{"version":1,"config":{"SCRAM-SHA-256":"salt=YQ==,stored_key=YQ==,server_key=YQ==,iterations=4096"}}`
)

// Brokers of Apache Kafka follow only notifications, so no transaction may have a change without its own.
func TestChangeAndNotificationAreOneTransaction(t *testing.T) {
	t.Parallel()
	c, relays := newRelayedCluster(t, 2)
	var acls []metadata.ACL
	var users []metadata.ScramUpsertion
	for i := range 600 {
		acls = append(acls, allowRead(fmt.Sprint("t", i), "bob"))
		users = append(users, password(fmt.Sprint("u", i), 1))
	}
	settings := metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: metadata.BrokerResource}, Changes: []metadata.ConfigChange{{Name: "log.retention.ms", Value: new("5")}}}}}
	c.grant(1, acls...)
	c.waitForACLs(2, "bob", 600)
	var writes, halves atomic.Int32
	relays[1].setFilter(func(r zkRequest, _ func()) bool {
		if r.op() != opMulti {
			return true
		}
		count := func(text string) int { return strings.Count(string(r), text) }
		if count("/kafka-acl/") != count("/acl_changes_") || count("/config/users/")+count("/config/brokers/") != count("/config_change_") {
			halves.Add(1)
		}
		if writes.Add(1) == 2 {
			relays[1].cut()
			return false
		}
		return true
	})
	c.stores[1].DeleteACLs(t.Context(), allOf("bob")) // its connection is cut
	c.revoke(1, "bob")
	_, err := c.stores[1].AlterUserScramCredentials(t.Context(), nil, users)
	c.must(err)
	_, err = c.stores[1].IncrementalAlterConfigs(t.Context(), settings)
	c.must(err)
	if n := halves.Load(); n > 0 {
		t.Fatalf("%d transactions have changes without their notifications, or the reverse", n)
	}
	c.waitForACLs(2, "bob", 0)
}

func TestChangesWithoutNotificationsAreFound(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	s := c.stores[2]
	c.createTopic("orders", 1, 2)
	c.grant(2, allowRead("changed", "bob"), allowRead("deleted", "bob"))
	c.overwrite("/kafka-acl/Topic/changed", eveReads)
	c.must(c.other.Delete(c.path("/kafka-acl/Topic/deleted"), -1))
	c.write("/kafka-acl-extended/prefixed/Group/created", eveReads)
	c.write("/config/users/eve", userData)
	c.write("/config/users/eve/clients", "")
	c.write("/config/users/eve/clients/app", `{"version":1,"config":{"producer_byte_rate":"7"}}`)
	c.write("/config/brokers/<default>", `{"version":1,"config":{"log.retention.ms":"8"}}`)
	c.overwrite("/config/topics/orders", `{"version":1,"config":{"retention.ms":"9"}}`)
	app := metadata.QuotaEntity{User: metadata.QuotaName{Set: true, Name: "eve"}, ClientID: metadata.QuotaName{Set: true, Name: "app"}}
	for id, s := range c.stores {
		c.waitForACLs(id, "bob", 0)
		c.waitForACLs(id, "eve", 2)
		waitForImage(t, s, "the user and its quota", func(m *metadata.Image) bool {
			return m.ScramCredential("eve", metadata.ScramSHA256) != nil && m.Quotas(app) != nil
		})
		waitForImage(t, s, "the settings", func(m *metadata.Image) bool {
			return m.Config(metadata.BrokerResource, "") != nil && m.Config(metadata.TopicResource, "orders") != nil
		})
	}
	c.overwrite("/config/users/eve", `{"version":1,"config":{}}`)
	waitForImage(t, s, "the end of the user", func(m *metadata.Image) bool { return m.ScramCredential("eve", metadata.ScramSHA256) == nil })
}

// The settings of a topic that had no znode for them have no watch, so only a notification or a gap leads to them.
func TestGapsAndRestartsOfNotificationsAreNoticed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	s := c.stores[1]
	prepare := func(topic string) {
		c.write("/brokers/topics/"+topic, `{"version":1,"partitions":{"0":[1]}}`)
		waitForImage(t, s, "a leader", func(m *metadata.Image) bool { return m.Topic(topic) != nil && m.Topic(topic).Partitions[0].Leader == 1 })
		c.write("/config/topics/"+topic, `{"version":1,"config":{"retention.ms":"9"}}`)
	}
	prepare("gap")
	_, err := c.other.Multi(&zk.CreateRequest{Path: c.path("/config/changes/config_change_"), Acl: zk.WorldACL(zk.PermAll), Flags: zk.FlagSequence},
		&zk.DeleteRequest{Path: c.path("/config/changes/config_change_0000000000"), Version: -1})
	c.must(err)
	waitForImage(t, s, "the settings after a gap", func(m *metadata.Image) bool { return m.Config(metadata.TopicResource, "gap") != nil })
	prepare("restart")
	c.must(c.other.Delete(c.path("/config/changes"), -1))
	_, err = s.AlterUserScramCredentials(t.Context(), nil, []metadata.ScramUpsertion{password("bob", 1)})
	c.must(err)
	waitForImage(t, s, "the settings after a restart", func(m *metadata.Image) bool { return m.Config(metadata.TopicResource, "restart") != nil })
}

func manyACLs(topic string, n int) (acls []metadata.ACL) {
	for i := range n {
		acls = append(acls, allowRead(topic, fmt.Sprintf("%01000d", i)))
	}
	return acls
}

func TestACLsOnTwoLargeResourcesAreRevoked(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.grant(1, manyACLs("orders", 470)...)
	c.grant(1, manyACLs("prices", 600)...)
	for i := range 8 {
		user := fmt.Sprintf("%01000d", i)
		c.revoke(1, user)
		c.waitForACLs(1, user, 0)
	}
}

func TestWhatZooKeeperNeverTakesFailsAlone(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	s := c.stores[1]
	expect := func(what string, err error, code protocol.ErrorCode, text string) {
		t.Helper()
		if !errors.Is(err, code) || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: %v, want %v with %q", what, err, code, text)
		}
	}
	c.grant(1, allowRead("protected", "eve"))
	c.protect("/kafka-acl/Topic/protected", zk.PermRead|zk.PermAdmin)
	acls := []metadata.ACL{allowRead("orders", "bob"), allowRead("..", "bob"), allowRead("a\U0001F600", "bob"), allowRead("protected", "bob")}
	errs, err := s.CreateACLs(t.Context(), append(acls, manyACLs("large", 1100)...))
	c.must(err)
	c.must(errs[0])
	expect("two dots", errs[1], protocol.ErrInvalidRequest, "ZooKeeper")
	expect("a surrogate pair", errs[2], protocol.ErrInvalidRequest, "ZooKeeper")
	expect("a protected znode", errs[3], protocol.ErrPolicyViolation, "ZooKeeper's own ACLs")
	expect("a large znode", errs[4], protocol.ErrPolicyViolation, "jute.maxbuffer")
	c.waitForACLs(1, "bob", 1)

	users, err := s.AlterUserScramCredentials(t.Context(), nil, []metadata.ScramUpsertion{password("bob", 1), password("..", 1)})
	c.must(err)
	c.must(users[0].Err)
	expect("a user", users[1].Err, protocol.ErrInvalidRequest, "ZooKeeper")

	topics, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{
		{Name: "small", Partitions: 1, ReplicationFactor: 1}, {Name: "wide", Partitions: 120_000, ReplicationFactor: 1}}})
	c.must(err)
	c.must(topics[0].Err)
	expect("a topic", topics[1].Err, protocol.ErrPolicyViolation, "jute.maxbuffer")

	c.createTopic("locked", 1)
	c.protect("/config/topics/locked", zk.PermRead|zk.PermAdmin)
	var in metadata.IncrementalAlterConfigs
	for _, name := range []string{"small", "locked"} {
		in.Alterations = append(in.Alterations, metadata.ConfigAlteration{Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: name},
			Changes: []metadata.ConfigChange{{Name: "retention.ms", Value: new("5")}}})
	}
	settings, err := s.IncrementalAlterConfigs(t.Context(), in)
	c.must(err)
	c.must(settings[0].Err)
	expect("settings", settings[1].Err, protocol.ErrPolicyViolation, "ZooKeeper's own ACLs")
	if m := s.Image(); m.Topic("wide") != nil || m.Config(metadata.TopicResource, "small") == nil || m.Config(metadata.TopicResource, "locked") != nil {
		t.Error("the image does not have exactly what succeeded")
	}
}

func TestUnreadableZnodesGrantNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	c.grant(1, allowRead("orders", "bob"), allowRead("prices", "bob"))
	c.write("/config/users/bob", userData)
	waitForImage(t, c.stores[2], "the user", func(m *metadata.Image) bool { return m.ScramCredential("bob", metadata.ScramSHA256) != nil })
	c.overwrite("/kafka-acl/Topic/orders", "{")
	c.overwrite("/config/users/bob", "{")
	c.overwrite("/latest_producer_id_block", "{")
	for _, path := range []string{"/delegation_token/tokens/x", "/config/clients/x", "/config/brokers/7", "/brokers/ids/7", "/kafka-acl/Unheard"} {
		c.write(path, "{")
	}
	c.write("/kafka-acl/Topic/hidden", bobReads)
	c.protect("/kafka-acl/Topic/hidden", zk.PermAdmin)
	c.stores[1].Close()
	waitForImage(t, c.stores[2], "the takeover", func(m *metadata.Image) bool { return m.ControllerID() == 2 })
	c.start(3)
	c.waitForACLs(3, "*", 2)
	for _, id := range []int32{2, 3} {
		waitForImage(t, c.stores[id], "the denial", func(m *metadata.Image) bool {
			return m.ScramCredential("bob", metadata.ScramSHA256) == nil && slices.ContainsFunc(slices.Collect(m.ACLs()), func(a *metadata.ACL) bool {
				return a.ResourceName == "orders" && a.Principal == "User:*" && a.Operation == acl.All && a.Permission == acl.Deny
			})
		})
	}
	// Neither the deletion of the stand-in nor a revocation that cannot be checked may report success.
	for _, user := range []string{"*", "bob"} {
		results, err := c.stores[3].DeleteACLs(t.Context(), allOf(user))
		c.must(err)
		if !errors.Is(results[0].Err, protocol.ErrPolicyViolation) {
			t.Errorf("the deletion of the ACLs of %s: %v", user, results[0].Err)
		}
	}
	c.waitForACLs(3, "bob", 0)
	c.overwrite("/kafka-acl/Topic/orders", eveReads)
	c.waitForACLs(3, "*", 1)
	c.waitForACLs(3, "eve", 1)
}

// The relay holds back one request of the deletion, so the deletion is under way for as long as the test wants.
func TestDeletionHoldsUpNoRevocationAndNoElection(t *testing.T) {
	t.Parallel()
	testDeletionHoldsUpNothing(t, 600)
}

func testDeletionHoldsUpNothing(t *testing.T, partitions int32) {
	c, relays := newRelayedCluster(t, 3, func(o *zkstore.Options) { o.SessionTimeout = 40 * time.Second })
	s := c.stores[1]
	c.createTopic("orders", 3, 1)
	big := metadata.NewTopic{Name: "big", Partitions: -1, ReplicationFactor: -1}
	for i := range partitions {
		big.Assignments = append(big.Assignments, metadata.ReplicaAssignment{Partition: i, Brokers: []int32{1}})
	}
	_, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{big}})
	c.must(err)
	c.grant(2, allowRead("before", "bob"), allowRead("during", "eve"))
	c.waitForACLs(1, "bob", 1)
	c.waitForACLs(1, "eve", 1)

	var ofDeletion, ofRevocation atomic.Int32
	held := make(chan func(), 1)
	var holds atomic.Bool
	relays[1].setFilter(func(r zkRequest, send func()) bool {
		if r.has("/kafka-acl/Topic/") || r.has("/acl_changes_") {
			ofRevocation.Add(1)
		}
		if !r.has("/topics/big") {
			return true
		}
		ofDeletion.Add(1)
		if r.op() == opMulti && holds.Swap(false) {
			held <- send
			return false
		}
		return true
	})
	// The watch and the notification may each cause a read of the znode. One request reads the notification, and one may
	// follow from a listing that is under way.
	const mostRequests = 4
	revoke := func(user string) {
		t.Helper()
		c.must(second(s.DeleteACLs(t.Context(), allOf("none")))) // has the store catch up
		ofRevocation.Store(0)
		c.revoke(2, user)
		c.waitForACLs(1, user, 0)
		c.must(second(s.DeleteACLs(t.Context(), allOf("none"))))
		n := ofRevocation.Load()
		t.Logf("the revocation for %s took %d reads on the controller", user, n)
		if n > mostRequests {
			t.Errorf("that is more than %d", mostRequests)
		}
	}
	revoke("bob")
	holds.Store(true)
	go s.DeleteTopics(context.Background(), []metadata.TopicRef{{Name: "big"}})
	resume := <-held
	revoke("eve")
	c.stores[3].Close()
	waitForImage(t, s, "the election", func(m *metadata.Image) bool { return m.Topic("orders").Partitions[0].Leader == 1 })
	resume()
	c.waitForDeletion("/admin/delete_topics/big")
	n := ofDeletion.Load()
	t.Logf("the deletion of %d partitions took %d requests", partitions, n)
	if n > 20+partitions/100 {
		t.Error("these are too many")
	}
}

func second[T any](_ T, err error) error { return err }

// A server that was restored from an older copy never says that the session has expired.
func TestSessionIsGivenUpWhenServersTakeOnlyNewOnes(t *testing.T) {
	t.Parallel()
	c, relays := newRelayedCluster(t, 1, func(o *zkstore.Options) {
		o.SessionTimeout = shortSession
		o.ConnectTimeout = time.Minute
	})
	s := c.stores[1]
	c.grant(1, allowRead("orders", "bob"))
	relays[1].isRestored.Store(true)
	relays[1].cut()
	waitForImage(t, s, "the loss", func(*metadata.Image) bool { return metadata.IsCutOff(s) })
	if status := s.ZooKeeperStatus(); status.IsConnected || status.Disconnects == 0 {
		t.Errorf("%+v", status)
	}
	c.must(c.other.Delete(c.path("/kafka-acl/Topic/orders"), -1))
	waitForImage(t, s, "the end of the session", func(*metadata.Image) bool { return s.ZooKeeperStatus().Expirations > 0 })
	waitForImage(t, s, "a new session", func(*metadata.Image) bool { return !metadata.IsCutOff(s) })
	if countACLs(s.Image(), "bob") > 0 {
		t.Error("the store reports its ACLs as current, and has a revoked ACL")
	}
}

func TestOnlyOldNotificationsArePurged(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.grant(1, allowRead("a", "bob"), allowRead("b", "bob"))
	time.Sleep(2 * time.Millisecond) // a znode's time has whole milliseconds
	between := time.Now()
	time.Sleep(2 * time.Millisecond)
	c.grant(1, allowRead("c", "bob"))
	c.stores[1].PurgeNotifications(between)
	names, _, err := c.other.Children(c.path("/kafka-acl-changes"))
	if err != nil || !slices.Equal(names, []string{"acl_changes_0000000002"}) {
		t.Error(names, err)
	}
}

// A revocation that finds no ACL reports success, so its broker must know each acknowledged grant. On the ensemble's leader, a sync
// does not prove that; a transaction does.
func TestRevocationWithoutAMatchIsATransaction(t *testing.T) {
	c := newCluster(t, 1)
	c.write("/counter", "")
	nextZxid := func() int64 {
		stat, err := c.other.Set(c.path("/counter"), nil, -1)
		c.must(err)
		return stat.Mzxid
	}
	const revocations = 20
	before := nextZxid()
	for range revocations {
		_, err := c.stores[1].DeleteACLs(t.Context(), []acl.Filter{{ResourceType: 1, PatternType: 1, Operation: 1, Permission: 1}})
		c.must(err)
	}
	if transactions := nextZxid() - before - 1; transactions < revocations {
		t.Errorf("%d revocations have taken %d transactions", revocations, transactions)
	}
}
