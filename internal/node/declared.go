package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/client/apply"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

// declared is the content of barnabas.apply.files.
type declared struct {
	apply.Declaration
	passwords map[apply.Login]auth.Secret
}

// readDeclared reads barnabas.apply.files and the passwords that they name, and checks what can be checked without a cluster.
func readDeclared(c *config.Config, authorizer acl.Authorizer) (*declared, error) {
	if len(c.Broker().ApplyFiles) == 0 {
		return &declared{}, nil
	}
	read, err := apply.Read(apply.Sources{Paths: c.Broker().ApplyFiles, Getenv: os.Getenv, AreTrusted: true})
	if err != nil {
		return nil, err
	}
	d := &declared{*read, map[apply.Login]auth.Secret{}}
	var problems apply.Problems
	for key, v := range d.Settings {
		if err := c.ValidateBroker(map[string]string{key: v.Text}, false); err != nil {
			problems.Add(v.At, "%v", err)
		}
	}
	for _, t := range d.Topics {
		values := map[string]string{}
		for key, v := range t.Config {
			values[key] = v.Text
		}
		if err := c.ValidateTopic(values); err != nil {
			problems.Add(t.At, "topic %s: %v", t.Name, err)
		}
	}
	for _, u := range d.Credentials {
		if d.passwords[u.Login], err = u.ReadPassword(os.Getenv); err != nil {
			problems.Add(apply.Position{}, "%v", err)
		}
	}
	if len(d.ACLs) > 0 && authorizer != nil && !authorizer.Enabled() {
		problems.Add(d.ACLs[0].At, "the broker has no authorizer, so ACLs would protect nothing; set authorizer.class.name")
	}
	// Without a registry, _schemas would be created as an ordinary topic, in which no later start could keep schemas.
	if b := c.Broker(); len(d.Levels)+len(d.Schemas) > 0 && len(b.HTTPListeners) == 0 && !b.Metadata.NoBroker {
		problems.Add(apply.Position{}, "barnabas.apply.files has schemas, and the broker has no schema registry; set barnabas.http.listeners")
	}
	if count := len(d.Settings) + len(d.Topics) + len(d.Credentials) + len(d.ACLs) + len(d.Quotas) + len(d.Levels) + len(d.Schemas); count > security.MaxSeeds {
		problems.Add(apply.Position{}, "barnabas.apply.files has %d entries, and the limit for a start is %d; use barnabas apply", count, security.MaxSeeds)
	}
	return d, problems.Err()
}

// newInitialEntries lists the entries in the order in which barnabas apply creates them, but with the schemas last.
func (n *Node) newInitialEntries(d *declared) (*initialEntries, error) {
	in := &initialEntries{store: n.store, logger: n.logger, record: func(e audit.Event) { n.broker.Audit.RecordAsync(e) }}
	for _, w := range d.Warnings {
		n.logger.Warn("a declared object is not applied in full", "err", w)
	}
	add := func(e *initialEntry) { in.pending = append(in.pending, e) }
	for _, key := range slices.Sorted(maps.Keys(d.Settings)) {
		if key != tenant.RulesKey {
			add(n.settingEntry(key, d.Settings[key]))
		}
	}
	denying, allowing := n.aclEntries(d.ACLs)
	in.pending = append(in.pending, denying...)
	for _, t := range d.Topics {
		topic := metadata.NewTopic{Name: t.Name, Partitions: cmp.Or(t.Partitions, -1), ReplicationFactor: cmp.Or(t.Replicas, -1)}
		for key, v := range t.Config {
			topic.Configs = append(topic.Configs, metadata.ConfigEntry{Name: key, Value: &v.Text})
		}
		add(n.topicEntry(topic, t.At))
	}
	for _, topic := range n.opts.Config.InitialTopics() {
		e := n.topicEntry(topic, apply.Position{File: "KAFKA_CREATE_TOPICS"})
		e.isOptional = true // as in wurstmeister's image
		add(e)
	}
	if rules, ok := d.Settings[tenant.RulesKey]; ok {
		add(n.settingEntry(tenant.RulesKey, rules))
	}
	for _, q := range d.Quotas {
		add(n.quotaEntry(q))
	}
	in.pending = append(in.pending, allowing...)
	for _, u := range d.Credentials {
		add(n.credentialEntry(u, d.passwords[u.Login]))
	}
	if len(d.Levels)+len(d.Schemas) == 0 {
		return in, nil
	}
	self := &request.Caller{Context: n.broker.Context, Principal: auth.Principal{Type: "Node", Name: fmt.Sprint(n.NodeID())}, IsNode: true}
	registry, err := n.http.Registry(self)
	// All are barriers: a version must not be registered before an earlier one, or before its compatibility level.
	for _, l := range d.Levels {
		add(&initialEntry{name: "compatibility of subject " + l.Subject, key: l.Level.String(), at: l.At, isBarrier: true,
			create: func(ctx context.Context) error { return l.Set(ctx, registry) }})
	}
	for _, s := range d.Schemas {
		add(&initialEntry{name: "schema of subject " + s.Subject, key: fmt.Sprint(s.Schema.Schema, s.Schema.References), at: s.At, isBarrier: true,
			create: func(ctx context.Context) error { return s.Register(ctx, registry) }})
	}
	return in, err
}

