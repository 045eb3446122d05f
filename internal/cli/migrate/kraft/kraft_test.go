package kraft

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

// healthyMigration has the controllers 11 to 13, the brokers 1 to 3 of Apache Kafka 4.4, and a partition on all three.
func healthyMigration() *Migration {
	m := &Migration{
		State: &ops.State{ID: "test",
			Quorum:     &ops.Quorum{Leader: 11, Voters: []ops.Voter{{ID: 11, InSync: true}, {ID: 12, InSync: true}, {ID: 13, InSync: true}}},
			Partitions: []ops.Partition{{Topic: "orders", Leader: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}, MinISR: 2}}},
		Nodes: map[int32]*Node{}, Levels: map[string]int16{metadataVersion: 33, "group.version": 1}, TopicKeys: map[string][]string{},
		Supported: []metadata.FeatureRange{{Name: metadataVersion, Min: 7, Max: 33}, {Name: "group.version", Max: 1}},
	}
	for id := int32(1); id <= 3; id++ {
		m.Brokers = append(m.Brokers, ops.Broker{ID: id, Live: true})
		m.Nodes[id] = &Node{MetadataLevel: 33, Dirs: []DirSpace{{Path: "/data", Data: 1 << 30, Total: 100 << 30, Free: 50 << 30}},
			Settings: map[string]string{"listeners": "CLIENTS://:9092", "listener.security.protocol.map": "CLIENTS:SASL_SSL", "ssl.key.password": "",
				"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "remote.log.storage.system.enable": "false"}}
	}
	return m
}

// migrationChange makes a migration differ from the healthy one.
type migrationChange func(*Migration)

func crashed(id int32) migrationChange {
	return func(m *Migration) { m.Broker(id).Live = false; delete(m.Nodes, id) }
}

// fenced is crashed after the controller has noticed it.
func fenced(id int32) migrationChange {
	return func(m *Migration) {
		crashed(id)(m)
		p := &m.Partitions[0]
		p.ISR = ops.Without(p.ISR, []int32{id})
		p.Leader = p.ISR[0]
	}
}

func replacedBrokers(ids ...int32) migrationChange {
	return func(m *Migration) {
		for _, id := range ids {
			m.Nodes[id].IsOurs = true
		}
	}
}

func withPartition(leader int32, replicas, isr []int32, minISR int) migrationChange {
	return func(m *Migration) {
		m.Partitions = append(m.Partitions, ops.Partition{Topic: "other", Leader: leader, Replicas: replicas, ISR: isr, MinISR: minISR})
	}
}

func withSetting(name, value string) migrationChange {
	return func(m *Migration) {
		for _, n := range m.Nodes {
			n.Settings[name] = value
		}
	}
}

func changedMigration(changes []migrationChange) *Migration {
	m := healthyMigration()
	for _, change := range changes {
		change(m)
	}
	return m
}

// linesMatch reports whether there is one line for each text, and contains it.
func linesMatch(lines, texts []string) bool { return slices.EqualFunc(lines, texts, strings.Contains) }

func TestMigrationStepIsChecked(t *testing.T) {
	const controllers = -1
	type changes = []migrationChange
	all, alone := replacedBrokers(1, 2, 3), withPartition(1, []int32{1}, []int32{1}, 1)
	moving := func(m *Migration) { m.Partitions[0].Moving = true }
	hidden := func(m *Migration) { m.Nodes[1].Topics = []string{"orders", "secret"} }
	voterBehind := func(m *Migration) { m.Quorum.Voters[2].InSync = false }
	combined := func(m *Migration) { m.Quorum.Voters[1].ID = 1 }
	for _, tt := range []struct {
		name    string
		changes changes
		step    int32
		options StepOptions
		reasons []string
	}{
		{name: "a healthy cluster", step: 1},
		{name: "onto an empty disk", step: 1, options: StepOptions{EmptyDisk: true}},
		{name: "rollback", changes: changes{all}, step: 1},
		{name: "a replica is behind on other brokers", changes: changes{withPartition(2, []int32{2, 3}, []int32{2}, 1)},
			step: 1, reasons: []string{"not all replicas are in sync: other-0"}},
		{name: "a broker has crashed and is still in the ISR", changes: changes{crashed(2)}, step: 1, reasons: []string{"not all replicas are in sync: orders-0"}},
		{name: "no leader", changes: changes{withPartition(-1, []int32{2}, nil, 1)}, step: 1, reasons: []string{"no leader: other-0"}},
		{name: "a reassignment", changes: changes{moving}, step: 1, reasons: []string{"reassignment"}},
		{name: "under min.insync.replicas", changes: changes{withPartition(1, []int32{1, 2}, []int32{1, 2}, 2)},
			step: 1, reasons: []string{"min.insync.replicas: other-0"}},
		{name: "the only replica", changes: changes{alone}, step: 1, reasons: []string{"no other replica: other-0"}},
		{name: "the only replica is elsewhere", changes: changes{alone}, step: 2},
		{name: "the only replica, accepted", changes: changes{alone}, step: 1, options: StepOptions{AllowUnavailable: true}},
		{name: "a loss cannot be accepted", changes: changes{alone}, step: 1,
			options: StepOptions{EmptyDisk: true, AllowUnavailable: true}, reasons: []string{"would lose"}},
		{name: "a step that has failed is undone", changes: changes{fenced(1), withPartition(-1, []int32{1, 2}, nil, 1)}, step: 1},
		{name: "but not on an empty disk", changes: changes{fenced(1), withPartition(-1, []int32{1, 2}, nil, 1)},
			step: 1, options: StepOptions{EmptyDisk: true}, reasons: []string{"would lose"}},
		{name: "a broker that does not respond may still run", changes: changes{crashed(1), alone}, step: 1, reasons: []string{"does not respond"}},
		{name: "a topic that this user cannot see", changes: changes{hidden}, step: 1, options: StepOptions{EmptyDisk: true}, reasons: []string{"topic secret"}},
		{name: "that topic keeps its disk", changes: changes{hidden}, step: 1},
		{name: "a controller is behind", changes: changes{voterBehind}, step: 1, reasons: []string{"controller 13"}},
		{name: "no active controller", changes: changes{func(m *Migration) { m.Quorum.Leader = -1 }}, step: 1, reasons: []string{"quorum has no leader"}},
		{name: "a combined node", changes: changes{combined}, step: 1, reasons: []string{"is a controller"}},
		{name: "a plugin", changes: changes{withSetting("principal.builder.class", "com.example.Builder")}, step: 1, reasons: []string{"com.example.Builder"}},
		{name: "an old metadata.version", changes: changes{func(m *Migration) { m.Levels[metadataVersion] = 20 }}, step: 1, reasons: []string{"needs 21"}},

		{name: "controllers", changes: changes{all}, step: controllers},
		{name: "controllers, with an only replica", changes: changes{all, alone}, step: controllers},
		{name: "controllers, too early", changes: changes{replacedBrokers(1, 3)}, step: controllers, reasons: []string{"broker 2 runs Apache Kafka"}},
		{name: "controllers, a registered broker is down", changes: changes{all, func(m *Migration) { m.Brokers = append(m.Brokers, ops.Broker{ID: 4}) }},
			step: controllers, reasons: []string{"broker 4 is not running"}},
		{name: "controllers, one is behind", changes: changes{all, voterBehind}, step: controllers, reasons: []string{"controller 13"}},
		{name: "controllers, a disk has failed", changes: changes{all, func(m *Migration) { m.Nodes[2].Dirs[0].Failed = true }},
			step: controllers, reasons: []string{"/data of broker 2"}},
		{name: "controllers, a reassignment", changes: changes{all, moving}, step: controllers, reasons: []string{"reassignment"}},
		{name: "controllers, done before", changes: changes{all, combined}, step: controllers, reasons: []string{"already"}},
	} {
		m := changedMigration(tt.changes)
		v := m.CheckControllers()
		if tt.step != controllers {
			v = m.CheckBroker(tt.step, tt.options)
		}
		if v.Go != (len(tt.reasons) == 0) || !linesMatch(v.Reasons, tt.reasons) {
			t.Errorf("%s: %+v, want the reasons %q", tt.name, v, tt.reasons)
		}
	}
}

func TestMigrationPlanNamesWhatWillNotWork(t *testing.T) {
	type changes = []migrationChange
	controller := SettingsFile{Path: "controller.properties", Settings: map[string]string{"process.roles": "controller"}}
	for _, tt := range []struct {
		name                   string
		changes                changes
		file                   map[string]string
		obstacles, differences []string
	}{
		{name: "a healthy cluster"},
		{name: "a newer feature level", changes: changes{func(m *Migration) { m.Levels["group.version"] = 2 }}, obstacles: []string{"group.version is 2"}},
		{name: "an unknown feature", changes: changes{func(m *Migration) { m.Levels["new.version"], m.Levels["off.version"] = 1, 0 }},
			obstacles: []string{"new.version is 1"}},
		{name: "a newer release", changes: changes{func(m *Migration) { m.Nodes[2].MetadataLevel = 40 }}, differences: []string{"broker 2: runs a release"}},
		{name: "a combined node", changes: changes{func(m *Migration) { m.Quorum.Voters[1].ID = 1 }}, obstacles: []string{"broker 1: is a controller too"}},
		{name: "tiered storage", changes: changes{withSetting("remote.log.storage.system.enable", "true"),
			func(m *Migration) { m.TopicKeys[tieredKey] = []string{"a", "b"} }},
			obstacles: []string{"topic a and 1 more", "broker 1,2,3: remote.log.storage.system.enable"}},
		{name: "an authorizer", changes: changes{withSetting("authorizer.class.name", "com.example.Authorizer")},
			obstacles: []string{"cannot run the class com.example.Authorizer"}},
		{name: "a listener's plugins", changes: changes{withSetting("listener.name.clients.plain.sasl.server.callback.handler.class", "com.example.LDAP"),
			withSetting("listener.name.clients.principal.builder.class", "com.example.Builder")}, obstacles: []string{"com.example.LDAP", "com.example.Builder"}},
		{name: "Apache's check of access tokens", changes: changes{withSetting("listener.name.clients.oauthbearer.sasl.server.callback.handler.class",
			apacheBearerPackage+"OAuthBearerValidatorCallbackHandler")}},
		{name: "a cluster secret", changes: changes{withSetting("barnabas.cluster.secret", "")}, obstacles: []string{"barnabas.cluster.secret"}},
		{name: "a controller's policy", file: map[string]string{"create.topic.policy.class.name": "com.example.Policy"},
			obstacles: []string{"other.properties: create.topic.policy.class.name"}},
		{name: "Cruise Control's reporter",
			changes: changes{withSetting("metric.reporters", "com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter"),
				withSetting("cruise.control.metrics.topic", "load")}},
		{name: "ignored settings", changes: changes{withSetting("metric.reporters", "com.example.Reporter"),
			withSetting("example.url", ""), withSetting("log.preallocate", "true"),
			func(m *Migration) { m.TopicKeys["preallocate"] = []string{"a"} }},
			differences: []string{"com.example.Reporter", "no effect in Barnabas: log.preallocate", "perhaps of a plugin: example.url", "topic a"}},
		{name: "disks", changes: changes{func(m *Migration) { m.Nodes[1].Dirs[0].Free, m.Nodes[2].Dirs[0].Failed = 1<<30, true }},
			differences: []string{"broker 1: /data has only", "has failed"}},
		{name: "an only replica", changes: changes{withPartition(3, []int32{3}, []int32{3}, 1)}, differences: []string{"broker 3: unavailable"}},
	} {
		p := changedMigration(tt.changes).Plan([]SettingsFile{controller, {Path: "other.properties", Settings: tt.file}})
		if !linesMatch(p.Obstacles, tt.obstacles) || !linesMatch(p.Differences, append(tt.differences, "barnabas doctor", "JMX")) {
			t.Errorf("%s: obstacles %q, differences %q", tt.name, p.Obstacles, p.Differences)
		}
	}
}

func TestMigrationPlanShowsTheNextStep(t *testing.T) {
	p := changedMigration([]migrationChange{replacedBrokers(1)}).Plan(nil)
	text := fmt.Sprintf("%+v", p)
	for _, want := range []string{"Controllers:[11 12 13]", "Apache Kafka 4.4", "CLIENTS:SASL_SSL", "controllers were not checked",
		"1. barnabas migrate check 2", "3. If the controllers", "Step:replace Apache Kafka by Barnabas on broker 2 Go:true"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in:\n%s", want, text)
		}
	}
}

