//go:build peers

package torture

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// configure gives a topic settings and ACLs with many digits, and changes a default of the brokers. The retention is decades, so
// that only the comparison of the settings notices a changed digit.
func configure(ctx context.Context, admin *kadm.Client, topic string) error {
	set := func(name, value string) kadm.AlterConfig { return kadm.AlterConfig{Name: name, Value: &value} }
	ofTopic, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{set("retention.ms", "987654321987"), set("retention.bytes", "876543219876")}, topic)
	if err != nil {
		return err
	}
	ofBrokers, err := admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{set("log.retention.bytes", fmt.Sprint(765432198765+int64(len(topic))))})
	if err != nil {
		return err
	}
	for _, result := range slices.Concat(ofTopic, ofBrokers) {
		if result.Err != nil {
			return result.Err
		}
	}
	created, err := admin.CreateACLs(ctx, kadm.NewACLs().Topics(topic).ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead).
		Allow("User:1234567").AllowHosts("192.0.2.17").Deny("User:7654321").DenyHosts("192.0.2.18"))
	for _, result := range created {
		if result.Err != nil {
			return result.Err
		}
	}
	return err
}

// readSettings returns a line for each ACL, and for each setting in the metadata of the scene's topics and of the brokers.
func (s *scene) readSettings(addr string) (lines []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(addr))
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	var topics []string
	for _, tp := range s.partitions() {
		topics = append(topics, tp.Topic)
	}
	ofTopics, err := admin.DescribeTopicConfigs(ctx, slices.Compact(topics)...)
	if err != nil {
		return nil, err
	}
	for _, topic := range ofTopics {
		for _, c := range topic.Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig || c.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig {
				lines = append(lines, fmt.Sprintf("%s: %s=%s from %v", topic.Name, c.Key, c.MaybeValue(), c.Source))
			}
		}
	}
	described, err := admin.DescribeACLs(ctx, kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Operations(kadm.OpAny).
		Allow().AllowHosts().Deny().DenyHosts())
	for _, result := range described {
		if result.Err != nil {
			return nil, result.Err
		}
		for _, acl := range result.Described {
			lines = append(lines, fmt.Sprintf("ACL %+v", acl))
		}
	}
	slices.Sort(lines)
	return lines, err
}

// checkSettings returns an error unless a broker has the settings and ACLs of the undamaged scene.
func (s *scene) checkSettings(addr string) error {
	now, err := s.readSettings(addr)
	if err != nil || slices.Equal(now, s.settings) {
		return err
	}
	without := func(a, b []string) []string {
		return slices.DeleteFunc(slices.Clone(a), func(line string) bool { return slices.Contains(b, line) })
	}
	return fmt.Errorf("settings and ACLs have changed: new %q, missing %q", without(now, s.settings), without(s.settings, now))
}
