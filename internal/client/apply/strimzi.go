package apply

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"go.yaml.in/yaml/v3"
)

// Strimzi keeps a user's password in a Kubernetes Secret. Here the key KEY of the Secret NAME is the file NAME/KEY, as in a
// mounted Secret, below defaultSecretsDir beside the YAML file or below the directory that the variable names.
const (
	defaultSecretsDir  = "secrets"
	secretsDirVariable = "BARNABAS_SECRETS_DIR"
)

// superUserAnnotation is the field inSuperUsers for a KafkaUser.
const superUserAnnotation = "barnabas/in-super-users"

var (
	strimziVersions = []string{"kafka.strimzi.io/v1", "kafka.strimzi.io/v1beta2", "kafka.strimzi.io/v1beta1", "kafka.strimzi.io/v1alpha1"}
	// otherStrimziKinds are skipped. Any further kind is a typing error, and a prune would delete what it was meant to declare.
	otherStrimziKinds = []string{"Kafka", "KafkaNodePool", "KafkaConnect", "KafkaConnectS2I", "KafkaConnector", "KafkaBridge",
		"KafkaMirrorMaker", "KafkaMirrorMaker2", "KafkaRebalance"}
)

type strimziObject[Spec any] struct {
	APIVersion ignored `yaml:"apiVersion"`
	Kind       ignored `yaml:"kind"`
	Metadata   ignored `yaml:"metadata"`
	Spec       Spec    `yaml:"spec"`
	Status     ignored `yaml:"status"`
}

type kafkaTopicSpec struct {
	TopicName  string `yaml:"topicName"`
	Partitions int32  `yaml:"partitions" min:"1"`
	Replicas   int16  `yaml:"replicas" min:"1"`
	Config     Values `yaml:"config"`
}

type kafkaUserSpec struct {
	Authentication struct {
		Type     string `yaml:"type" required:"true" enum:"tls|tls-external|scram-sha-512"`
		Password *struct {
			ValueFrom struct {
				SecretKeyRef struct {
					Name     string  `yaml:"name" required:"true"`
					Key      string  `yaml:"key" required:"true"`
					Optional ignored `yaml:"optional"`
				} `yaml:"secretKeyRef" required:"true"`
			} `yaml:"valueFrom" required:"true"`
		} `yaml:"password"`
		// These two are about the certificate that Strimzi issues.
		ValidityDays ignored `yaml:"validityDays"`
		RenewalDays  ignored `yaml:"renewalDays"`
	} `yaml:"authentication"`
	Authorization struct {
		Type string         `yaml:"type" required:"true" enum:"simple"`
		ACLs []kafkaUserACL `yaml:"acls"`
	} `yaml:"authorization"`
	Quotas   Values  `yaml:"quotas"`
	Template ignored `yaml:"template"` // labels and annotations of the Secret that Strimzi writes
}

type kafkaUserACL struct {
	At       Position `yaml:"-"`
	Type     string   `yaml:"type" enum:"allow|deny"`
	Host     string   `yaml:"host"`
	Resource struct {
		Type        string `yaml:"type" required:"true" enum:"topic|group|cluster|transactionalId"`
		Name        string `yaml:"name"`
		PatternType string `yaml:"patternType" enum:"literal|prefix"`
	} `yaml:"resource" required:"true"`
	Operation  string   `yaml:"operation"`
	Operations []string `yaml:"operations"`
}

var strimziQuotas = map[string]string{"producerByteRate": "producer_byte_rate", "consumerByteRate": "consumer_byte_rate",
	"requestPercentage": "request_percentage", "controllerMutationRate": "controller_mutation_rate"}

// child returns the value at a path of keys, or nil.
func child(n *yaml.Node, path ...string) *yaml.Node {
	n = resolve(n)
	if len(path) == 0 {
		return n
	}
	for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == path[0] {
			return child(n.Content[i+1], path[1:]...)
		}
	}
	return nil
}

// childText returns the scalar at a path of keys, or "".
func childText(n *yaml.Node, path ...string) string {
	if n = child(n, path...); n == nil || n.ShortTag() == "!!null" {
		return ""
	}
	return n.Value
}