// Apache Kafka's controllers enforce these settings. After the move only the brokers do.
func TestMigrationPlanNamesRulesThatOnlyControllersHave(t *testing.T) {
	const authorizer, class = "authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	const deletion, lifetime, expiry = "delete.topic.enable", "delegation.token.max.lifetime.ms", "delegation.token.expiry.time.ms"
	for _, tt := range []struct {
		name, controller, broker string // "" is not set
		obstacle                 bool
	}{
		{authorizer, class, "", true}, {authorizer, class, class, false}, {authorizer, "", class, false},
		{deletion, "False", "", true}, {deletion, "false", "false", false}, {deletion, "", "false", false},
		{lifetime, "3600000", "", true}, {lifetime, "3600000", "60000", false}, {expiry, "", "999999999", true},
	} {
		m := changedMigration([]migrationChange{replacedBrokers(1, 2, 3), withSetting(tt.name, tt.broker)})
		p := m.Plan([]SettingsFile{{Path: "c.properties", Settings: map[string]string{"process.roles": "controller", tt.name: tt.controller}}})
		var want []string
		if tt.obstacle {
			want = []string{"broker 1,2,3: " + tt.name}
		}
		if !linesMatch(p.Obstacles, want) || p.Next.Go == tt.obstacle {
			t.Errorf("%+v: obstacles %q, %+v", tt, p.Obstacles, p.Next)
		}
		if says := strings.Contains(strings.Join(p.Differences, "\n"), "super.users"); says != (tt.controller == class) {
			t.Errorf("%+v: differences %q", tt, p.Differences)
		}
	}
}

