package apply

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/sr"
)

// Declaration is what a set of files asks for, in the order of the files. Presets are expanded and units are converted.
// No entry appears twice.
type Declaration struct {
	Files       []string // the files that were read
	EmptyFiles  []string // those of them that have only white space
	Settings    Values   // for all brokers
	Topics      []Topic
	Credentials []Credential
	ACLs        []ACL
	Quotas      []Quota
	Levels      []Level
	Schemas     []Schema // the versions of a subject in ascending order, each after those that it refers to
	Warnings    Problems // what the files ask for and is left to other programs

	Users          map[string]Position // the users with a password, and each KafkaUser; the files have all their ACLs
	InSuperUsers   map[string]bool     // those of them that the files expect in super.users
	ApplicationIDs []string            // of the ACLs with the preset streams
	StorageTopics  []string            // of the ACLs with the preset connect
}

// Position is a line of a file.
type Position struct {
	File string
	Line int // 0: the whole file
}

// String returns the position as file:line.
func (p Position) String() string {
	if p.Line == 0 {
		return p.File
	}
	return p.File + ":" + strconv.Itoa(p.Line)
}

// Problem is a reason to reject an entry.
type Problem struct {
	At   Position // zero if no file has the entry
	Text string
}

// Error implements error. Control characters become spaces, so that a name in a file cannot steer a terminal or forge a line.
func (p Problem) Error() string {
	text := p.Text
	if p.At.File != "" {
		text = p.At.String() + ": " + text
	}
	return strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ")
}

// Problems is all reasons to reject a set of files.
type Problems []Problem

// Error implements error. Each problem is a line.
func (ps Problems) Error() string {
	lines := make([]string, len(ps))
	for i, p := range ps {
		lines[i] = p.Error()
	}
	return strings.Join(lines, "\n")
}

// Unwrap returns the problems one by one.
func (ps Problems) Unwrap() (all []error) {
	for _, p := range ps {
		all = append(all, p)
	}
	return all
}

// Add appends a problem.
func (ps *Problems) Add(at Position, format string, args ...any) {
	*ps = append(*ps, Problem{at, fmt.Sprintf(format, args...)})
}

// Err returns the problems in the order of files and lines, or nil if there are none.
func (ps Problems) Err() error {
	if len(ps) == 0 {
		return nil
	}
	slices.SortStableFunc(ps, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.At.File, b.At.File), cmp.Compare(a.At.Line, b.At.Line))
	})
	return slices.Compact(ps)
}

// Value is the value of a setting or a quota, and where it is written.
type Value struct {
	Text string
	At   Position
}

// Values maps keys to values.
type Values map[string]Value

// Topic is a declared topic.
type Topic struct {
	At         Position `yaml:"-"`
	Name       string   `yaml:"name" required:"true" doc:"The name of the topic."`
	Partitions int32    `yaml:"partitions,omitempty" min:"1" doc:"The number of partitions. It can only grow. Default: that of the brokers, or what the topic has."` //nolint:lll // a struct tag cannot be split
	Replicas   int16    `yaml:"replicas,omitempty" min:"1" doc:"The replication factor. Default: that of the brokers, or what the topic has."`
	Config     Values   `yaml:"config,omitempty" doc:"Settings of the topic. Durations and sizes may have units: 7d, 100MB."`
}

// Login identifies a SCRAM credential.
type Login struct {
	User      string
	Mechanism kadm.ScramMechanism
}

// String returns the login as in "alice (SCRAM-SHA-512)".
func (l Login) String() string { return l.User + " (" + l.Mechanism.String() + ")" }

func (l Login) compare(m Login) int {
	return cmp.Or(cmp.Compare(l.User, m.User), cmp.Compare(l.Mechanism, m.Mechanism))
}

// Credential is a declared user with one mechanism.
type Credential struct {
	At Position
	Login
	Iterations int32 // 0: the default, or what the credential has
	Password   Password
}

// Password says where a password is. Exactly one field is set.
type Password struct {
	Env  string `yaml:"env,omitempty" doc:"The environment variable that has the password."`
	File string `yaml:"file,omitempty" doc:"The file that has the password, relative to this file. A line end is removed."`

	secret  string // the path of a key of a Kubernetes Secret, for a KafkaUser
	folders *folders
}

// path returns the file that has the password, or "".
func (p *Password) path() string { return cmp.Or(p.File, p.secret) }

