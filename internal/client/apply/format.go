package apply

// The types of this file, with Topic, Password and Entity, define the format. The decoder reads their tags, Export writes
// them, and a test makes docs/reference/apply.schema.json from them.
//
//	required  the field must be there
//	enum      the allowed values of a string, or of the strings of a list
//	min, max  the range of a number; min is also the least length of a list
//	long      the string may have more than maxNameBytes
//	doc       the description in the JSON Schema

// document is one YAML document in our own format.
type document struct {
	Cluster Values         `yaml:"cluster,omitempty" doc:"Settings for all brokers. Durations and sizes may have units: 7d, 100MB."`
	Topics  []Topic        `yaml:"topics,omitempty" doc:"Topics and their settings."`
	Users   []userEntry    `yaml:"users,omitempty" doc:"Users that log in with SCRAM."`
	ACLs    []aclEntry     `yaml:"acls,omitempty" doc:"What principals may do."`
	Quotas  []quotaEntry   `yaml:"quotas,omitempty" doc:"Quotas of users, client ids and addresses."`
	Schemas []subjectEntry `yaml:"schemas,omitempty" doc:"Subjects of the schema registry."`
}

type userEntry struct {
	At         Position `yaml:"-"`
	Name       string   `yaml:"name" required:"true" doc:"The name of the user, without User:."`
	Password   Password `yaml:"password,flow" required:"true" doc:"Where the password is: env or file."`
	Mechanisms []string `yaml:"mechanisms,omitempty,flow" min:"1" enum:"SCRAM-SHA-256|SCRAM-SHA-512" doc:"Default: both."`
	Iterations int32    `yaml:"iterations,omitempty" min:"4096" max:"16384" doc:"Default: 4096, or what the user has."`

	InSuperUsers bool `yaml:"inSuperUsers,omitempty" doc:"The brokers have this user in super.users, and --check accepts that. It gives no permission."`
}

type aclEntry struct {
	At               Position `yaml:"-"`
	Principal        string   `yaml:"principal" required:"true" doc:"Such as User:alice. User:* is every user."`
	Preset           string   `yaml:"preset,omitempty" enum:"producer|consumer|streams|connect" doc:"Allows what such a client needs. It takes the place of operations."`                                                                                                              //nolint:lll // a struct tag cannot be split
	Operations       []string `yaml:"operations,omitempty,flow" min:"1" enum:"All|Read|Write|Create|Delete|Alter|Describe|ClusterAction|DescribeConfigs|AlterConfigs|IdempotentWrite|CreateTokens|DescribeTokens|TwoPhaseCommit" doc:"The operations on each resource of this entry."` //nolint:lll // a struct tag cannot be split
	Deny             bool     `yaml:"deny,omitempty" doc:"Denies the operations instead of allowing them."`
	Hosts            []string `yaml:"hosts,omitempty,flow" min:"1" doc:"Addresses or networks of the clients. Default: all."`
	Literal          bool     `yaml:"literal,omitempty" doc:"A * at the end of a name is part of the name, and does not make it a prefix."`
	Cluster          bool     `yaml:"cluster,omitempty" doc:"The cluster is a resource of this entry."`
	Topics           []string `yaml:"topics,omitempty" doc:"Names of topics. shop.* is a prefix, and * is all. For streams and connect: those that it reads."`
	Groups           []string `yaml:"groups,omitempty" doc:"Names or prefixes of groups."`
	TransactionalIDs []string `yaml:"transactionalIds,omitempty" doc:"Names or prefixes of transactional ids."`
	DelegationTokens []string `yaml:"delegationTokens,omitempty" doc:"Ids of delegation tokens."`
	Users            []string `yaml:"users,omitempty" doc:"Principals for which delegation tokens are created or described."`
	ApplicationID    string   `yaml:"applicationId,omitempty" doc:"For streams: its application.id. For connect: the group.id of the workers."`
	OutputTopics     []string `yaml:"outputTopics,omitempty" doc:"For streams and connect: the topics that it writes."`
	StorageTopics    []string `yaml:"storageTopics,omitempty" doc:"For connect: the topics for its configurations, offsets and status."`
}

type quotaEntry struct {
	At     Position `yaml:"-"`
	Entity `yaml:",inline"`
	Limits Values `yaml:"limits" required:"true" doc:"producer_byte_rate, consumer_byte_rate (such as 10MB), request_percentage, controller_mutation_rate; for an address connection_creation_rate."` //nolint:lll // a struct tag cannot be split
}

type subjectEntry struct {
	At            Position       `yaml:"-"`
	Subject       string         `yaml:"subject" required:"true" doc:"Such as orders-value."`
	Compatibility string         `yaml:"compatibility,omitempty" enum:"NONE|BACKWARD|BACKWARD_TRANSITIVE|FORWARD|FORWARD_TRANSITIVE|FULL|FULL_TRANSITIVE" doc:"Default: what the subject or the registry has."` //nolint:lll // a struct tag cannot be split
	Versions      []versionEntry `yaml:"versions,omitempty" doc:"Schemas that the subject must have, oldest first."`
}

type versionEntry struct {
	At         Position         `yaml:"-"`
	Type       string           `yaml:"type,omitempty" enum:"avro|json|protobuf|AVRO|JSON|PROTOBUF" doc:"Default: protobuf for a .proto file, otherwise avro."`
	File       string           `yaml:"file,omitempty" doc:"The file that has the schema, relative to this file."`
	Text       string           `yaml:"text,omitempty" long:"true" doc:"The schema itself, instead of file."`
	References []referenceEntry `yaml:"references,omitempty" doc:"The schemas that this one uses."`
	Unchecked  bool             `yaml:"unchecked,omitempty" doc:"Register the version although it is not compatible. The subject needs compatibility."`
}

type referenceEntry struct {
	Name    string `yaml:"name" required:"true" doc:"The name by which the schema refers to the other."`
	Subject string `yaml:"subject" required:"true" doc:"The subject of the other schema."`
	Version int32  `yaml:"version" required:"true" min:"1" doc:"Its version."`
}
