package apply

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	schemadoc "github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"
)

// batchSize is the largest number of topics, ACLs or quotas in one request.
const batchSize = 1000

// Cluster sends the requests of this package. A request that fails yields an [ops.Error] or [Problems].
type Cluster struct {
	Admin    *ops.Admin
	Registry *sr.Client    // must limit the time of its requests; may be nil if no schemas are declared or to be exported
	Timeout  time.Duration // for a check that asks all brokers, and for the wait until brokers show the changes

	// CheckSchema returns why a schema is not compatible with earlier ones, or an error if it is invalid. [Cluster.Validate]
	// needs it for what the registry cannot know yet.
	CheckSchema func(level string, next schemadoc.Source, earlier []schemadoc.Source) ([]string, error)
	// CheckHistory reports for each version of a subject whether it is incompatible with any earlier one. If it is nil or fails, an
	// export asks the registry.
	CheckHistory func(level string, versions []schemadoc.Source) ([]bool, error)
	// Place returns the moves that give the chosen partitions a number of replicas. Only a plan that changes one needs it.
	Place func(s *ops.State, chosen []*ops.Partition, replicas int) ([]ops.Move, error)
}

// State is what a cluster has, as far as a plan or an export needs it.
type State struct {
	Settings    map[string]*string // for all brokers; nil if brokers hide the value
	Topics      map[string]*TopicState
	TopicNames  map[string]bool // also of those that Topics leaves out
	Credentials map[Login]int32 // the iterations
	ACLs        map[acl.Binding]bool
	Quotas      map[QuotaKey]float64
	Levels      map[string]sr.CompatibilityLevel // of the subjects that have their own
	Registered  map[*Schema]bool                 // the declared schemas that the registry has
	Superseded  map[*Schema]bool                 // those of them that are the last of their subject in the files, and not in the registry
	Versions    []sr.SubjectSchema               // only for an export
	Unchecked   map[SubjectVersion]bool          // the Versions that their subject's level would reject
	Warnings    []string                         // what the cluster has and a file cannot express

	HasNoAuthorizer bool
	Authorizers     Authorizers
	DeniedNames     map[string]facts.NameFinding // for the principals of the declared denials

	brokers []int32 // the live ones
}

// TopicState is a topic of a cluster.
type TopicState struct {
	ID         [16]byte
	Partitions int32
	Replicas   []ReplicaCount    // of each partition
	Config     map[string]string // its own settings
	Retention  map[string]string // the effective values of the keys of [ops.IsRetentionKey]
	IsEmpty    bool              // known to have no records; only read for the topics that a plan deletes
}

// SubjectVersion names one version of a subject.
type SubjectVersion struct {
	Subject string
	Version int
}

func (t *TopicState) effective(key string) string { return t.Retention[key] }

// own returns a setting that the topic has itself. t is nil for a topic that does not exist.
func (t *TopicState) own(key string) (value string, isOwn bool) {
	if t != nil {
		value, isOwn = t.Config[key]
	}
	return value, isOwn
}

// parts selects what readState reads. A user needs no permissions for the rest.
type parts struct {
	topic                         func(name string) bool
	settings, users, acls, quotas bool
	authorizers                   bool
}