const maxPasswordBytes = 4096

// ReadPassword returns the password of the credential, or a [Problem]. The problem does not repeat the reference, because
// a person may have written the password in its place.
func (c *Credential) ReadPassword(getenv func(string) string) (auth.Secret, error) {
	var text, source string
	if c.Password.Env != "" {
		text, source = getenv(c.Password.Env), "its variable is not set"
	} else {
		data, _ := c.Password.folders.readPassword(c.Password.path())
		text, source = string(data), cmp.Or(c.Password.secret, "its file")+" cannot be read"
	}
	text = ops.PasswordIn(text)
	if text == "" || len(text) > maxPasswordBytes {
		return auth.Secret{}, Problem{c.At, fmt.Sprintf("user %s has no password: %s, is empty, or has more than %d bytes", c.User, source, maxPasswordBytes)}
	}
	return auth.NewSecret(text), nil
}

// ACL is a declared ACL.
type ACL struct {
	At Position
	acl.Binding
}

// Entity is what a quota applies to: a user, a client id, both together, or an address.
type Entity struct {
	User            string `yaml:"user,omitempty" doc:"The name of a user."`
	DefaultUser     bool   `yaml:"defaultUser,omitempty" doc:"Each user that has no quota of its own."`
	ClientID        string `yaml:"clientId,omitempty" doc:"A client id."`
	DefaultClientID bool   `yaml:"defaultClientId,omitempty" doc:"Each client id that has no quota of its own."`
	IP              string `yaml:"ip,omitempty" doc:"An IP address."`
	DefaultIP       bool   `yaml:"defaultIp,omitempty" doc:"Each address that has no quota of its own."`
}

// EntityPart is a component of an [Entity], as Kafka's protocol has it.
type EntityPart struct {
	Type string
	Name *string // nil: the default
}

// entityField points to the two fields of an entity that stand for one type of component.
type entityField struct {
	kind      string
	name      *string
	isDefault *bool
}

func (e *Entity) fields() []entityField {
	return []entityField{{"user", &e.User, &e.DefaultUser}, {"client-id", &e.ClientID, &e.DefaultClientID}, {"ip", &e.IP, &e.DefaultIP}}
}

// set sets a component. A nil name is the default.
func (e *Entity) set(kind string, name *string) {
	for _, f := range e.fields() {
		if f.kind == kind {
			*f.name, *f.isDefault = *cmp.Or(name, new("")), name == nil
		}
	}
}

// Parts returns the components of the entity.
func (e Entity) Parts() (parts []EntityPart) {
	for _, f := range e.fields() {
		if *f.name != "" {
			parts = append(parts, EntityPart{f.kind, f.name})
		}
		if *f.isDefault {
			parts = append(parts, EntityPart{f.kind, nil})
		}
	}
	return parts
}

func (e Entity) components() ops.QuotaEntity {
	components := ops.QuotaEntity{}
	for _, p := range e.Parts() {
		components[p.Type] = p.Name
	}
	return components
}

// String returns the entity as in "user alice, default client-id".
func (e Entity) String() string { return e.components().String() }

// QuotaKey identifies one quota of an entity.
type QuotaKey struct {
	Entity Entity
	Key    string // such as producer_byte_rate
}

// String returns the key as in "producer_byte_rate of user alice".
func (k QuotaKey) String() string { return k.Key + " of " + k.Entity.String() }

func (k QuotaKey) compare(l QuotaKey) int {
	return cmp.Or(cmp.Compare(k.Entity.String(), l.Entity.String()), cmp.Compare(k.Key, l.Key))
}

// Quota is a declared quota.
type Quota struct {
	At Position
	QuotaKey
	Value float64
}

// Level is the declared compatibility level of a subject.
type Level struct {
	At      Position
	Subject string
	Level   sr.CompatibilityLevel
}

// Schema is a declared version of a subject.
type Schema struct {
	At      Position
	Subject string
	Schema  sr.Schema
	File    string // the path of the text; "" if the entry has the text itself
	// Suspended is the subject's declared level if the version is registered without that check, and otherwise nil.
	Suspended *Level

	isRepeated bool // an earlier version of the files is the same
	// isNew says that the registry lacks the schema, and that the files have no earlier version of the subject. So a registration makes it the latest.
	isNew bool
}
