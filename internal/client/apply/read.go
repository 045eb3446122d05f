package apply

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"go.yaml.in/yaml/v3"
)

const (
	maxFileBytes = 16 << 20
	// maxNodes limits the number of YAML nodes in a file after its aliases are expanded. Without a limit, a small file with nested aliases
	// could expand to a huge one.
	maxNodes = 4_000_000
	// maxACLs bounds the ACLs after each entry's operations, hosts and resources are multiplied.
	maxACLs = 1_000_000
	// maxNameBytes bounds names and paths. A name is repeated for each ACL, quota and problem of its entry.
	maxNameBytes = 2048
	// maxSchemaBytes bounds the files of all schemas together, because many versions can name one file.
	maxSchemaBytes = 256 << 20
)

// Sources names the files to read.
type Sources struct {
	// Paths are files and directories. A directory stands for the *.yaml and *.yml files in and below it, except for names
	// that begin with a dot. The path "-" is Stdin.
	Paths  []string
	Stdin  io.Reader
	Getenv func(string) string
	// AreTrusted is set for the files that a broker applies when it starts (barnabas.apply.files). It has two effects:
	//
	//   - The files may refer to any other file. Untrusted files may refer only to files in the directories of Paths, and to passwords in
	//     the directory of secrets.
	//   - A Deny for a misspelled group or account is a warning and not an error, because a broker that has started with these files must
	//     still start after an upgrade.
	AreTrusted bool
	// Existing, if set, returns the users, ACLs and quotas of the cluster, or nil if they cannot be read. Read calls it at most
	// once, and only if it finds an entry that can have no effect.
	Existing func() *State
}

// Read reads the files and the schemas that they name, but no passwords. If anything is wrong, the error is [Problems].
func Read(s Sources) (*Declaration, error) {
	r := newReader(s.Getenv(secretsDirVariable))
	r.isStart = s.AreTrusted
	if s.Existing != nil {
		r.existing = sync.OnceValue(s.Existing)
	}
	if !s.AreTrusted {
		var err error
		if r.folders, err = newFolders(s.Paths, r.secretsDir); err != nil {
			return nil, err
		}
	}
	for _, path := range s.Paths {
		if path == "-" && s.Stdin != nil {
			data, err := textfile.ReadArgument(path, s.Stdin, maxFileBytes)
			// If the program that writes to the pipe fails, the input is empty. Accepting that as an empty declaration would make a prune
			// delete everything that the program should have declared.
			if err == nil && len(bytes.TrimSpace(data)) == 0 {
				err = errors.New("it is empty; {} declares nothing")
			}
			r.readFile("stdin", data, err)
			continue
		}
		for _, file := range r.filesAt(filepath.Clean(path)) {
			if !slices.Contains(r.Files, file) {
				data, err := r.folders.readYAML(file)
				r.readFile(file, data, err)
			}
		}
	}
	if err := r.problems.Err(); err != nil {
		return nil, err
	}
	r.Schemas = inOrderOfReferences(r.Schemas)
	return &r.Declaration, nil
}

// reader collects the entries of all files.
type reader struct {
	Declaration
	problems       Problems
	folders        *folders
	seen           map[any]Position // where each entry was declared first
	secretsDir     string           // "" for the default
	strimziCluster Value            // the first label strimzi.io/cluster
	aclCount       int              // the ACLs read so far, including duplicates
	schemaBytes    int              // read from files
	isStart        bool             // see Sources.AreTrusted
	existing       func() *State    // see Sources.Existing
}

func newReader(secretsDir string) *reader {
	empty := Declaration{Settings: Values{}, Users: map[string]Position{}, InSuperUsers: map[string]bool{}}
	return &reader{Declaration: empty, seen: map[any]Position{}, secretsDir: secretsDir, existing: func() *State { return nil }}
}