// defaultCanLoseRecords reports whether existing topics can lose records by a new setting for all brokers. A cluster that
// has only the brokers' own topics is new: the audit topic may exist before the first entry does.
func (n *Node) defaultCanLoseRecords(image *metadata.Image, key, value string) bool {
	settings := config.TenantSettings{Current: n.broker.Config}
	isInUse, canLose := false, false
	for t := range image.Topics() {
		if metadata.IsInternal(t.Name) || t.Name == metadata.SchemasTopic {
			continue
		}
		from := tenant.Layers{Topic: image.Config(metadata.TopicResource, t.Name), Cluster: image.Config(metadata.BrokerResource, "")}
		effective := func(topicKey string) string {
			present, _ := settings.TopicValue(topicKey, from)
			return present
		}
		isInUse = isInUse || !slices.Contains(settings.ProtectedTopics(), t.Name)
		canLose = canLose || ops.DefaultCanLoseRecords(key, value, from.Topic, effective)
	}
	return isInUse && canLose
}

// settingEntry counts a setting as existing if it can delete records, because a start cannot ask for a confirmation.
func (n *Node) settingEntry(key string, v apply.Value) *initialEntry {
	return &initialEntry{
		name: "setting " + key, at: v.At, isBarrier: true,
		look: func(image *metadata.Image) (exists, agrees bool) {
			present, exists := image.Config(metadata.BrokerResource, "")[key]
			return exists || n.defaultCanLoseRecords(image, key, v.Text), exists && apply.IsSameValue(present, v.Text)
		},
		create: func(ctx context.Context) error {
			results, err := n.store.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
				Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
				Changes:  []metadata.ConfigChange{{Name: key, Op: metadata.ConfigSet, Value: &v.Text}},
			}}})
			if err != nil {
				return err
			}
			return results[0].Err
		},
	}
}

func (n *Node) topicEntry(t metadata.NewTopic, at apply.Position) *initialEntry {
	return &initialEntry{
		name: "topic " + t.Name, at: at,
		look: func(image *metadata.Image) (exists, agrees bool) {
			present := image.Topic(t.Name)
			if present == nil {
				return false, false
			}
			own := image.Config(metadata.TopicResource, t.Name)
			differs := slices.ContainsFunc(t.Configs, func(c metadata.ConfigEntry) bool { return !apply.IsSameValue(own[c.Name], *c.Value) })
			return true, !differs && (t.Partitions < 0 || int(t.Partitions) == len(present.Partitions))
		},
		create: func(ctx context.Context) error {
			asked := n.store.Image().WithEncryptionOfNamesake(t)
			asked.Configs = slices.Clone(asked.Configs) // the store keeps its command
			results, err := n.store.CreateTopics(ctx, metadata.CreateTopics{Topics: []metadata.NewTopic{asked}, OnDemand: true})
			if err != nil {
				return err
			}
			return results[0].Err
		},
	}
}

