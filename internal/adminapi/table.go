package adminapi

import (
	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Methods returns the rows of all methods. A [Mux] takes no other.
func Methods() []*Info {
	return []*Info{
		Incidents.Info(), Notices.Info(), CheckNextStart.Info, UnappliedBrokers.Info, Statistics.Info, HiddenSettings.Info, CompareSettings.Info,
		TenantBytes.Info, OthersTenantBytes.Info, RemoteSummaries.Info, OpenReplicaStream.Info, Multiplex.Info, DescribeCompaction.Info, Latency.Info,
		ReadCopy.Info, DryRunDenials.Info(),
		RemoteStatus.Info, RemoteLosses.Info(), TakeOverRemoteStore.Info, LeaveRemoteStore.Info, AcceptRemoteLoss.Info,
		ListDamage.Info(), InspectLoss.Info, AcceptLoss.Info,
		DeletedTopics.Info(), PurgeableTopics.Info(), KeptLogs.Info, AllKeptLogs.Info, KeptPositions.Info(), UsersOfTopics.Info,
		UndeleteTopic.Info, UndeleteRecords.Info, PurgeTopic.Info, LowerKeptPositions.Info, GroupsBeyondEnds.Info(),
		Clients.Info(), TopicTraffic.Info, ClientEvidence.Info,
		LagSeconds.Info, Backlogs.Info,
		GroupChanges.Info, DescribeGroupActivity.Info, CanTakeOver.Info, WaitingDeletions.Info,
		SecurityFacts.Info, CheckNames.Info, UnusedACLs.Info(), Passwords.Info(), UserUses.Info(),
		ScanAudit.Info, ListUnwrittenAudit.Info(), AuditTopicState.Info,
		PasswordSalts.Info, ChangePassword.Info, ExpireOldPassword.Info, UserTokens.Info(), ExpireToken.Info,
		KeyStatus.Info, RotateOperatorKey.Info, RotateTopicKey.Info,
		MirrorStatus.Info(), MirrorTopicStates.Info, CheckMirror.Info(), PutMirror.Info, DeleteMirror.Info, PauseMirror.Info,
		ResumeMirror.Info, CloseMirror.Info, ListMirror.Info(), SyncMirror.Info(),
		ProbeMirror.Info, MirrorOffsetsAge.Info, MirrorPeerOffsetsAge.Info, MirrorPeerSkips.Info(), InspectMirrorGroups.Info(),
		InspectMirror.Info, CompareMirror.Info, PlanMirrorTruncations.Info, SettleMirror.Info, ApplyMirrorTruncations.Info,
		CopyMirrorOffsets.Info, LowerMirrorOffsets.Info, CompareMirrorSites.Info(),
		FailMirrorTopics.Info, RestartMirrorTopics.Info, DropMirrorTopics.Info, PromoteMirrorTopics.Info,
		FailOverMirrorTopics.Info, OpenMirrorTopics.Info, DrainMirrorTopics.Info, ReturnMirrorTopics.Info, RestoreMirrorWrites.Info,
	}
}

func all(operations ...acl.Operation) []acl.Operation { return operations }

// byDescribeConfigs leaves out the topics and groups on which the caller lacks DescribeConfigs.
var byDescribeConfigs = []Permission{{acl.DescribeConfigs, acl.TopicResource}, {acl.DescribeConfigs, acl.GroupResource}}

// TenantGroupsSuffix follows a prefix in the response of [TenantBytes], for the number of its groups. No prefix has a colon.
const TenantGroupsSuffix = ":groups"

// The state of a broker.
var (
	Incidents = newPaged[None](Info{
		Name: "incidents.list", Doc: "the broker's open incidents",
		OnCluster: all(acl.DescribeConfigs),
		Filters: append([]Permission{{acl.Describe, acl.TopicResource}, {acl.Describe, acl.GroupResource},
			{acl.Describe, acl.ClusterResource}, {acl.Describe, acl.TransactionalIDResource}}, byDescribeConfigs...),
	}, nil, func(i incident.Incident) string { return i.Key })

	Notices = newPaged[incident.Subject](Info{
		Name: "incidents.notices", Doc: "the notices of applications that concern one group or topic, or all groups",
		OnCluster: all(acl.DescribeConfigs), Filters: Incidents.Info().Filters,
		IsCharged: true,
	}, nil, func(i incident.Incident) string { return string(i.Kind) + " " + i.Key })

	CheckNextStart = newMethod[None, NextStart](Info{
		Name: "incidents.check-start", Doc: "checks now whether the node could start again and reach the other brokers, which runs its key command",
		OnCluster: all(acl.DescribeConfigs),
	}, nil)

	CanTakeOver = newMethod[None, bool](Info{
		Name: "broker.can-take-over", Doc: "whether the broker can take the roles of one whose disk hangs",
		OnCluster: all(acl.ClusterAction),
	}, nil)

	WaitingDeletions = newMethod[None, map[int32]int](Info{
		Name: "topics.waiting-deletions", Doc: "on the controller of a cluster on ZooKeeper: how many deletions of topics wait for each broker",
		OnCluster: all(acl.Describe),
	}, nil)

	UnappliedBrokers = newMethod[None, []int32](Info{
		Name: "metadata.unapplied", Doc: "the brokers that have not applied the changes that this broker has",
		OnCluster: all(acl.Describe),
	}, nil)

	Statistics = newMethod[statsapi.Question, *statsapi.Response](Info{
		Name: "statistics.query", Doc: "the charts, denials and lists of the console, each of a bounded length",
		ConsoleOnly: true,
		Filters: []Permission{
			{acl.Describe, acl.ClusterResource}, {acl.Describe, acl.TopicResource}, {acl.Describe, acl.GroupResource},
			{acl.Describe, acl.TransactionalIDResource}, {acl.Describe, acl.DelegationTokenResource},
			{acl.Describe, acl.UserResource}, {acl.DescribeConfigs, acl.ClusterResource}, {acl.DescribeConfigs, acl.TopicResource},
		},
		IsCharged: true,
	}, nil)

	// DryRunDenials filters no names. Its list is empty outside a dry run, and in one every client may describe everything.
	DryRunDenials = newPaged[None](Info{
		Name: "acl.dry-run-denials", Doc: "the requests that have passed since the broker's start only because of barnabas.acl.dry.run",
		OnCluster: all(acl.Describe),
		IsCharged: true,
	}, nil, statsapi.DryRunPart.Key)

	HiddenSettings = newMethod[None, []Setting](Info{
		Name: "settings.hidden", Doc: "the settings that brokers compare, and whose values DescribeConfigs hides; also the broker's machine and clock",
		OnCluster: all(acl.DescribeConfigs, acl.ClusterAction),
	}, nil)

	CompareSettings = newMethod[[]SettingsDigest, ComparedSettings](Info{
		Name:      "settings.compare",
		Doc:       "the digest of the settings that brokers compare, the broker's machine and clock, and the settings unless the request has their digest",
		OnCluster: all(acl.DescribeConfigs, acl.ClusterAction),
	}, nil)

	TenantBytes = newMethod[None, map[string]int64](Info{
		Name: "tenants.stored-bytes", Doc: "the stored bytes of the partitions that the broker leads, by the prefix of a tenant",
		OnCluster: all(acl.DescribeConfigs),
		IsCharged: true,
	}, nil)

	OthersTenantBytes = newMethod[TenantsAsker, TenantsSum](Info{
		Name: "tenants.stored-bytes-of-others", Doc: "the sum of tenants.stored-bytes on all brokers but one, from a round that callers share",
		OnCluster: all(acl.DescribeConfigs),
	}, nil)

	RemoteSummaries = newMethod[Topics, map[string]*metadata.RemoteSummary](Info{
		Name: "remote.summaries", Doc: "what the object store has of tiered topics",
		OnTopics:  acl.DescribeConfigs,
		IsCharged: true,
	}, nil)
)

// OpenReplicaStream is the last request of its connection. After a response without an error, the connection carries the
// frames of [protocol.StreamVersion].
var OpenReplicaStream = newMethod[ReplicaStream, None](Info{
	Name: "replication.open-stream", Doc: "turns the connection into a stream on which a leader sends records to a follower",
	OnCluster: all(acl.ClusterAction),
}, nil)

// Multiplex lets the later requests of its connection overlap, and their responses come in any order. That holds for the
// verifications and markers of transactions, and for the states of share groups.
var Multiplex = newMethod[None, None](Info{
	Name: "connection.multiplex", Doc: "lets the requests of another broker on this connection overlap",
	OnCluster: all(acl.ClusterAction),
}, nil)

// DescribeCompaction lets replicas keep the tombstones and transaction markers that another replica still needs.
var DescribeCompaction = newMethod[metadata.CompactionRequest, []metadata.ReplicaCompaction](Info{
	Name: "replication.compaction", Doc: "reports to another broker how far replicas are compacted",
	OnCluster: all(acl.ClusterAction),
}, nil)

// ReadCopy returns batches as they are stored, also encrypted and uncommitted ones. So it needs the permission of a follower's Fetch.
var ReadCopy = newMethod[metadata.CopyRequest, metadata.ReplicaCopy](Info{
	Name: "replication.read-copy", Doc: "sends stored batches to another broker, whose replica is damaged",
	OnCluster: all(acl.ClusterAction),
}, nil)

// The object store. Who owns it decides whose records are deleted, so a change needs Alter on the cluster.
var (
	RemoteStatus = newMethod[None, RemoteStoreStatus](Info{
		Name: "remote.status", Doc: "asks the broker's object store which cluster owns it",
		OnCluster: all(acl.DescribeConfigs),
	}, nil)

	RemoteLosses = newPaged[None](Info{
		Name: "remote.losses", Doc: "the offsets that are neither in the object store nor on a disk",
		OnCluster: all(acl.DescribeConfigs), Filters: []Permission{{acl.DescribeConfigs, acl.TopicResource}},
		IsCharged: true,
	}, nil, RemoteLoss.key)

	TakeOverRemoteStore = newMethod[RemoteTakeOver, None](Info{
		Name: "remote.take-over", Doc: "makes the cluster the owner of the broker's object store",
		OnCluster: all(acl.AlterConfigs, acl.Alter),
	}, RemoteTakeOver.changes)

	LeaveRemoteStore = newMethod[RemoteLeave, None](Info{
		Name: "remote.leave", Doc: "ends the cluster's use of its object store",
		OnCluster: all(acl.AlterConfigs, acl.Alter),
	}, RemoteLeave.changes)

	AcceptRemoteLoss = newMethod[RemoteLoss, None](Info{
		Name: "remote.accept-loss", Doc: "lets consumers pass over lost offsets",
		OnCluster: all(acl.Alter), OnTopics: acl.Delete,
	}, RemoteLoss.changes)
)

// Damaged records on the broker's disks. To give them up needs the same permissions as [AcceptRemoteLoss]. Alter on the cluster also
// covers the markers, as it does for WriteTxnMarkers.
var (
	ListDamage = newPaged[Topics](Info{
		Name: "damage.list", Doc: "the offsets that the broker's replicas of topics cannot serve, and the state of their repair",
		OnCluster: all(acl.DescribeConfigs), OnTopics: acl.DescribeConfigs,
		IsCharged: true,
	}, nil, Damage.key)

	InspectLoss = newMethod[DamagedPartition, []Loss](Info{
		Name: "damage.inspect-loss", Doc: "the damaged offsets of a partition that no replica has, and the transactions that may have ended in them",
		OnCluster: all(acl.DescribeConfigs), OnTopics: acl.DescribeConfigs,
		IsCharged: true,
	}, nil)

	AcceptLoss = newMethod[Loss, None](Info{
		Name: "damage.accept-loss", Doc: "lets readers of the broker's replica pass such offsets, and ends those transactions",
		OnCluster: all(acl.Alter), OnTopics: acl.Delete, MaxBytes: 16 << 20,
	}, Loss.changes)
)

// Deleted topics. An undelete can put records under a name that others may read, and a purge takes away the protection against a
// principal that may delete. So both need Alter on the cluster. A protected topic also needs the permission in Filters,
// and the replacement of a topic needs Delete on it.
var (
	DeletedTopics = newPaged[DeletedTopicsQuestion](Info{
		Name: "topic.deleted", Doc: "the topics that can be undeleted",
		OnCluster: all(acl.Describe), Filters: []Permission{{acl.Describe, acl.TopicResource}},
	}, nil, DeletedTopic.key)

	PurgeableTopics = newPaged[DeletedTopicsQuestion](Info{
		Name: "topic.purgeable", Doc: "the deleted topics, also those of which only objects may be left",
		OnCluster: all(acl.Describe), Filters: []Permission{{acl.Describe, acl.TopicResource}},
	}, nil, DeletedTopic.key)

	KeptLogs = newMethod[KeptLogsQuestion, []KeptLog](Info{
		Name: "topic.kept-logs", Doc: "reports to another broker which logs of a deleted topic this one has",
		OnCluster: all(acl.ClusterAction),
	}, nil)

	AllKeptLogs = newMethod[DeletedTopicsQuestion, map[string][]KeptLog](Info{
		Name: "topic.all-kept-logs", Doc: "reports to another broker which logs of deleted topics this one has, by topic id",
		OnCluster: all(acl.ClusterAction),
	}, nil)

	KeptPositions = newPaged[DeletedTopicID](Info{
		Name: "topic.kept-positions", Doc: "the positions that the broker's groups have in a deleted topic",
		OnCluster: all(acl.Describe), Filters: []Permission{{acl.Describe, acl.TopicResource}, {acl.Describe, acl.GroupResource}},
		IsCharged: true,
	}, nil, func(p KeptPosition) string { return p.Group })

	LowerKeptPositions = newMethod[KeptEnds, Coverage](Info{
		Name: "topic.lower-positions", Doc: "lowers the broker's groups for another broker, before a deleted topic comes back shorter",
		OnCluster: all(acl.ClusterAction), MaxBytes: maxLogEndsBytes,
	}, nil)

	GroupsBeyondEnds = newPaged[GroupsQuestion](Info{
		Name: "topic.groups-beyond", Doc: "the broker's groups that an undelete or a step of a mirror would lower, and the members that must stop",
		OnCluster: all(acl.Alter), Filters: []Permission{{acl.Describe, acl.TopicResource}, {acl.Describe, acl.GroupResource}}, MaxBytes: maxLogEndsBytes,
	}, nil, GroupNote.key)

	UsersOfTopics = newMethod[Topics, map[string]TopicUsers](Info{
		Name: "topic.users", Doc: "the clients and groups that are using topics, and for how long a deletion would keep the files",
		OnTopics: acl.Describe, Filters: []Permission{{acl.Describe, acl.ClusterResource}, {acl.Describe, acl.GroupResource}},
		IsCharged: true,
	}, nil)

	UndeleteTopic = newMethod[TopicUndelete, UndeletePlan](Info{
		Name: "topic.undelete", Doc: "brings a deleted topic back",
		OnCluster: all(acl.Alter), Filters: []Permission{{acl.Write, acl.TopicResource}, {acl.Delete, acl.TopicResource}},
	}, TopicUndelete.changes)

	UndeleteRecords = newMethod[RecordsUndelete, RecordsUndeletePlan](Info{
		Name: "topic.undelete-records", Doc: "brings the dropped remote records of a tiered topic back",
		OnCluster: all(acl.Alter), Filters: []Permission{{acl.AlterConfigs, acl.TopicResource}},
	}, RecordsUndelete.changes)

	PurgeTopic = newMethod[TopicPurge, PurgeResult](Info{
		Name: "topic.purge", Doc: "deletes the files, objects and keys of a deleted topic",
		OnCluster: all(acl.Alter), Filters: []Permission{{acl.Delete, acl.TopicResource}},
	}, TopicPurge.changes)
)

// Who does what. The principals and hosts of clients need Describe on the cluster, as ACLs and denials do.
var (
	Clients = newPaged[None](Info{
		Name: "traffic.clients", Doc: "the broker's clients, with their rates and last errors",
		OnCluster: all(acl.Describe),
		Filters:   []Permission{{acl.Describe, acl.TopicResource}, {acl.Describe, acl.GroupResource}, {acl.Describe, acl.TransactionalIDResource}},
		IsCharged: true,
	}, nil, func(c trafficapi.Client) string { return c.Host + " " + c.Principal + " " + c.ClientID })

	TopicTraffic = newMethod[Topics, map[string]trafficapi.Topic](Info{
		Name: "traffic.topics", Doc: "the rates of partitions, the writers and readers of topics, and their last use",
		OnTopics: acl.Describe, Filters: []Permission{{acl.Describe, acl.ClusterResource}},
		IsCharged: true,
	}, nil)

	// ClientEvidence returns one element for each question.
	ClientEvidence = newMethod[[]trafficapi.Question, []trafficapi.Evidence](Info{
		Name: "traffic.evidence", Doc: "reports to another broker whether hosts have arrived here, and the transactional ids with a prefix",
		OnCluster: all(acl.ClusterAction),
	}, nil)
)

// The security report. Its facts name ACLs and users, so they also need Describe.
var (
	SecurityFacts = newMethod[None, *facts.Broker](Info{
		Name: "security.facts", Doc: "the broker's listeners, certificates, authorizer and weak settings",
		OnCluster: all(acl.DescribeConfigs, acl.Describe),
	}, nil)

	// CheckNames also needs one of the permissions in Filters.
	CheckNames = newMethod[facts.NameQuestion, map[string]facts.NameFinding](Info{
		Name: "security.check-names", Doc: "the principals of a list that no login can have, with their right spelling",
		OnCluster: all(acl.Describe), Filters: []Permission{{acl.DescribeConfigs, acl.ClusterResource}, {acl.Alter, acl.ClusterResource}},
	}, nil)

	UnusedACLs = newPaged[None](Info{
		Name: "security.unused-acls", Doc: "the ACLs that have decided no request since the broker's start, and since when they are unused",
		OnCluster: all(acl.DescribeConfigs, acl.Describe),
		IsCharged: true,
	}, nil, func(u facts.UnusedACL) string { return u.String() })

	Passwords = newPaged[None](Info{
		Name: "security.passwords", Doc: "the users that have a password, and when it was set",
		OnCluster: all(acl.DescribeConfigs, acl.Describe),
		IsCharged: true,
	}, nil, func(p facts.Password) string { return p.User })

	UserUses = newPaged[None](Info{
		Name: "security.user-uses", Doc: "the last logins and the open connections of users, and the deleted users that ACLs still name",
		OnCluster: all(acl.DescribeConfigs, acl.Describe),
		IsCharged: true,
	}, nil, func(u facts.UserUse) string { return u.User })
)

// The search of the audit log. It names every resource, so it needs Read on [AuditTopic] besides the permissions of the security report.
var (
	ScanAudit = newMethod[AuditScan, AuditPage](auditRow("scan", "a page of the lines of the broker's audit log that have a time and a text"), nil)

	ListUnwrittenAudit = newPaged[AuditScan](auditRow("unwritten", "the last uses of open connections, which the audit log does not have yet"),
		nil, func(u UnwrittenAudit) string { return u.Key })

	AuditTopicState = newMethod[AuditedTopic, string](auditRow("topic-state", "whether a topic exists and has barnabas.audit.access"), nil)
)

func auditRow(name, doc string) Info {
	return Info{Name: "audit." + name, Doc: doc + "; the topic of its permission is `" + AuditTopic + "`",
		OnCluster: all(acl.DescribeConfigs, acl.Describe), OnTopics: acl.Read, IsCharged: true}
}

// A change of password that keeps the old one valid. These need the same right as AlterUserScramCredentials.
var (
	PasswordSalts = newMethod[User, []PasswordSalt](Info{
		Name: "user.salts", Doc: "the salts and iteration counts of a user's SCRAM credentials",
		OnCluster: all(acl.Alter),
	}, nil)

	ChangePassword = newMethod[PasswordChange, OldPassword](Info{
		Name: "user.change-password", Doc: "sets a new password, and keeps the old one valid for a time",
		OnCluster: all(acl.Alter),
	}, PasswordChange.changes)

	ExpireOldPassword = newMethod[OldPasswordExpiry, OldPassword](Info{
		Name: "user.expire-old-password", Doc: "sets when a user's old password expires",
		OnCluster: all(acl.Alter),
	}, OldPasswordExpiry.changes)
)

// The delegation tokens that outlive a password. These need the same permission as a change of that password. Kafka's
// ExpireDelegationToken serves only the owner and the renewers of a token, and needs its secret.
var (
	UserTokens = newPaged[User](Info{
		Name: "user.tokens", Doc: "the valid delegation tokens that a user owns or has created, without their secrets",
		OnCluster: all(acl.Alter),
	}, nil, func(t Token) string { return t.ID })

	ExpireToken = newMethod[TokenID, None](Info{
		Name: "token.expire", Doc: "removes a delegation token of any owner",
		OnCluster: all(acl.Alter),
	}, TokenID.changes)
)

// Encryption at rest. All three need Alter on the cluster: the status makes every node run its key command, and the keys of
// all topics must fit into the one entry that replaces the operator's key.
var (
	KeyStatus = newMethod[None, metadata.KeyStatus](Info{
		Name: "key.status", Doc: "the operator's key in use, and the keys that each node has",
		OnCluster: all(acl.DescribeConfigs, acl.Alter),
	}, nil)

	RotateOperatorKey = newMethod[OperatorKeyRotation, None](Info{
		Name: "key.rotate", Doc: "moves the cluster to another operator's key",
		OnCluster: all(acl.AlterConfigs, acl.Alter),
	}, OperatorKeyRotation.changes)

	RotateTopicKey = newMethod[TopicKeyRotation, None](Info{
		Name: "key.rotate-topic", Doc: "gives a topic a new key",
		OnCluster: all(acl.Alter), OnTopics: acl.AlterConfigs,
	}, TopicKeyRotation.changes)
)

// mirrorRow returns the row of a command of `barnabas mirror`. A mirror makes brokers connect to any address, and creates
// topics, offsets and ACLs. So it needs Alter on the cluster, with which a principal can grant itself every permission. A request
// can have an offset for each partition of the mirror.
func mirrorRow(name, doc string) Info {
	return Info{Name: "mirror." + name, Doc: doc, OnCluster: all(acl.AlterConfigs, acl.Alter), MaxBytes: 16 << 20}
}

func mirrorChange(name, doc string) Method[mirrorapi.Name, None] {
	return newMethod[mirrorapi.Name, None](mirrorRow(name, doc), auditMirrorName)
}

func mirrorTopicChange(name, doc string) Method[mirrorapi.Topics, None] {
	return newMethod[mirrorapi.Topics, None](mirrorRow(name, doc), auditMirrorTopics)
}

func mirrorStep(name, doc string, audit func(mirrorapi.Topics) []Change) Method[mirrorapi.Topics, mirrorapi.Report] {
	return newMethod[mirrorapi.Topics, mirrorapi.Report](mirrorRow(name, doc), audit)
}

// Whole mirrors. Any broker can serve these methods, except that the first and ListMirror have only the partitions that it leads.
var (
	MirrorStatus = newPaged[None](Info{
		Name: "mirror.status", Doc: "the broker's view of all mirrors",
		OnCluster: all(acl.DescribeConfigs), Filters: byDescribeConfigs,
		IsCharged: true,
	}, nil, mirrorapi.Part.Key)

	MirrorTopicStates = newMethod[Topics, map[string]mirrorapi.TopicState](Info{
		Name: "mirror.topic-states", Doc: "reports to another site whether this one has taken topics over",
		OnTopics:  acl.DescribeConfigs,
		IsCharged: true,
	}, nil)

	CheckMirror = newPaged(mirrorRow("check", "asks the source what a mirror would copy"), auditMirrorDefinition, mirrorapi.Part.Key)
	PutMirror   = newMethod[mirrorapi.Definition, None](mirrorRow("put", "creates or replaces a mirror"), auditMirrorDefinition)

	DeleteMirror = mirrorChange("delete", "deletes a mirror")
	PauseMirror  = mirrorChange("pause", "pauses a mirror")
	ResumeMirror = mirrorChange("resume", "resumes a mirror")
	CloseMirror  = mirrorTopicChange("close", "makes a mirror take no new topics")

	ProbeMirror = newMethod[mirrorapi.Name, bool](mirrorRow("probe", "reports whether the source responds"), nil)

	MirrorOffsetsAge = newMethod[mirrorapi.Name, mirrorapi.OffsetsAge](Info{
		Name: "mirror.offsets-age", Doc: "the age of the offsets that the broker has copied for its groups",
		OnCluster: all(acl.DescribeConfigs),
	}, nil)

	// Brokers ask each other these two. ClusterAction is the only right that a broker is sure to have.
	MirrorPeerOffsetsAge = newMethod[mirrorapi.Name, mirrorapi.OffsetsAge](Info{
		Name: "mirror.peer-offsets-age", Doc: "reports to another broker the age of the copied offsets",
		OnCluster: all(acl.ClusterAction),
	}, nil)
	MirrorPeerSkips = newPaged[mirrorapi.SkipsQuestion](Info{
		Name: "mirror.peer-skips", Doc: "reports to another broker when this one last passed offsets that the source had removed",
		OnCluster: all(acl.ClusterAction),
	}, nil, func(s mirrorapi.Skip) string { return s.Topic })

	ListMirror = newPaged[mirrorapi.Name](mirrorRow("list", "the broker's view of one mirror, with all names"), nil, mirrorapi.Part.Key)
	SyncMirror = newPaged(mirrorRow("sync", "copies topics, settings and ACLs now, and lists the topics that it skips"),
		auditMirrorName, mirrorapi.Part.Key)
)

// The steps that each broker executes for the partitions that it leads, or the groups that it coordinates. A response has
// only the topics that the request names.
var (
	InspectMirror          = mirrorStep("inspect", "lists open transactions", nil)
	CompareMirror          = mirrorStep("compare", "says why partitions cannot be promoted", nil)
	PlanMirrorTruncations  = mirrorStep("plan-cuts", "says what partitions must give up to follow the source again", nil)
	SettleMirror           = mirrorStep("settle", "aborts open transactions, and says where the copied batches end", auditMirrorTopics)
	CopyMirrorOffsets      = mirrorStep("copy-offsets", "copies the offsets of groups now, and lowers them", auditMirrorTopics)
	LowerMirrorOffsets     = mirrorStep("lower-offsets", "lowers committed offsets that lie beyond the copied batches", auditMirrorTopics)
	ApplyMirrorTruncations = newMethod[mirrorapi.Truncations, mirrorapi.Report](mirrorRow("apply-cuts", "truncates failed topics"), auditMirrorTruncations)

	CompareMirrorSites = newPaged[mirrorapi.Comparison](mirrorRow("compare-sites", "lists how the topics, logs and groups of the two clusters differ"),
		nil, mirrorapi.Part.Key)
	InspectMirrorGroups = newPaged[mirrorapi.Topics](mirrorRow("inspect-groups", "says how much groups read after a failover"),
		nil, func(g mirrorapi.Group) string { return g.Name })
)

// The changes of the state of mirror topics; see [metadata.MirrorState].
var (
	FailMirrorTopics     = mirrorTopicChange("fail", "stops the copying of topics")
	RestartMirrorTopics  = mirrorTopicChange("restart", "makes failed topics copy again")
	DropMirrorTopics     = mirrorTopicChange("drop", "deletes failed topics, so that they are copied anew")
	PromoteMirrorTopics  = mirrorTopicChange("promote", "begins the promotion of topics")
	FailOverMirrorTopics = mirrorTopicChange("failover", "begins the failover of topics")
	OpenMirrorTopics     = mirrorTopicChange("open", "makes switching topics writable")
	DrainMirrorTopics    = mirrorTopicChange("drain", "makes writable topics reject records, while their open transactions end")
	ReturnMirrorTopics   = mirrorTopicChange("return", "takes a promotion or a failover back, so that the topics can be truncated")
	RestoreMirrorWrites  = mirrorTopicChange("restore-writes", "restores the write permissions that the mirror has revoked")
)
