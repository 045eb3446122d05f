package kraft

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Plan is the result of `barnabas migrate plan`.
type Plan struct {
	ClusterID   string          `json:"clusterId"`
	Partitions  int             `json:"partitions"`
	Controllers []int32         `json:"controllers"`
	Features    string          `json:"features"`
	Brokers     []PlannedBroker `json:"brokers"`
	Obstacles   []string        `json:"obstacles"`   // what must be changed, or the migration cannot be completed
	Differences []string        `json:"differences"` // what works differently afterwards, or could not be checked
	Steps       []string        `json:"steps"`
	Next        Verdict         `json:"next"`
}

// PlannedBroker is a broker in a [Plan].
type PlannedBroker struct {
	ID        int32  `json:"id"`
	Program   string `json:"program"`
	Replicas  int    `json:"replicas"`
	DataBytes int64  `json:"dataBytes"` // -1 if unknown
	FreeBytes int64  `json:"freeBytes"` // of the data directory that has the least; -1 if unknown
	Listeners string `json:"listeners"`
}

const (
	metadataVersion = "metadata.version"
	// oldestJoinedLevel is 3.9-IV0, the oldest metadata.version at which a Barnabas joins Apache Kafka's controllers.
	oldestJoinedLevel = 21
	// lowDiskPercent is the share of free space below which the plan mentions a disk.
	lowDiskPercent = 10
)

// Plan says what is left to do. files are the configurations of nodes that do not report theirs.
func (m *Migration) Plan(files []SettingsFile) Plan {
	p := Plan{ClusterID: m.ID, Partitions: len(m.Partitions)}
	var levels []string
	for _, name := range slices.Sorted(maps.Keys(m.Levels)) {
		levels = append(levels, fmt.Sprintf("%s=%d", name, m.Levels[name]))
	}
	p.Features = cmp.Or(strings.Join(levels, ", "), "-")
	for _, voter := range m.Quorum.Voters {
		p.Controllers = append(p.Controllers, voter.ID)
	}
	slices.Sort(p.Controllers)

	// Each broker adds what stands in its way, and what changes on it.
	var obstacles, differences brokerLines
	var apache []int32 // the brokers that are left to be replaced
	for _, b := range m.Brokers {
		p.Brokers = append(p.Brokers, m.plannedBroker(b.ID))
		n := m.Nodes[b.ID]
		if n == nil {
			differences.add(b.ID, "is not running, so it was not checked")
			continue
		}
		differences.add(b.ID, n.diskProblems()...)
		if n.IsOurs {
			continue
		}
		apache = append(apache, b.ID)
		if m.Quorum.Role(b.ID) != "" {
			obstacles.add(b.ID, "is a controller too. "+controllersTogether+
				". Move its replicas to other brokers and make it a controller only, or stop the whole cluster and start it with --import")
		}
		obstacles.add(b.ID, n.joinObstacles()...)
		differences.add(b.ID, ignoredSettingLines(n.Settings)...)
		differences.add(b.ID, ops.PartitionOutage(m.State, b.ID)...) // a voter is not replaced alone, so the quorum is left out
		if n.MetadataLevel > m.supportedLevels(metadataVersion).Max {
			differences.add(b.ID, "runs a release of Apache Kafka that is newer than this Barnabas knows")
		}
	}
	p.Obstacles = append([]string{}, slices.Concat(m.featureObstacles(), m.topicObstacles(), obstacles.lines())...)
	p.Differences = append(differences.lines(), m.topicDifferences()...)

	sawController := false
	for _, f := range files {
		sawController = sawController || f.isOfController()
		for _, line := range settingObstacles(f.Settings) {
			p.Obstacles = append(p.Obstacles, f.Path+": "+line)
		}
	}
	lost := m.stricterControllerSettings(files)
	p.Obstacles, p.Differences = append(p.Obstacles, lost...), append(p.Differences, uncomparableControllerSettings(files)...)
	if !sawController {
		p.Differences = append(p.Differences, "the settings and plugins of the controllers were not checked: add their server.properties to this command")
	}
	if len(apache) > 0 {
		p.Differences = append(p.Differences,
			"key stores, logins and other secrets were not checked: run barnabas doctor server.properties on each machine",
			"metrics are served for Prometheus, not by JMX: docs/reference/metrics.md has their names")
	}
	m.addRemainingSteps(&p, apache, lost)
	return p
}

// addRemainingSteps adds the remaining steps to a plan, and checks the first one. lost is the result of stricterControllerSettings.
func (m *Migration) addRemainingSteps(p *Plan, apache []int32, lost []string) {
	p.Steps = []string{}
	if slices.ContainsFunc(p.Controllers, func(id int32) bool { return m.Nodes[id] != nil && m.Nodes[id].IsOurs }) {
		p.Next = Verdict{Step: "nothing is left to do, the controllers are Barnabas nodes", Go: true, Reasons: []string{}, Notes: []string{}}
		return
	}
	apache = slices.DeleteFunc(slices.Clone(apache), func(id int32) bool { return m.Quorum.Role(id) != "" })
	for _, id := range apache {
		p.Steps = append(p.Steps,
			fmt.Sprintf("%d. barnabas migrate check %d, then stop Apache Kafka there and start Barnabas on its data. This can be undone.", len(p.Steps)+1, id))
	}
	p.Steps = append(p.Steps, fmt.Sprintf("%d. If the controllers are still Apache Kafka's: barnabas migrate check controllers, then replace them all at once. "+
		"This is optional, and cannot be undone.", len(p.Steps)+1))
	if len(apache) > 0 {
		p.Next = m.CheckBroker(apache[0], StepOptions{})
	} else {
		p.Next = m.CheckControllers()
		p.Next.Reasons = append(p.Next.Reasons, lost...)
		p.Next.Go = len(p.Next.Reasons) == 0
	}
}

