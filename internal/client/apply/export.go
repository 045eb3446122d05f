package apply

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/twmb/franz-go/pkg/sr"
	"go.yaml.in/yaml/v3"
)

// File is a file of an export.
type File struct {
	Name string
	Text []byte
}

// WholeState reads all that [Export] writes. With prefixes, it keeps only what a prune with them covers, all ACLs that
// apply to those users, and the subjects with the prefixes.
func (c *Cluster) WholeState(ctx context.Context, only Prefixes) (*State, error) {
	isWanted := func(name string) bool { return len(only) == 0 || only.has(name) }
	s, err := c.readState(ctx, parts{topic: isWanted, settings: len(only) == 0, users: true, acls: true, quotas: true, authorizers: true})
	if err != nil {
		return nil, err
	}
	if len(only) > 0 {
		maps.DeleteFunc(s.Credentials, func(l Login, _ int32) bool { return !only.has(l.User) })
		var users []string
		for login := range s.Credentials {
			users = append(users, login.User)
		}
		principals := principalsOf(users, s.Authorizers.Members)
		maps.DeleteFunc(s.ACLs, func(b acl.Binding, _ bool) bool { return !only.hasACL(&b) && !principals[b.Principal] })
		maps.DeleteFunc(s.Quotas, func(k QuotaKey, _ float64) bool { return !only.hasEntity(k.Entity) })
	}
	if c.Registry == nil {
		return s, nil
	}
	return s, c.readAllSchemas(ctx, isWanted, s)
}

// Export returns the files that declare a state. Each warning names something that they lack, or that apply would reject. Equal states give
// equal files.
func Export(s *State) (files []File, warnings []string, err error) {
	warnings = slices.Clone(s.Warnings)
	settings := Values{}
	for _, key := range slices.Sorted(maps.Keys(s.Settings)) {
		if k := config.LookupBroker(key); s.Settings[key] == nil || k == nil || k.Sensitive() {
			warnings = append(warnings, "the setting "+key+" is left out, because it is secret or unknown")
			continue
		}
		settings[key] = Value{Text: *s.Settings[key]}
	}
	topics := exportTopics(s)
	for _, t := range topics {
		if t.Replicas == 0 {
			warnings = append(warnings, "the replicas of topic "+t.Name+" are left out, because its partitions have different numbers, or may be moving")
		}
	}
	subjects, lost := exportSubjects(s)
	for _, part := range []struct {
		name string
		doc  document
	}{
		{"acls", document{ACLs: exportACLs(s)}}, {"cluster", document{Cluster: settings}}, {"quotas", document{Quotas: exportQuotas(s)}},
		{"schemas", document{Schemas: subjects}}, {"topics", document{Topics: topics}}, {"users", document{Users: exportUsers(s)}},
	} {
		var text bytes.Buffer
		encoder := yaml.NewEncoder(&text)
		encoder.SetIndent(2)
		encodeErr := encoder.Encode(part.doc)
		closeErr := encoder.Close()
		if err := cmp.Or(encodeErr, closeErr); err != nil {
			return nil, nil, fmt.Errorf("write the %s: %w", part.name, err)
		}
		if text.String() == "{}\n" {
			continue
		}
		f := File{part.name + ".yaml", text.Bytes()}
		files = append(files, f)
		// Brokers accept some entries that a file must not have, such as an ACL for a principal without a name.
		r := newReader("")
		r.existing = func() *State { return s }
		r.readFile(f.Name, f.Text, nil)
		if len(f.Text) > maxFileBytes {
			r.problems.Add(Position{File: f.Name}, "it has more than %d bytes; divide it", maxFileBytes)
		}
		for _, p := range r.problems {
			warnings = append(warnings, "apply will reject "+p.Error())
		}
	}
	return files, append(warnings, lost...), nil
}

func exportTopics(s *State) (topics []Topic) {
	for _, name := range slices.Sorted(maps.Keys(s.Topics)) {
		present := s.Topics[name]
		t := Topic{Name: name, Partitions: present.Partitions, Replicas: present.replicationFactor(), Config: Values{}}
		for key, value := range present.Config {
			t.Config[key] = Value{Text: value}
		}
		topics = append(topics, t)
	}
	return topics
}

// exportUsers gives each user a variable for its password. No two users get the same.
func exportUsers(s *State) (users []userEntry) {
	variables, taken := map[string]string{}, map[string]bool{}
	for _, login := range slices.SortedFunc(maps.Keys(s.Credentials), Login.compare) {
		if variables[login.User] == "" {
			variable := passwordVariable(login.User)
			for n := 2; taken[variable]; n++ {
				variable = fmt.Sprint(passwordVariable(login.User), "_", n)
			}
			variables[login.User], taken[variable] = variable, true
		}
		u := userEntry{Name: login.User, Password: Password{Env: variables[login.User]}, Mechanisms: []string{login.Mechanism.String()}}
		u.InSuperUsers = s.Authorizers.SuperUsers["User:"+login.User]
		if iterations := s.Credentials[login]; iterations != ops.ScramDefaultIterations {
			u.Iterations = iterations
		}
		if last := len(users) - 1; last >= 0 && users[last].Name == u.Name && users[last].Iterations == u.Iterations {
			users[last].Mechanisms = nil // both
			continue
		}
		users = append(users, u)
	}
	return users
}