// filesAt returns the files that a path stands for. Names with a dot are left out, because a mounted ConfigMap has each file
// once more below ..data.
func (r *reader) filesAt(path string) (files []string) {
	entries, err := os.ReadDir(path)
	if info, statErr := os.Stat(path); statErr != nil || !info.IsDir() {
		return []string{path}
	}
	if err != nil {
		r.problems.Add(Position{File: path}, "cannot read the directory: %v", withoutPath(err))
	}
	for _, e := range entries {
		name := filepath.Join(path, e.Name())
		switch {
		case strings.HasPrefix(e.Name(), "."):
		case e.IsDir():
			files = append(files, r.filesAt(name)...)
		case slices.Contains(yamlExtensions, filepath.Ext(name)):
			files = append(files, name)
		case e.Type()&fs.ModeSymlink != 0 && e.Name() != defaultSecretsDir:
			// Links can form a cycle. But if their files were left out silently, a prune would delete what they declare.
			if info, err := os.Stat(name); err == nil && info.IsDir() {
				r.problems.Add(Position{File: name}, "links to directories are not followed; name the directory itself")
			}
		}
	}
	return files
}

func withoutPath(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

func (r *reader) readFile(file string, data []byte, err error) {
	r.Files = append(r.Files, file)
	if err != nil {
		r.problems.Add(Position{File: file}, "cannot read the file: %v", withoutPath(err))
		return
	}
	if len(bytes.TrimSpace(data)) == 0 {
		r.EmptyFiles = append(r.EmptyFiles, file)
	}
	// The parser takes 200 bytes for each value before the values can be counted.
	if bytes.Count(data, []byte(","))+bytes.Count(data, []byte("\n")) > maxNodes/2 {
		r.problems.Add(Position{File: file}, "the file has more than %d lines and commas; divide it", maxNodes/2)
		return
	}
	d := &decoder{file: file, problems: &r.problems, fields: map[reflect.Type]map[string]reflect.StructField{}}
	budget := min(maxNodes, 100_000+100*len(data))
	for documents := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var root yaml.Node
		if err := documents.Decode(&root); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			r.problems = append(r.problems, syntaxProblem(file, err))
			return
		}
		if budget = remainingBudget(budget, &root, 0); budget < 0 {
			d.fail(&root, "the file has too many values, or aliases make this file too large")
			return
		}
		if n := root.Content[0]; n.ShortTag() != "!!null" {
			r.readDocument(d, n)
		}
	}
}

// syntaxProblem converts an error of the YAML parser. Only its messages on anchors quote the file.
func syntaxProblem(file string, err error) Problem {
	at, text := Position{File: file}, strings.TrimPrefix(err.Error(), "yaml: ")
	if rest, ok := strings.CutPrefix(text, "line "); ok {
		number, reason, _ := strings.Cut(rest, ": ")
		at.Line, _ = strconv.Atoi(number)
		text = reason
	}
	if strings.Contains(text, "anchor '") {
		text = "a value begins with * and is no alias of an anchor; put it in quotes"
	}
	return Problem{at, "not valid YAML: " + text + syntaxAdvice[text]}
}

// syntaxAdvice has the usual cause of some messages of the YAML parser. For an item of a list or a mapping, the parser names
// the line before the first item.
var syntaxAdvice = map[string]string{
	"found character that cannot start any token":           "; indent with spaces instead of tabs, and put a value that begins with a sign in quotes",
	"found a tab character that violates indentation":       "; indent with spaces instead of tabs",
	"did not find expected '-' indicator":                   "; check the indentation of the lines below",
	"did not find expected key":                             "; check the indentation of the lines below",
	"mapping values are not allowed in this context":        "; check the indentation, and put a value that has a colon in quotes",
	"did not find expected alphabetic or numeric character": "; put a * in quotes",
}

func (r *reader) readDocument(d *decoder, n *yaml.Node) {
	if child(n, "kind") != nil || child(n, "apiVersion") != nil {
		r.readKubernetesObject(d, n, true)
		return
	}
	var doc document
	if !r.decode(d, n, &doc, "the file", false) {
		return
	}
	for key, value := range r.withoutUnits(doc.Cluster) {
		r.addSetting(key, value)
	}
	for _, t := range doc.Topics {
		r.addTopic(t)
	}
	for _, u := range doc.Users {
		r.addUser(u)
	}
	for i := range doc.ACLs {
		r.addACLEntry(&doc.ACLs[i])
	}
	for _, q := range doc.Quotas {
		r.addQuotas(q)
	}
	for _, s := range doc.Schemas {
		r.addSubject(s)
	}
}

