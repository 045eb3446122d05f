package mempool

// Pool is a row of the table.
type Pool int

// The pools of a node. Those up to Segments have one account. In the others, each user opens an account of the size of the row.
const (
	Metadata Pool = iota
	Replicas
	Groups
	Producers
	Schemas
	Segments
	DirectoryLogins
	Logins
	Buffers
	Incoming
	Decoded
	Nodes
	Responses
	Codecs
	Objects
	Tasks
	Caches

	poolCount
	singleCount = Segments + 1
)

// class says from where a pool takes what exceeds its reserve. The package comment explains the classes.
type class int

const (
	fixed class = iota
	lasting
	work
	cache
)

// The sizes are in thousandths of the memory limit.
var table = [poolCount]struct {
	class   class
	reserve int64 // what the pool can always take
	most    int64 // what it can take if the memory is free; 0 if only its class limits it
	maxMiB  int64 // the size beyond which more memory is of no use; 0 if there is none

	content, whenFull string // for docs/reference/memory.md
}{
	Metadata:  {class: fixed, most: 90, content: "topics, settings, ACLs, users, quotas, tokens", whenFull: "POLICY_VIOLATION"},
	Replicas:  {class: fixed, most: 180, content: "partition replicas", whenFull: "POLICY_VIOLATION"},
	Groups:    {class: lasting, reserve: 70, content: "groups, offsets, transactional ids", whenFull: "new ones are rejected"},
	Producers: {class: lasting, reserve: 37, content: "producer ids", whenFull: "new ones wait"},
	Schemas:   {class: lasting, reserve: 10, most: 170, content: "schemas", whenFull: "new ones are rejected"},
	Segments:  {class: lasting, reserve: 10, most: 30, maxMiB: 256, content: "segments", whenFull: "small ones are not rolled"},

	DirectoryLogins: {class: lasting, reserve: 10, maxMiB: 32, content: "logins of an LDAP directory", whenFull: "the least used one ends"},

	Logins:    {class: work, reserve: 5, most: 5, maxMiB: 64, content: "requests before a login", whenFull: "the connection is closed"},
	Buffers:   {class: work, most: 15, maxMiB: 64, content: "buffers of connections", whenFull: "clients get small buffers"},
	Incoming:  {class: work, reserve: 20, most: 400, content: "incoming requests", whenFull: "they wait"},
	Decoded:   {class: work, reserve: 8, most: 60, maxMiB: 512, content: "decoded requests", whenFull: "they wait"},
	Nodes:     {class: work, reserve: 5, most: 30, maxMiB: 512, content: "each kind of request of nodes and followers", whenFull: "they wait"},
	Responses: {class: work, reserve: 8, most: 30, maxMiB: 256, content: "large responses; records in responses", whenFull: "they wait, or get smaller"},
	Codecs:    {class: work, reserve: 8, most: 80, content: "decompression and compression in requests", whenFull: "they wait"},
	Objects:   {class: work, reserve: 3, most: 220, content: "uploads to the object store; their verification", whenFull: "they wait"},
	Tasks:     {class: work, reserve: 3, most: 45, maxMiB: 1024, content: "each kind of task", whenFull: "it waits, or its client retries"},
	Caches:    {class: cache, reserve: 3, most: 60, maxMiB: 3072, content: "each cache", whenFull: "it drops entries"},
}

const (
	// baseBytes is for the runtime, stacks, connections and all else that no pool counts. A small limit gives a sixth instead.
	baseBytes = 32 << 20
	// livePercent is how much of the rest the pools may hold. The garbage collector needs the remainder.
	livePercent = 85
	// lastingPercent is the part for lasting state of what the fixed pools leave.
	lastingPercent = 70
	// plentyDivisor gives the part of the usable memory that caches leave free.
	plentyDivisor = 32
	// batchPerMille is the part of the usable memory that one record batch may take: 100 MiB in a container of 1 GiB.
	batchPerMille = 133
)

// String describes the content of the pool.
func (p Pool) String() string { return table[p].content }

// InProportion returns the largest size of the pool if it follows another one, which a setting has given otherBytes. The table must
// have a largest size for both.
func (p Pool) InProportion(other Pool, otherBytes int64) int64 {
	return min(otherBytes, unlimited) * table[p].most / table[other].most
}