// readKubernetesObject reads a KafkaTopic or a KafkaUser, or with mayBeList a list of objects as kubectl prints it.
func (r *reader) readKubernetesObject(d *decoder, n *yaml.Node, mayBeList bool) {
	at, kind, version, name := d.at(n), childText(n, "kind"), childText(n, "apiVersion"), childText(n, "metadata", "name")
	isOurs := kind == "KafkaTopic" || kind == "KafkaUser"
	items := child(n, "items")
	switch {
	case kind == "" || version == "":
		r.problems.Add(at, "a Kubernetes object needs kind and apiVersion")
	case strings.HasSuffix(kind, "List"):
		if !mayBeList || items == nil || items.Kind != yaml.SequenceNode {
			r.problems.Add(at, "a %s needs a list of objects as its items", kind)
			return
		}
		for _, item := range items.Content {
			r.readKubernetesObject(d, resolve(item), false)
		}
	case isOurs && !slices.Contains(strimziVersions, version):
		r.problems.Add(at, "the apiVersion of a %s must be one of %s", kind, strings.Join(strimziVersions, ", "))
	case !isOurs && strings.HasPrefix(version, "kafka.strimzi.io/") && !slices.Contains(otherStrimziKinds, kind):
		r.problems.Add(at, "Strimzi has no kind %s", kind)
	case !isOurs:
		r.Warnings.Add(at, "%s %s is skipped: only KafkaTopic and KafkaUser are read", kind, name)
	case name == "" || len(name) > maxNameBytes:
		r.problems.Add(at, "a %s needs metadata.name, of at most %d bytes", kind, maxNameBytes)
	case childText(n, "metadata", "annotations", "strimzi.io/managed") == "false" ||
		childText(n, "metadata", "annotations", "strimzi.io/pause-reconciliation") == "true":
		r.problems.Add(at, "an annotation instructs Strimzi not to manage %s %s; remove the annotation or the object", kind, name)
	case kind == "KafkaTopic":
		r.checkOneCluster(at, n)
		var o strimziObject[kafkaTopicSpec]
		if r.decode(d, n, &o, "a KafkaTopic", true) {
			r.addTopic(Topic{At: at, Name: cmp.Or(o.Spec.TopicName, name), Partitions: o.Spec.Partitions, Replicas: o.Spec.Replicas, Config: o.Spec.Config})
		}
	default:
		r.checkOneCluster(at, n)
		var o strimziObject[kafkaUserSpec]
		if r.decode(d, n, &o, "a KafkaUser", true) {
			r.addKafkaUser(at, name, &o.Spec, childText(n, "metadata", "annotations", superUserAnnotation) == "true")
		}
	}
}

// checkOneCluster rejects objects of several clusters. A user of a test cluster would otherwise get its permissions in this one.
func (r *reader) checkOneCluster(at Position, n *yaml.Node) {
	switch cluster, first := childText(n, "metadata", "labels", "strimzi.io/cluster"), r.strimziCluster; {
	case first.Text == "":
		r.strimziCluster = Value{cluster, at}
	case cluster != "" && cluster != first.Text:
		r.problems.Add(at, "this object is for the cluster %s, and that at %s is for %s; apply them separately", cluster, first.At, first.Text)
	}
}

func (r *reader) addKafkaUser(at Position, name string, spec *kafkaUserSpec, inSuperUsers bool) {
	login := spec.Authentication
	if login.Password != nil && login.Type != "scram-sha-512" {
		r.problems.Add(at, "only a user with scram-sha-512 has a password")
	}
	switch login.Type {
	case "tls":
		r.Warnings.Add(at, "no certificate is issued for KafkaUser %s; it needs one with the subject CN=%[1]s", name)
		fallthrough
	case "tls-external":
		name = "CN=" + name
	case "scram-sha-512":
		secret := filepath.Join(name, "password") // where Strimzi puts a password that it generates
		if login.Password != nil {
			secret = filepath.Join(login.Password.ValueFrom.SecretKeyRef.Name, login.Password.ValueFrom.SecretKeyRef.Key)
		}
		if !filepath.IsLocal(secret) {
			r.problems.Add(at, "the name or key of the Secret is invalid")
		}
		secret = filepath.Join(cmp.Or(r.secretsDir, resolvePath(at, defaultSecretsDir)), secret)
		r.addUser(userEntry{At: at, Name: name, Password: Password{secret: secret}, Mechanisms: []string{"SCRAM-SHA-512"}})
	}
	r.Users[name] = at
	r.InSuperUsers[name] = r.InSuperUsers[name] || inSuperUsers
	for i := range spec.Authorization.ACLs {
		r.addKafkaUserACL("User:"+name, &spec.Authorization.ACLs[i])
	}
	limits := Values{}
	for key, value := range spec.Quotas {
		if strimziQuotas[key] == "" {
			r.problems.Add(value.At, "a KafkaUser has no quota %s", key)
			continue
		}
		limits[strimziQuotas[key]] = value
	}
	r.addQuotas(quotaEntry{At: at, Entity: Entity{User: name}, Limits: limits})
}

func (r *reader) addKafkaUserACL(principal string, rule *kafkaUserACL) {
	b := acl.Binding{ResourceType: acl.ParseResourceType(rule.Resource.Type), ResourceName: rule.Resource.Name, PatternType: acl.Literal,
		Principal: principal, Host: cmp.Or(rule.Host, acl.Wildcard), Permission: acl.ParsePermission(cmp.Or(rule.Type, "allow"))}
	if b.ResourceType == acl.ClusterResource {
		b.ResourceName = acl.ClusterName // Strimzi does not read the name and the pattern type of the cluster
	} else if rule.Resource.PatternType == "prefix" {
		b.PatternType = acl.Prefixed
	}
	if (rule.Operation == "") == (len(rule.Operations) == 0) {
		r.problems.Add(rule.At, "an ACL needs either operations or operation")
		return
	}
	if rule.Operation != "" {
		rule.Operations = []string{rule.Operation}
	}
	var operations []acl.Operation
	for _, name := range rule.Operations {
		if b.Operation = acl.ParseOperation(name); b.Operation < acl.All {
			r.problems.Add(rule.At, "%s is not an operation", name)
			continue
		}
		operations = append(operations, b.Operation)
	}
	mistake := ""
	if b.Permission == acl.Deny {
		mistake = deniesNoOperation(b.ResourceType, operations)
		if b.ResourceName != acl.Wildcard && strings.Contains(b.ResourceName, "*") {
			mistake = "a * is a wildcard only if it is the whole name; use patternType: prefix without it"
		}
	}
	for _, b.Operation = range operations {
		r.addACL(rule.At, b, mistake)
	}
}
