package incident

import (
	"slices"
	"time"
)

// Kind identifies a row of the table of incidents. Its text is stable: it is in JSON, in the log and in a metric's label.
type Kind string

// The kinds of incidents. [Table] says what each means.
const (
	KindQuorum          Kind = "quorum"
	KindFault           Kind = "fault"
	KindForeign         Kind = "foreign"
	KindCommit          Kind = "commit"
	KindBroker          Kind = "broker"
	KindLeaderless      Kind = "leaderless"
	KindUnderMinISR     Kind = "under-min-isr"
	KindOffline         Kind = "offline"
	KindFailed          Kind = "failed"
	KindFull            Kind = "full"
	KindExpired         Kind = "expired"
	KindKeyless         Kind = "keyless"
	KindRemoteLoss      Kind = "remote-loss"
	KindListener        Kind = "listener"
	KindLost            Kind = "lost"
	KindDamaged         Kind = "damaged"
	KindRepaired        Kind = "repaired"
	KindCleanup         Kind = "cleanup"
	KindStart           Kind = "start"
	KindNodeLogin       Kind = "node-login"
	KindStopped         Kind = "stopped"
	KindVoter           Kind = "voter"
	KindBehind          Kind = "behind"
	KindReplicas        Kind = "replicas"
	KindSettings        Kind = "settings"
	KindHeldRetention   Kind = "held-retention"
	KindUncompared      Kind = "uncompared"
	KindUnchecked       Kind = "unchecked"
	KindClock           Kind = "clock"
	KindConnections     Kind = "connections"
	KindLDAP            Kind = "ldap"
	KindIssuer          Kind = "issuer"
	KindUnreadable      Kind = "unreadable"
	KindDeletion        Kind = "deletion"
	KindFormerZooKeeper Kind = "former-zookeeper"
	KindMirror          Kind = "mirror"
	KindRemote          Kind = "remote"
	KindSpace           Kind = "space"
	KindSaved           Kind = "saved"
	KindExpiring        Kind = "expiring"
	KindMetadataBudget  Kind = "metadata-budget"
	KindMemory          Kind = "memory"
	KindOpenZnodes      Kind = "znodes"
	KindMembers         Kind = "members"
	KindOpenController  Kind = "open-controller"
	KindPlacement       Kind = "placement"
	KindFewReplicas     Kind = "few-replicas"
	KindSoleCopy        Kind = "sole-copy"
	KindClientRacks     Kind = "client-racks"
	KindFounder         Kind = "founder"
)

// The kinds of incidents that clients cause.
const (
	KindFlood       Kind = "flood"
	KindUnread      Kind = "unread"
	KindBudget      Kind = "budget"
	KindProducerIDs Kind = "producer-ids"
	KindFailing     Kind = "failing"
	KindReconnects  Kind = "reconnects"
	KindLookups     Kind = "lookups"
)

// The kinds of incidents of groups and transactions.
const (
	KindHanging    Kind = "hanging"
	KindOversized  Kind = "oversized"
	KindRebalances Kind = "rebalances"
	KindStuck      Kind = "stuck"
	KindEmpty      Kind = "empty"
	KindLag        Kind = "lag"
	KindSkipped    Kind = "skipped"
	KindWindow     Kind = "window"
	KindRetention  Kind = "retention"
	KindGivenUp    Kind = "given-up"
	KindDeadLetter Kind = "letters"
)

// Severity says how urgent an incident is.
type Severity string

// The severities. A cluster is healthy while it has only notices, which include those of the severity Info.
const (
	Critical Severity = "critical" // clients are not served, or records are at risk
	Warning  Severity = "warning"  // the cluster serves, but needs an operator unless this passes
	Notice   Severity = "notice"   // there is no harm yet, or no more, or only to one application
	Info     Severity = "info"     // a notice about a state that may be intended; it fires no alert
)