// State reads what [NewPlan] needs for the same arguments.
func (c *Cluster) State(ctx context.Context, d *Declaration, o Options) (*State, error) {
	if err := o.Confine.Confine(d); err != nil { // before a registry's responses reveal other subjects
		return nil, err
	}
	declared := d.topicNames()
	changesRetention := slices.ContainsFunc(slices.Collect(maps.Keys(d.Settings)), func(key string) bool { return ops.RetentionKeyOf(key) != "" })
	_, declaresGroups := d.Settings[metadata.PrincipalGroupsKey]
	prunes := len(o.Prune) > 0
	s, err := c.readState(ctx, parts{
		topic:    func(name string) bool { return declared[name] || o.Prune.has(name) || changesRetention },
		settings: len(d.Settings) > 0,
		users:    len(d.Credentials) > 0 || prunes,
		acls:     len(d.ACLs)+len(d.Users) > 0 || prunes || declaresGroups,
		quotas:   len(d.Quotas) > 0 || prunes,

		authorizers: len(d.Users)+len(d.accounts()) > 0 || declaresGroups,
	})
	if err != nil {
		return nil, err
	}
	s.DeniedNames = c.checkDeniedNames(ctx, d)
	doomed := map[string]*TopicState{}
	for name, t := range s.Topics {
		if o.Prune.has(name) && !declared[name] {
			doomed[name] = t
		}
	}
	filled := c.mayHaveRecords(ctx, doomed)
	for name, t := range doomed {
		t.IsEmpty = !filled[name]
	}
	return s, c.readDeclaredSchemas(ctx, d, s)
}

func (d *Declaration) topicNames() map[string]bool {
	names := make(map[string]bool, len(d.Topics))
	for _, t := range d.Topics {
		names[t.Name] = true
	}
	return names
}

// isApplicationsOwn reports whether a declared application of Streams or Connect creates the topic for itself. The names of the
// topics of a foreign-key join end in -topic.
func (d *Declaration) isApplicationsOwn(name string) bool {
	if slices.Contains(d.StorageTopics, name) {
		return true
	}
	hasSuffix := func(suffix string) bool { return strings.HasSuffix(name, suffix) }
	return slices.ContainsFunc([]string{"-changelog", "-repartition", "-topic"}, hasSuffix) &&
		slices.ContainsFunc(d.ApplicationIDs, func(id string) bool { return strings.HasPrefix(name, id+"-") })
}

// readState asks the broker with the newest metadata, so that it sees the effect of the previous command.
func (c *Cluster) readState(ctx context.Context, p parts) (*State, error) {
	a, err := c.Admin.Newest(ctx)
	if err != nil {
		return nil, err
	}
	s := &State{Settings: map[string]*string{}, Topics: map[string]*TopicState{}, Credentials: map[Login]int32{}, ACLs: map[acl.Binding]bool{},
		Quotas: map[QuotaKey]float64{}, Levels: map[string]sr.CompatibilityLevel{}, Registered: map[*Schema]bool{},
		TopicNames: map[string]bool{}, Superseded: map[*Schema]bool{}, Unchecked: map[SubjectVersion]bool{}}
	err = s.readTopics(ctx, a, p.topic)
	if err == nil && p.settings {
		err = s.readSettings(ctx, a)
	}
	if err == nil && p.users {
		err = s.readUsers(ctx, a)
	}
	if err == nil && p.acls {
		err = s.readACLs(ctx, a)
	}
	if err == nil && p.quotas {
		err = s.readQuotas(ctx, a)
	}
	if err == nil && p.authorizers {
		asking, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		s.readAuthorizers(asking, a)
	}
	return s, err
}

func (s *State) readTopics(ctx context.Context, a *ops.Admin, isWanted func(string) bool) error {
	// A reassignment that begins or ends near the listing of topics is in one of the two lists. A team may have permissions
	// only on its topics, so the lists are optional.
	moves, _ := ops.ListReassignments(ctx, a.AsClient())
	m, err := a.AllTopics(ctx)
	if err != nil {
		return err
	}
	for _, b := range m.Brokers {
		s.brokers = append(s.brokers, b.NodeID)
	}
	if later, _ := ops.ListReassignments(ctx, a.AsClient()); moves != nil && later != nil {
		maps.Copy(moves, later)
	} else {
		moves = nil
	}
	for _, t := range m.Topics {
		name := *t.Topic
		s.TopicNames[name] = true
		if isOwnTopic(name) || t.IsInternal || !isWanted(name) {
			continue
		}
		state := &TopicState{ID: t.TopicID, Partitions: int32(len(t.Partitions)), Config: map[string]string{}, Retention: map[string]string{}}
		for i := range t.Partitions {
			state.Replicas = append(state.Replicas, countReplicas(name, &t.Partitions[i], moves))
		}
		s.Topics[name] = state
	}
	for names := range slices.Chunk(slices.Sorted(maps.Keys(s.Topics)), batchSize) {
		resources, err := describeConfigs(ctx, a, kmsg.ConfigResourceTypeTopic, names)
		if err != nil {
			return err
		}
		for _, r := range resources {
			t := s.Topics[r.ResourceName]
			for _, c := range r.Configs {
				if t == nil || c.Value == nil {
					continue
				}
				if (c.Source == kmsg.ConfigSourceDynamicTopicConfig && !isManagedByBrokers(c.Name)) || isEncryption(c.Name, *c.Value) {
					t.Config[c.Name] = *c.Value
				}
				if ops.IsRetentionKey(c.Name) {
					t.Retention[c.Name] = *c.Value
				}
			}
		}
	}
	return nil
}