// describedAs is a broker that describes its settings.
type describedAs []kmsg.DescribeConfigsResponseResourceConfig

func (d describedAs) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{Configs: d}}}, nil
}

// Barnabas opens the listeners of its file, and so would open one again that was removed while Apache Kafka ran.
func TestListenersThatDifferFromTheFileStopTheStep(t *testing.T) {
	now := "SSL://:9093"
	for inFile, reasons := range map[string][]string{now: nil, now + ",PLAINTEXT://:9092": {"listeners was changed"}} {
		m := healthyMigration()
		err := m.Nodes[1].readSettings(t.Context(), describedAs{{Name: "listeners", Value: &now, Source: kmsg.ConfigSourceDynamicBrokerConfig,
			ConfigSynonyms: []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
				{Name: "listeners", Value: &now, Source: kmsg.ConfigSourceDynamicBrokerConfig},
				{Name: "listeners", Value: &inFile, Source: kmsg.ConfigSourceStaticBrokerConfig}}}}, 1)
		if v, p := m.CheckBroker(1, StepOptions{}), m.Plan(nil); err != nil || !linesMatch(v.Reasons, reasons) || !linesMatch(p.Obstacles, reasons) {
			t.Errorf("%s: reasons %q, obstacles %q, %v", inFile, v.Reasons, p.Obstacles, err)
		}
	}
}