// decode decodes a document and reports whether it has no problems.
func (r *reader) decode(d *decoder, n *yaml.Node, into any, name string, nullIsAbsent bool) bool {
	before := len(r.problems)
	d.nullIsAbsent = nullIsAbsent
	d.decode(n, reflect.ValueOf(into).Elem(), name, "")
	return len(r.problems) == before
}

// isFirst reports whether an entry is new. If it is not, that is a problem. what names the entry, and is its identity.
func (r *reader) isFirst(at Position, what string) bool {
	if first, twice := r.seen[what]; twice {
		r.problems.Add(at, "%s is also declared at %s", what, first)
		return false
	}
	r.seen[what] = at
	return true
}

// withoutUnits converts durations and sizes to the units of their settings.
func (r *reader) withoutUnits(values Values) Values {
	for key, v := range values {
		text, err := ops.ConvertToSettingUnit(key, strings.TrimSpace(v.Text))
		if err != nil {
			r.problems.Add(v.At, "%v", err)
		} else if _, err := strconv.ParseFloat(text, 64); err != nil && ops.DescribeSettingUnit(key) != "" {
			r.problems.Add(v.At, "%s must be %s", key, ops.DescribeSettingUnit(key))
		}
		values[key] = Value{text, v.At}
	}
	return values
}

// isManagedByBrokers reports whether a setting is managed by the brokers, or by the commands that move replicas, as replication throttles are.
// Files may not declare such a setting, and it is left out when the state of the cluster is read.
func isManagedByBrokers(key string) bool {
	return key == metadata.DrainedBrokersKey || metadata.IsNodeState(key) || strings.Contains(key, ".replication.throttled.")
}

// isOwnTopic reports whether brokers create and need a topic. Files never have such a topic.
func isOwnTopic(name string) bool { return metadata.IsInternal(name) || name == metadata.SchemasTopic }

func (r *reader) addSetting(key string, v Value) {
	switch k := config.LookupBroker(key); {
	case k == nil: // brokers would accept it, and hide its value
		r.problems.Add(v.At, "brokers have no setting %s", key)
	case k.Sensitive():
		r.problems.Add(v.At, "%s is a secret, which does not belong in this file; use barnabas config set", key)
	case isManagedByBrokers(key):
		r.problems.Add(v.At, "%s cannot be declared: brokers and their commands change it", key)
	case r.isFirst(v.At, "setting "+key):
		r.Settings[key] = v
	}
}

func (r *reader) addTopic(t Topic) {
	for key, v := range r.withoutUnits(t.Config) {
		if isManagedByBrokers(key) {
			r.problems.Add(v.At, "%s cannot be declared: brokers and their commands change it", key)
		}
		if k := config.LookupBroker(key); k != nil && k.Sensitive() { // a plan would print the value
			r.problems.Add(v.At, "%s is a secret, and no setting of a topic", key)
		}
	}
	switch reason := metadata.InvalidTopicName(t.Name); {
	case reason != "":
		r.problems.Add(t.At, "the name of the topic is invalid: %s", reason)
	case isOwnTopic(t.Name):
		r.problems.Add(t.At, "topic %s belongs to the brokers, and cannot be declared", t.Name)
	case r.isFirst(t.At, "topic "+t.Name):
		// Brokers reject the second of two such topics, but only once the first exists.
		same := strings.ReplaceAll(t.Name, ".", "_")
		if metadata.HasCollisionCharacters(t.Name) {
			r.isFirst(t.At, "a topic whose name differs from "+same+" only in . and _")
		}
		r.Topics = append(r.Topics, t)
	}
}

// resolvePath returns the path of a file that the file at a position names.
func resolvePath(at Position, path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(filepath.Dir(at.File), path)
}

var allMechanisms = []string{"SCRAM-SHA-256", "SCRAM-SHA-512"}