// isEncryption reports whether a setting encrypts a topic. It then counts as the topic's own even if it is the cluster's default,
// because it cannot be taken back, and an exported topic must not be in clear elsewhere.
func isEncryption(key, value string) bool {
	return key == metadata.EncryptionKey && metadata.IsTrue(value)
}

func describeConfigs(ctx context.Context, a *ops.Admin, kind kmsg.ConfigResourceType, names []string) ([]kmsg.DescribeConfigsResponseResource, error) {
	resp, err := ops.ConfigsRequest(kind, names).RequestWith(ctx, a.AsClient())
	if err != nil {
		return nil, &ops.Error{Op: "cannot read settings", Err: err}
	}
	return resp.Resources, ops.ConfigsError(resp.Resources)
}

func (s *State) readSettings(ctx context.Context, a *ops.Admin) error {
	resources, err := describeConfigs(ctx, a, kmsg.ConfigResourceTypeBroker, []string{""})
	for _, r := range resources {
		for _, c := range r.Configs {
			if c.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig && !isManagedByBrokers(c.Name) {
				s.Settings[c.Name] = c.Value
			}
		}
	}
	return err
}

func (s *State) readUsers(ctx context.Context, a *ops.Admin) error {
	credentials, err := ops.ScramUsers(ctx, a.AsClient())
	for _, c := range credentials {
		s.Credentials[Login{c.User, ops.ParseScramMechanism(c.Mechanism)}] = c.Iterations
	}
	return err
}

func (s *State) readACLs(ctx context.Context, a *ops.Admin) error {
	everything := acl.Everything
	bindings, err := a.DescribeACLs(ctx, &everything)
	if s.HasNoAuthorizer = errors.Is(err, kerr.SecurityDisabled); s.HasNoAuthorizer {
		return nil
	}
	for _, b := range bindings {
		s.ACLs[b] = true
	}
	return err
}

func (s *State) readQuotas(ctx context.Context, a *ops.Admin) error {
	entries, err := ops.QuotasOf(ctx, a.AsClient(), nil, false)
	for _, entry := range entries {
		var e Entity
		for kind, name := range entry.Entity {
			e.set(kind, name)
		}
		if len(e.Parts()) != len(entry.Entity) {
			s.Warnings = append(s.Warnings, "the quotas of an entity with an empty name are left out")
			continue
		}
		for key, value := range entry.Values {
			s.Quotas[QuotaKey{e, key}] = value
		}
	}
	return err
}

// mayHaveRecords is [ops.MayHaveRecords] for all partitions of the topics.
func (c *Cluster) mayHaveRecords(ctx context.Context, topics map[string]*TopicState) map[string]bool {
	var partitions []protocol.TopicPartition
	for name, t := range topics {
		for p := range t.Partitions {
			partitions = append(partitions, protocol.TopicPartition{Topic: name, Partition: p})
		}
	}
	return ops.MayHaveRecords(ctx, c.Admin.AsClient(), partitions)
}