func (m *Migration) plannedBroker(id int32) PlannedBroker {
	b := PlannedBroker{ID: id, Program: "not running", DataBytes: -1, FreeBytes: -1}
	for i := range m.Partitions {
		if slices.Contains(m.Partitions[i].Replicas, id) {
			b.Replicas++
		}
	}
	n := m.Nodes[id]
	if n == nil {
		return b
	}
	b.Program, b.DataBytes, b.Listeners = "Barnabas", 0, listenerSecurity(n.Settings)
	if !n.IsOurs {
		b.Program = "Apache Kafka " + apacheRelease(n.MetadataLevel)
	}
	for _, d := range n.Dirs {
		b.DataBytes += d.Data
		if !d.Failed && d.Free >= 0 && (b.FreeBytes < 0 || d.Free < b.FreeBytes) {
			b.FreeBytes = d.Free
		}
	}
	return b
}

// apacheRelease returns the release of Apache Kafka whose highest metadata.version is level.
func apacheRelease(level int16) string {
	for _, r := range []struct {
		last int16
		name string
	}{{20, "before 3.9"}, {21, "3.9"}, {25, "4.0"}, {27, "4.1"}, {29, "4.2"}, {30, "4.3"}, {33, "4.4"}} {
		if level <= r.last {
			return r.name
		}
	}
	return "after 4.4"
}

// listenerSecurity returns the names of a broker's listeners, each with its security protocol if that has another name.
func listenerSecurity(settings map[string]string) string {
	protocols := map[string]string{}
	for _, entry := range config.SplitCSV(settings["listener.security.protocol.map"]) {
		name, protocol, _ := strings.Cut(entry, ":")
		protocols[name] = protocol
	}
	var listeners []string
	for _, entry := range config.SplitCSV(settings["listeners"]) {
		name, _, _ := strings.Cut(entry, "://")
		if protocol := protocols[name]; protocol != "" && protocol != name {
			name += ":" + protocol
		}
		listeners = append(listeners, name)
	}
	return strings.Join(listeners, ",")
}

func (n *Node) diskProblems() (lines []string) {
	for _, d := range n.Dirs {
		if d.Failed {
			lines = append(lines, "the data directory "+d.Path+" has failed")
		} else if d.Total > 0 && d.Free >= 0 && d.Free < d.Total/100*lowDiskPercent {
			lines = append(lines, fmt.Sprintf("%s has only %s free, of %s", d.Path, ops.FormatSize(d.Free), ops.FormatSize(d.Total)))
		}
	}
	return lines
}

// supportedLevels returns the levels of a feature that this program supports. That is level 0 alone for an unknown feature.
func (m *Migration) supportedLevels(name string) metadata.FeatureRange {
	for _, f := range m.Supported {
		if f.Name == name {
			return f
		}
	}
	return metadata.FeatureRange{}
}

// featureObstacles returns the feature levels at which a Barnabas cannot join. They do not matter if no broker is left to
// replace.
func (m *Migration) featureObstacles() (lines []string) {
	if !slices.ContainsFunc(slices.Collect(maps.Values(m.Nodes)), func(n *Node) bool { return !n.IsOurs }) {
		return nil
	}
	if level := m.Levels[metadataVersion]; level < oldestJoinedLevel {
		lines = append(lines, fmt.Sprintf("metadata.version is %d, and Barnabas needs %d (3.9-IV0): upgrade all nodes to Apache Kafka 3.9, "+
			"then run kafka-features.sh upgrade --metadata 3.9", level, oldestJoinedLevel))
	}
	for _, name := range slices.Sorted(maps.Keys(m.Levels)) {
		if level, highest := m.Levels[name], m.supportedLevels(name).Max; level > highest {
			lines = append(lines, fmt.Sprintf("%s is %d, and this Barnabas supports it up to %d", name, level, highest))
		}
	}
	return lines
}

const tieredKey = config.RemoteTopicKey

func (m *Migration) topicObstacles() []string {
	// A cluster whose brokers have our object store has finished its migration.
	hasOurStore := slices.ContainsFunc(slices.Collect(maps.Values(m.Nodes)), func(n *Node) bool { return n.IsOurs && n.Settings[config.RemoteURLKey] != "" })
	if topics := m.TopicKeys[tieredKey]; len(topics) > 0 && !hasOurStore {
		return []string{"Barnabas cannot read the remote records of " + abbreviateTopicList(topics) + ": save them with barnabas backup, " +
			"then set remote.storage.enable=false and remote.log.delete.on.disable=true, which deletes them. See docs/reference/object-stores.md"}
	}
	return nil
}