func (r *reader) addUser(u userEntry) {
	if u.Password.secret == "" && (u.Password.Env == "") == (u.Password.File == "") {
		r.problems.Add(u.At, "the password of user %s needs either env or file", u.Name)
	}
	if strings.HasPrefix(u.Password.Env, "$") {
		r.problems.Add(u.At, "env is the name of a variable, without $")
	}
	r.checkEffect(u.At, ops.PrincipalAsName(u.Name), func(s *State) bool { return s.hasUser(u.Name) })
	r.Users[u.Name] = u.At
	r.InSuperUsers[u.Name] = r.InSuperUsers[u.Name] || u.InSuperUsers
	u.Password.File, u.Password.folders = resolvePath(u.At, u.Password.File), r.folders
	if path := u.Password.path(); path != "" {
		if err := r.folders.checkPassword(path); err != nil {
			r.problems.Add(u.At, "the file with the password of user %s is rejected: %v; %s names a directory for passwords", u.Name, err, secretsDirVariable)
		}
	}
	if u.Mechanisms == nil {
		u.Mechanisms = allMechanisms
	}
	for _, mechanism := range u.Mechanisms {
		login := Login{u.Name, ops.ParseScramMechanism(mechanism)}
		if r.isFirst(u.At, "user "+login.String()) {
			r.Credentials = append(r.Credentials, Credential{At: u.At, Login: login, Iterations: u.Iterations, Password: u.Password})
		}
	}
}

// addACL adds an ACL, unless it is there: presets overlap. It reports whether the ACL is valid. mistake says why the
// ACL's entry can match no request, or is "".
func (r *reader) addACL(at Position, b acl.Binding, mistake string) bool {
	r.aclCount++
	if r.aclCount > maxACLs {
		r.problems.Add(at, "the files have more than %d ACLs", maxACLs)
		return false
	}
	exists := func(s *State) bool { return s.ACLs[b] }
	if !r.checkEffect(at, mistake, exists) {
		return false
	}
	if _, twice := r.seen[b]; twice {
		return true
	}
	if kind, name, _ := strings.Cut(b.Principal, ":"); kind == "" || name == "" {
		r.problems.Add(at, "a principal has a type and a name, as in User:alice")
		return false
	}
	if err := b.Validate(); err != nil {
		r.problems.Add(at, "the ACL is invalid: %v", err)
		return false
	}
	reason := deniesNothing(&b)
	if misspelling := acl.PrincipalMistake(b.Principal); reason == "" && misspelling != "" && b.Permission == acl.Deny {
		if r.isStart {
			r.Warnings.Add(at, "this ACL denies nothing: %s", misspelling)
		} else {
			reason = misspelling
		}
	}
	if mistake == "" && !r.checkEffect(at, reason, exists) {
		return false
	}
	r.seen[b] = at
	r.ACLs = append(r.ACLs, ACL{at, b})
	return true
}

func (r *reader) addQuotas(q quotaEntry) {
	parts := q.Parts()
	isPair := len(parts) == 2 && parts[0].Type == "user" && parts[1].Type == "client-id"
	if len(parts) != 1 && !isPair {
		r.problems.Add(q.At, "a quota is for a user, a client id, both together, or an address")
		return
	}
	mistake := ops.PrincipalAsName(q.User)
	if q.User == "*" || q.ClientID == "*" {
		mistake = "* is no wildcard in a quota; write defaultUser: true or defaultClientId: true"
	}
	r.checkEffect(q.At, mistake, func(s *State) bool { return s.hasQuotas(q.Entity) })
	for _, key := range slices.Sorted(maps.Keys(q.Limits)) {
		v := q.Limits[key]
		if value, err := ops.ParseQuotaValue(key, v.Text); err != nil || value <= 0 {
			r.problems.Add(v.At, "%s must be a number above 0; producer_byte_rate and consumer_byte_rate may be a size, such as 10MB", key)
		} else if k := (QuotaKey{q.Entity, key}); r.isFirst(v.At, "quota "+k.String()) {
			r.Quotas = append(r.Quotas, Quota{At: v.At, QuotaKey: k, Value: value})
		}
	}
}