// Row has all that the log, the probes, the metrics and the tools need to know about a kind.
type Row struct {
	Kind     Kind
	Severity Severity
	// IsOfApplication is true if the brokers work as they should, so that no restart makes the incident better or worse.
	// Invariant: the severity is then Notice or Info.
	IsOfApplication bool
	// NeedsAllBrokers is true if one broker can be wrong, for example because its metadata is behind. See [Merge].
	NeedsAllBrokers bool
	// IsAboutAvailability is true if a node, a leader or a replica is missing, as after each restart, so that waiting may help.
	IsAboutAvailability bool
	// NamesBroker is true if the headline names Incident.Broker, so that tools need not.
	NamesBroker bool
	// BeginsAfter is how long a state is normal. Only then it is an incident.
	BeginsAfter time.Duration
	// LogAfter delays the first line in the log, for an incident that each restart or election causes.
	LogAfter time.Duration
	// Linger is how long the state must be absent before the log reports its end.
	Linger time.Duration
	// Page is the path of the console's page that shows more. It is empty if that is the subject's page, or the list of brokers.
	Page string
	// Meaning is the text in docs/reference/incidents.md, in Markdown.
	Meaning string
	// Guide is the section with the steps to take, as a path below docs/. It may be empty.
	Guide string
}

const (
	restartTime  = 5 * time.Minute // a restart takes less
	electionTime = 5 * time.Second // an election takes less
	troublePage  = "/topics?only=trouble"
)