func (n *Node) aclEntries(acls []apply.ACL) (denying, allowing []*initialEntry) {
	// An image finds ACLs only by id. The set is made at its first use, when the broker has caught up with the metadata. It
	// may become stale, but creating an ACL that exists does no harm.
	present := sync.OnceValue(func() map[acl.Binding]bool {
		set := map[acl.Binding]bool{}
		for a := range n.store.Image().ACLs() {
			set[a.Binding()] = true
		}
		return set
	})
	for _, a := range acls {
		e := &initialEntry{
			name: "ACL " + ops.FormatACL(&a.Binding), at: a.At, isBarrier: a.Permission == acl.Deny,
			look: func(*metadata.Image) (exists, agrees bool) { return present()[a.Binding], present()[a.Binding] },
			create: func(ctx context.Context) error {
				errs, err := n.store.CreateACLs(ctx, []metadata.ACL{metadata.NewACL(a.Binding)})
				if err != nil {
					return err
				}
				return errs[0]
			},
		}
		if e.isBarrier {
			denying = append(denying, e)
		} else {
			allowing = append(allowing, e)
		}
	}
	return denying, allowing
}

func (n *Node) quotaEntry(q apply.Quota) *initialEntry {
	e := q.Entity
	entity := metadata.QuotaEntity{
		User:     metadata.QuotaName{Set: e.User != "" || e.DefaultUser, Name: e.User},
		ClientID: metadata.QuotaName{Set: e.ClientID != "" || e.DefaultClientID, Name: e.ClientID},
		IP:       metadata.QuotaName{Set: e.IP != "" || e.DefaultIP, Name: e.IP},
	}
	return &initialEntry{
		name: "quota " + q.QuotaKey.String(), at: q.At,
		look: func(image *metadata.Image) (exists, agrees bool) {
			present, exists := image.Quotas(entity)[q.Key]
			return exists, present == q.Value
		},
		create: func(ctx context.Context) error {
			change := metadata.QuotaAlteration{Changes: []metadata.QuotaChange{{Key: q.Key, Value: q.Value}}}
			for _, part := range e.Parts() {
				change.Entity = append(change.Entity, metadata.QuotaComponent(part))
			}
			results, err := n.store.AlterClientQuotas(ctx, []metadata.QuotaAlteration{change}, false)
			if err != nil {
				return err
			}
			return results[0].Err
		},
	}
}

func (n *Node) credentialEntry(u apply.Credential, password auth.Secret) *initialEntry {
	mechanism := metadata.ScramMechanism(u.Mechanism)
	return &initialEntry{
		name: "user " + u.Login.String(), at: u.At,
		look: func(image *metadata.Image) (exists, agrees bool) {
			exists = image.ScramCredential(u.User, mechanism) != nil
			return exists, exists
		},
		create: func(ctx context.Context) error {
			if err := auth.CheckPasswordLength(u.User, password.Reveal(), n.broker.Config().PasswordMinLength()); err != nil {
				return protocol.Errorf(protocol.ErrPolicyViolation, "%v", err)
			}
			set := metadata.ScramUpsertion{User: u.User, Mechanism: mechanism, Iterations: cmp.Or(u.Iterations, ops.ScramDefaultIterations), Salt: auth.NewScramSalt()}
			set.SaltedPassword = auth.SaltPassword(auth.ScramHash(mechanism), password.Reveal(), set.Salt, set.Iterations)
			results, err := n.store.AlterUserScramCredentials(ctx, nil, []metadata.ScramUpsertion{set})
			if err != nil {
				return err
			}
			return results[0].Err
		},
	}
}