func (m *Migration) topicDifferences() (lines []string) {
	for _, key := range slices.Sorted(maps.Keys(m.TopicKeys)) {
		if key != tieredKey {
			lines = append(lines, key+" has no effect in Barnabas: "+abbreviateTopicList(m.TopicKeys[key]))
		}
	}
	return lines
}

func abbreviateTopicList(names []string) string {
	if len(names) == 1 {
		return "topic " + names[0]
	}
	return fmt.Sprintf("topic %s and %d more", names[0], len(names)-1)
}

// joinObstacles returns the reasons why a Barnabas with a broker's settings must not join Apache Kafka's controllers.
func (n *Node) joinObstacles() []string {
	lines := settingObstacles(n.Settings)
	for _, name := range n.NotInFile {
		lines = append(lines,
			name+" was changed while the broker ran, and Barnabas would use the old value: write the new one to server.properties, and restart the broker")
	}
	if _, set := n.Settings["barnabas.cluster.secret"]; set {
		lines = append(lines, "barnabas.cluster.secret: Apache Kafka's nodes cannot prove it, so it must not be set in a mixed cluster")
	}
	return lines
}

// settingObstacles returns the settings that Barnabas rejects at startup. It checks each one alone, because the values of
// secrets are missing. It never quotes a secret.
func settingObstacles(settings map[string]string) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		k, value := config.LookupBroker(name), strings.TrimSpace(settings[name])
		switch {
		case k == nil || value == "" || strings.Contains(value, "${"): // a config provider has the value
		case name == config.RemoteSystemKey && strings.EqualFold(value, "true"):
			lines = append(lines, name+": remove it when no topic is tiered any more, and set "+config.RemoteURLKey+" after the migration")
		case k.RejectSet || k.RejectTrue:
			var problems config.Problems
			_, _, err := config.Check(config.Options{Overrides: []string{name + "=" + value}, DefaultDataDir: "data", SecureListeners: true})
			errors.As(err, &problems)
			if i := slices.IndexFunc(problems, func(p *config.Problem) bool { return p.Name == name }); i >= 0 {
				lines = append(lines, name+": "+problems[i].Reason)
			}
		case k.Name == "sasl.server.callback.handler.class" && !strings.HasPrefix(value, apacheBearerPackage) && value != bearer.StrimziValidatorClass:
			lines = append(lines, name+": Barnabas cannot run the class "+value)
		}
	}
	return lines
}

// apacheBearerPackage has Apache Kafka's classes for checking logins that Barnabas has an equivalent of.
const apacheBearerPackage = "org.apache.kafka.common.security.oauthbearer."

// ignoredSettingLines returns the settings that Barnabas starts with, but ignores.
func ignoredSettingLines(settings map[string]string) (lines []string) {
	var ignored, unknown []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		k, value := config.LookupBroker(name), settings[name]
		switch {
		case k == nil:
			unknown = append(unknown, name)
		case !k.NoDefault && value == k.Default, k.Name == "sasl.server.callback.handler.class":
		case k.Name == "metric.reporters":
			if classes := config.ReportersWithoutEffect(value); len(classes) > 0 {
				lines = append(lines, fmt.Sprintf("%s: Java plugins do not run in Barnabas: %s", name, strings.Join(classes, ",")))
			}
		case k.Name == "kafka.metrics.reporters" && value != "":
			lines = append(lines, fmt.Sprintf("%s: Java plugins do not run in Barnabas: %s", name, value))
		case k.Tier == config.TierNoEffect || k.Tier == config.TierAbandoned || k.Tier == config.TierIgnored:
			ignored = append(ignored, name)
		}
	}
	if len(ignored) > 0 {
		lines = append(lines, "no effect in Barnabas: "+strings.Join(ignored, ", "))
	}
	if len(unknown) > 0 {
		lines = append(lines, "unknown to Barnabas, perhaps of a plugin: "+strings.Join(unknown, ", "))
	}
	return lines
}

// barnabasOnlySettings lists the settings that only Barnabas has.
func barnabasOnlySettings(settings map[string]string) string {
	return strings.Join(slices.DeleteFunc(slices.Sorted(maps.Keys(settings)), func(name string) bool { return !strings.HasPrefix(name, "barnabas.") }), ", ")
}

// brokerLines collects sentences about brokers. A sentence that is true of several brokers is written once.
type brokerLines struct {
	order   []string
	brokers map[string][]int32
}

func (l *brokerLines) add(id int32, lines ...string) {
	if l.brokers == nil {
		l.brokers = map[string][]int32{}
	}
	for _, line := range lines {
		if l.brokers[line] == nil {
			l.order = append(l.order, line)
		}
		l.brokers[line] = append(l.brokers[line], id)
	}
}

func (l *brokerLines) lines() []string {
	lines := []string{}
	for _, line := range l.order {
		lines = append(lines, "broker "+ops.FormatIDs(l.brokers[line])+": "+line)
	}
	return lines
}