// table is in the order of display: by severity, and causes before their effects.
var table = []Row{
	{Kind: KindQuorum, Severity: Critical, IsAboutAvailability: true, LogAfter: electionTime,
		Meaning: "The node reaches no active controller, or no ZooKeeper. Its metadata and ACLs may be old.",
		Guide:   "guides/recovery.md"},
	{Kind: KindFault, Severity: Critical, IsAboutAvailability: true,
		Meaning: "A node runs, but makes no progress: its disk hangs, is slow or is full, it is paused, or it is cut off.",
		Guide:   "guides/operations.md#half-broken-nodes"},
	{Kind: KindSoleCopy, Severity: Critical, IsAboutAvailability: true, NamesBroker: true, BeginsAfter: electionTime,
		Meaning: "A demoted broker keeps partitions, because no follower has all their acknowledged records.",
		Guide:   "reference/cluster-rules.md#hand-over"},
	{Kind: KindForeign, Severity: Critical,
		Meaning: "A peer has the metadata of another cluster.",
		Guide:   "guides/troubleshooting.md#two-clusters"},
	{Kind: KindCommit, Severity: Critical, IsAboutAvailability: true, NeedsAllBrokers: true, LogAfter: 30 * time.Second,
		Meaning: "The active controller commits no writes. A broker checks that when a tool or Prometheus asks."},
	{Kind: KindBroker, Severity: Critical, IsAboutAvailability: true, NeedsAllBrokers: true,
		Meaning: "A broker is down.",
		Guide:   "guides/cluster.md#replace-a-broker"},
	{Kind: KindFailed, Severity: Critical,
		Meaning: "A data directory has failed.",
		Guide:   "guides/cluster.md#replace-a-failed-disk"},
	{Kind: KindFull, Severity: Critical, Linger: time.Minute,
		Meaning: "A disk is full, and records for its partitions are rejected.",
		Guide:   "guides/operations.md#a-disk-is-full"},
	{Kind: KindLeaderless, Severity: Critical, IsAboutAvailability: true, NeedsAllBrokers: true, Page: troublePage,
		Meaning: "Partitions have no leader, and cannot be read or written.",
		Guide:   "guides/troubleshooting.md#partitions-are-offline-no-leader"},
	{Kind: KindOffline, Severity: Critical, IsAboutAvailability: true,
		Meaning: "The logs of partitions cannot be read or written."},
	{Kind: KindUnderMinISR, Severity: Critical, IsAboutAvailability: true, NeedsAllBrokers: true, LogAfter: electionTime, Page: troublePage,
		Meaning: "Partitions have fewer replicas in sync than `min.insync.replicas`, and reject writes with `acks=all`.",
		Guide:   "guides/troubleshooting.md#partitions-are-under-replicated"},
	{Kind: KindExpired, Severity: Critical,
		Meaning: "A listener's certificate has expired.",
		Guide:   "guides/cluster.md#renew-the-certificates"},
	{Kind: KindKeyless, Severity: Critical,
		Meaning: "Topics that must be encrypted take no records, because the cluster has no key.",
		Guide:   "guides/encryption.md#give-a-cluster-its-key"},
	{Kind: KindRemoteLoss, Severity: Critical,
		Meaning: "The object store has lost records, and consumers stop before them.",
		Guide:   "guides/tiered-storage.md#when-the-store-has-lost-objects"},
	{Kind: KindListener, Severity: Critical,
		Meaning: "A listener with dynamic settings is closed, because its settings did not load at the start.",
		Guide:   "reference/security.md#dynamic-settings-of-a-listener"},
	{Kind: KindLost, Severity: Critical,
		Meaning: "Records are damaged or missing, and no replica has a good copy. Readers stop before them.",
		Guide:   "guides/damage.md#no-replica-has-a-good-copy"},
	{Kind: KindDamaged, Severity: Critical,
		Meaning: "Records are damaged or missing on one replica. Their repair is under way, or waits for a broker.",
		Guide:   "guides/damage.md#a-repair-does-not-end"},
	{Kind: KindCleanup, Severity: Critical, NeedsAllBrokers: true,
		Meaning: "An internal topic is no longer compacted, or has got a retention time. Offsets, transactions or schemas can be deleted."},
	{Kind: KindStart, Severity: Critical,
		Meaning: "The next start of a node would fail, for example without its key file.",
		Guide:   "guides/operations.md#the-next-start-of-a-node-would-fail"},

	{Kind: KindNodeLogin, Severity: Warning, IsAboutAvailability: true, NamesBroker: true,
		Meaning: "The SASL logins of a node at other nodes keep failing, for example without a KDC."},
	{Kind: KindStopped, Severity: Warning, IsAboutAvailability: true, NeedsAllBrokers: true, LogAfter: restartTime,
		Meaning: "A broker was shut down and is not back, or is starting. A start that takes five minutes counts as `broker`."},
	{Kind: KindVoter, Severity: Warning, IsAboutAvailability: true, NeedsAllBrokers: true, LogAfter: restartTime,
		Meaning: "A voter of the metadata quorum is down or lagging."},
	{Kind: KindBehind, Severity: Warning, IsAboutAvailability: true, NeedsAllBrokers: true, LogAfter: restartTime, Page: troublePage,
		Meaning: "Partitions have a replica that is not in sync.",
		Guide:   "guides/troubleshooting.md#partitions-are-under-replicated"},
	{Kind: KindReplicas, Severity: Warning, NeedsAllBrokers: true,
		Meaning: "An internal topic has fewer replicas than its setting asks for, because it is older than some brokers.",
		Guide:   "guides/troubleshooting.md#the-group-coordinator-is-not-available"},
	{Kind: KindSettings, Severity: Warning, NamesBroker: true,
		Meaning: "The settings of a broker differ from the cluster's.",
		Guide:   "guides/cluster.md#settings-that-differ-between-brokers"},
	{Kind: KindHeldRetention, Severity: Warning,
		Meaning: "A retention setting of a broker's last run is missing. The broker keeps the longer retention until you write a value.",
		Guide:   "guides/operations.md#a-retention-setting-is-missing"},
	{Kind: KindUncompared, Severity: Warning, BeginsAfter: 30 * time.Second,
		Meaning: "A broker does not know the settings of the others."},
	{Kind: KindUnchecked, Severity: Warning, IsAboutAvailability: true,
		Meaning: "A tool has no response to a part of its check. Nodes never report this kind."},
	{Kind: KindClock, Severity: Warning,
		Meaning: "A broker's clock differs from the controller's by more than 30 s."},
	{Kind: KindConnections, Severity: Warning, BeginsAfter: 2 * time.Second,
		Meaning: "A broker is at its limit of connections, so new ones wait."},
	{Kind: KindLDAP, Severity: Warning, NamesBroker: true,
		Meaning: "No LDAP server can be used, or none returns all groups of an account, so logins fail. Local users are not affected.",
		Guide:   "guides/directory.md#when-a-change-takes-effect"},
	{Kind: KindIssuer, Severity: Warning, NamesBroker: true, BeginsAfter: 5 * time.Second,
		Meaning: "A node cannot fetch the keys of the issuer of access tokens. Logins that need a new or an expired key fail, and clients retry.",
		Guide:   "reference/security.md#an-outage-of-the-issuer"},
	{Kind: KindUnreadable, Severity: Warning,
		Meaning: "Znodes with ACLs, users or quotas cannot be read.",
		Guide:   "guides/zookeeper.md#limits-and-damaged-znodes"},
	{Kind: KindDeletion, Severity: Warning, NamesBroker: true, LogAfter: restartTime,
		Meaning: "On ZooKeeper, the deletion of a topic waits for a broker, so no topic with that name can be created.",
		Guide:   "guides/zookeeper.md#delete-a-topic-while-a-broker-is-down"},
	{Kind: KindFormerZooKeeper, Severity: Warning,
		Meaning: "A program has changed the metadata in ZooKeeper after the cluster has left it."},
	{Kind: KindMirror, Severity: Warning, Page: "/mirrors",
		Meaning: "A mirror does not copy everything, or one of its topics needs a decision.",
		Guide:   "reference/mirrors.md"},
	{Kind: KindRemote, Severity: Warning,
		Meaning: "A task of tiered storage keeps failing, so disks can fill.",
		Guide:   "reference/object-stores.md"},

	{Kind: KindSpace, Severity: Notice, Linger: time.Hour,
		Meaning: "85 % of a disk's bytes or inodes are used.",
		Guide:   "guides/operations.md#a-disk-is-full"},
	{Kind: KindSaved, Severity: Notice,
		Meaning: "Records that may have been acknowledged were given up, and are saved in a data directory."},
	{Kind: KindRepaired, Severity: Notice,
		Meaning: "In the last three days, damaged records were repaired or given up. The disk may be failing.",
		Guide:   "guides/damage.md#after-a-repair"},
	{Kind: KindExpiring, Severity: Notice,
		Meaning: "A listener's certificate expires within two weeks.",
		Guide:   "guides/cluster.md#renew-the-certificates"},
	{Kind: KindMetadataBudget, Severity: Notice,
		Meaning: "Four fifths of a share of the metadata budget, or of a broker's limit on replicas, are used.",
		Guide:   "reference/memory.md#metadata"},
	{Kind: KindMemory, Severity: Notice,
		Meaning: "Four fifths of the memory for schemas, segments or LDAP logins are used, or the memory is too small for `message.max.bytes`.",
		Guide:   "reference/memory.md"},
	{Kind: KindOpenZnodes, Severity: Notice, // the repair needs rolling restarts, which wait for a healthy cluster
		Meaning: "Every client of ZooKeeper can change the metadata.",
		Guide:   "guides/zookeeper.md#protect-the-znodes-of-an-existing-cluster"},
	{Kind: KindMembers, Severity: Notice, // the repair of a file needs rolling restarts too
		Meaning: "A member of `barnabas.acl.principal.groups` can match no client, so a Deny for its group misses it."},
	{Kind: KindOpenController, Severity: Notice, // the repair needs restarts, which wait for a healthy cluster
		Meaning: "Clients must log in, but other machines reach a controller listener without a login.",
		Guide:   "reference/security.md#authentication-of-nodes"},
	{Kind: KindPlacement, Severity: Notice, LogAfter: restartTime,
		Meaning: "The loss of one rack or machine would stop writes."},
	{Kind: KindFewReplicas, Severity: Notice, NeedsAllBrokers: true, LogAfter: restartTime,
		Meaning: "Topics lack replicas, need each of their two for writes, or have a minimum of 1 in sync that no one has chosen.",
		Guide:   "guides/cluster.md#replicas-of-new-topics"},
	{Kind: KindClientRacks, Severity: Notice, LogAfter: restartTime,
		Meaning: "`barnabas.client.racks` names a rack that no broker has, or another setting keeps its consumers at the leaders.",
		Guide:   "guides/zones.md#read-in-the-same-zone"},
	{Kind: KindFounder, Severity: Notice,
		Meaning: "The configuration of a voter names no other voter, so it could begin a second cluster."},

	{Kind: KindFlood, Severity: Notice, Linger: time.Minute,
		Meaning: "Many connections of one address are refused."},
	{Kind: KindUnread, Severity: Notice, Linger: time.Minute,
		Meaning: "Connections were closed because their client did not read its responses.",
		Guide:   "reference/memory.md#pools"},
	{Kind: KindBudget, Severity: Notice,
		Meaning: "A principal has used four fifths of its share of the memory for groups and transactions.",
		Guide:   "reference/memory.md#pools"},
	{Kind: KindProducerIDs, Severity: Notice,
		Meaning: "The memory for producer ids is short: new producers may wait, or a retry may be stored twice.",
		Guide:   "reference/memory.md#pools"},
	// The members of such a group also keep failing. An application's row shows only its first notice, so the cause comes first.
	{Kind: KindOversized, Severity: Notice, IsOfApplication: true,
		Meaning: "In the last five minutes, the assignment of a group could not be stored, because it exceeds `message.max.bytes`.",
		Guide:   "guides/troubleshooting.md#a-consumer-group-keeps-rebalancing"},
	{Kind: KindFailing, Severity: Notice, IsOfApplication: true,
		Meaning: "A client keeps getting the same error, in its requests or before its login.",
		Guide:   "reference/errors.md"},
	{Kind: KindReconnects, Severity: Notice, IsOfApplication: true,
		Meaning: "A client opens a connection for each record."},

	{Kind: KindHanging, Severity: Notice, IsOfApplication: true,
		Meaning: "A transaction stays open, because its producer or its coordinator does not end it. Readers of committed records wait.",
		Guide:   "guides/troubleshooting.md#a-transaction-hangs"},
	{Kind: KindRebalances, Severity: Notice, IsOfApplication: true,
		Meaning: "A member keeps its group rebalancing.",
		Guide:   "guides/troubleshooting.md#a-consumer-group-keeps-rebalancing"},
	{Kind: KindStuck, Severity: Notice, IsOfApplication: true,
		Meaning: "A consumer keeps returning to the same offset or has blocked and left, or records wait for a worker or an assignment.",
		Guide:   "guides/troubleshooting.md#a-consumer-is-stuck"},
	{Kind: KindEmpty, Severity: Notice, IsOfApplication: true,
		Meaning: "A group read steadily, and has had no member for five minutes while records arrive. It does not look like a job.",
		Guide:   "guides/troubleshooting.md#a-group-has-lost-its-consumers"},
	{Kind: KindWindow, Severity: Notice, IsOfApplication: true,
		Meaning: "A partition delivers no new jobs to a share group, because too many wait for their backoff."},
	{Kind: KindSkipped, Severity: Notice, IsOfApplication: true,
		Meaning: "In the last hour, a group has committed beyond records that were deleted before it read them.",
		Guide:   "guides/troubleshooting.md#a-group-has-skipped-records"},
	{Kind: KindRetention, Severity: Notice, IsOfApplication: true,
		Meaning: "Retention will soon delete records that a group has not read.",
		Guide:   "guides/troubleshooting.md#retention-will-soon-delete-unread-records"},
	{Kind: KindGivenUp, Severity: Notice, IsOfApplication: true,
		Meaning: "A share group has given up records.",
		Guide:   "guides/queues.md#find-jobs-that-were-given-up"},
	{Kind: KindDeadLetter, Severity: Notice, IsOfApplication: true, BeginsAfter: 30 * time.Second, // a change of leaders takes less
		Meaning: "Records of a share group wait, because their dead letters cannot be written.",
		Guide:   "guides/queues.md#keep-failed-jobs-as-dead-letters"},

	{Kind: KindLookups, Severity: Info, IsOfApplication: true,
		Meaning: "A client keeps asking for the leaders of a topic, and sends nothing else. It is idle, or cannot reach an advertised address.",
		Guide:   "guides/troubleshooting.md#clients-cannot-connect-advertised-listeners"},
	{Kind: KindLag, Severity: Info, IsOfApplication: true,
		Meaning: "The lag of a group with members has grown at each commit for ten minutes, to more than five minutes of its work.",
		Guide:   "guides/troubleshooting.md#consumer-lag-grows"},
}

// Table returns one row for each kind, in the order of display.
func Table() []Row { return slices.Clone(table) }

// rank returns the index of the kind's row, or the length of the table for a kind of a newer broker.
func (k Kind) rank() int {
	for i := range table {
		if table[i].Kind == k {
			return i
		}
	}
	return len(table)
}