func passwordVariable(user string) string {
	return "PASSWORD_" + strings.Map(func(r rune) rune {
		if ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') {
			return r
		}
		return '_'
	}, strings.ToUpper(user))
}

// exportACLs writes one entry for all resources on which a principal has the same operations.
func exportACLs(s *State) (entries []aclEntry) {
	var resources []acl.Binding // without their operations
	operations := map[acl.Binding][]string{}
	for _, b := range slices.SortedFunc(maps.Keys(s.ACLs), compareACLs) {
		name := b.Operation.Name()
		b.Operation = 0
		if operations[b] == nil {
			resources = append(resources, b)
		}
		operations[b] = append(operations[b], name)
	}
	type entryKey struct {
		principal, host, operations string
		deny, literal               bool
	}
	index := map[entryKey]int{}
	for _, b := range resources {
		name := b.ResourceName
		needsLiteral := b.PatternType == acl.Literal && name != acl.Wildcard && strings.HasSuffix(name, "*")
		if b.PatternType == acl.Prefixed {
			name += "*"
		}
		key := entryKey{principal: b.Principal, host: b.Host, operations: strings.Join(operations[b], ","), deny: b.Permission == acl.Deny, literal: needsLiteral}
		if _, exists := index[key]; !exists {
			index[key] = len(entries)
			e := aclEntry{Principal: b.Principal, Operations: operations[b], Deny: key.deny, Literal: key.literal}
			if b.Host != acl.Wildcard {
				e.Hosts = []string{b.Host}
			}
			entries = append(entries, e)
		}
		e := &entries[index[key]]
		e.Cluster = e.Cluster || b.ResourceType == acl.ClusterResource
		for _, list := range e.resourceLists() {
			if list.kind == b.ResourceType {
				*list.names = append(*list.names, name)
			}
		}
	}
	slices.SortStableFunc(entries, func(a, b aclEntry) int { return cmp.Compare(a.Principal, b.Principal) })
	return entries
}

func exportQuotas(s *State) (entries []quotaEntry) {
	for _, key := range slices.SortedFunc(maps.Keys(s.Quotas), QuotaKey.compare) {
		if len(entries) == 0 || entries[len(entries)-1].Entity != key.Entity {
			entries = append(entries, quotaEntry{Entity: key.Entity, Limits: Values{}})
		}
		entries[len(entries)-1].Limits[key.Key] = Value{Text: formatQuota(s.Quotas[key])}
	}
	return entries
}

// exportSubjects writes a subject after those that it refers to, because schemas are registered in the order of the file.
func exportSubjects(s *State) (entries []subjectEntry, warnings []string) {
	left := map[string][]sr.SubjectSchema{}
	for _, v := range s.Versions {
		left[v.Subject] = append(left[v.Subject], v)
	}
	var add func(subject string)
	add = func(subject string) {
		versions, isLeft := left[subject]
		if !isLeft {
			return
		}
		delete(left, subject)
		slices.SortFunc(versions, func(a, b sr.SubjectSchema) int { return cmp.Compare(a.Version, b.Version) })
		e := subjectEntry{Subject: subject}
		if level, isSet := s.Levels[subject]; isSet {
			e.Compatibility = level.String()
		}
		for _, v := range versions {
			version := versionEntry{Type: strings.ToLower(v.Type.String()), Text: v.Schema.Schema, Unchecked: s.Unchecked[SubjectVersion{subject, v.Version}]}
			for _, ref := range v.References {
				add(ref.Subject)
				version.References = append(version.References, referenceEntry{Name: ref.Name, Subject: ref.Subject, Version: int32(ref.Version)})
			}
			if hasOwnMetadata(v.SchemaMetadata) || v.SchemaRuleSet != nil {
				warnings = append(warnings, fmt.Sprintf("the metadata and rules of version %d of subject %s are left out", v.Version, subject))
			}
			e.Versions = append(e.Versions, version)
		}
		entries = append(entries, e)
	}
	for _, subject := range slices.Sorted(maps.Keys(left)) {
		add(subject)
	}
	return entries, warnings
}

// RenumberedSubjects returns the subjects that have deleted versions. Their other versions get other numbers in another registry.
func (s *State) RenumberedSubjects() []string {
	counts, highest := map[string]int{}, map[string]int{}
	for _, v := range s.Versions {
		counts[v.Subject]++
		highest[v.Subject] = max(highest[v.Subject], v.Version)
	}
	maps.DeleteFunc(counts, func(subject string, count int) bool { return count == highest[subject] })
	return slices.Sorted(maps.Keys(counts))
}

// hasOwnMetadata ignores the property that a registry adds when an old schema becomes the latest again.
func hasOwnMetadata(m *sr.SchemaMetadata) bool {
	return m != nil && (len(m.Tags)+len(m.Sensitive) > 0 || len(m.Properties) != 1 || m.Properties["confluent:version"] == "")
}

// MarshalYAML implements [yaml.Marshaler]. Durations and sizes get units, and the rules for tenants are a list.
func (vs Values) MarshalYAML() (any, error) {
	written := map[string]any{}
	for key, v := range vs {
		text := ops.ConvertFromSettingUnit(key, v.Text)
		switch n, err := strconv.ParseInt(text, 10, 64); {
		case key == tenant.RulesKey && text != "":
			written[key] = strings.Split(text, ",")
		case err == nil && strconv.FormatInt(n, 10) == text:
			written[key] = n
		default:
			written[key] = text
		}
	}
	return written, nil
}
