package conformance

import (
	"regexp"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// explanation is a difference that is meant.
type explanation struct {
	event     int        // 0 for all
	script    string     // regular expression of script names, "" for all
	asked     string     // regular expression for the request, if it is generated; "" for all
	path      string     // regular expression of paths
	peer      peers.Kind // "" for all, Apache43 for all of 4.x
	theirs    string     // regular expression for their response; "" for all
	ours      string
	inCluster bool // holds for clusters of several brokers alone
	why       string
}

func explain(d difference) string {
	if (strings.HasSuffix(d.Path, "ErrorMessage")) && strings.HasPrefix(d.Theirs, `"`) && strings.HasPrefix(d.Ours, `"`) &&
		d.Theirs != `""` && d.Ours != `""` {
		return "the words of an error message are our own"
	}
	for _, e := range explanations {
		if e.inCluster && !wideTopics {
			continue
		}
		if (e.peer == "" || e.peer == d.Peer || (e.peer == peers.Apache43 && d.Peer.IsApache4())) &&
			(e.script == "" || matches("(?:"+e.script+")( v[0-9]+)?", d.Script)) &&
			(e.event == 0 || e.event == d.Event) && matches(e.path, d.Path) && matches(e.asked, d.Asked) &&
			matches(e.theirs, d.Theirs) && matches(e.ours, d.Ours) {
			return e.why
		}
	}
	return ""
}

func matches(pattern, s string) bool {
	if pattern == "" {
		return true
	}
	expression, ok := compiled.Load(pattern)
	if !ok {
		expression, _ = compiled.LoadOrStore(pattern, regexp.MustCompile("^(?:"+pattern+")$"))
	}
	return expression.(*regexp.Regexp).MatchString(s)
}

// compiled are the expressions of explanations, by their text.
var compiled sync.Map

// hashMap is the class of all differences that come from the order of Java's hash maps. Lists are sorted on both sides before
// they are compared (see hashOrdered), so what remains is the grouping of some responses, which of several errors a request gets,
// and a draw between protocols.
const hashMap = "Apache takes it out of a hash map, so no client can rely on it: the grouping of a response, " +
	"which of several errors a request gets, which of two protocols with as many votes wins"

// firstBatch explains the rejection of a batch, and that its retry is no duplicate.
const firstBatch = "a first batch with a sequence above 0 in an empty log: Apache appends it, we append its retry (KAFKA-15591)"

// beyondEnd explains a partition without offsets and without an error; see broker/fetch/withhold.go.
const beyondEnd = "a position beyond the end, in a Fetch that other partitions complete at once: " +
	"we reject it in the next Fetch, when the leader has proved that it still leads"

var explanations = []explanation{
	{script: "sequences: of a topic that was deleted and created", event: 1, path: `.*\.(ErrorCode|BaseOffset)`, ours: "19|-1", why: firstBatch},
	{script: "sequences: of a topic that was deleted and created", event: 2, path: `.*\.LogAppendTimeMs`, ours: "-1", why: firstBatch},
	{script: "static: comes back with other topics", event: 2, path: "GenerationId|Leader|SkipAssignment|Members.*",
		why: "a static member that restarts with other topics: Apache keeps its assignment, we begin a rebalance (KAFKA-12759)"},
	{script: "transactions: a producer that gets a new epoch with every end", path: "ErrorCode", theirs: "48", ours: "90",
		why: "a commit of an aborted transaction: 4.4.0 responds with INVALID_TXN_STATE, we with PRODUCER_FENCED (KAFKA-20785)"},
	{script: "consumer groups: offsets asked by a member", event: 4, path: "Groups.*", theirs: "-1|not there", ours: `0|\{.*`,
		why: "OffsetFetch with a member epoch and no member: 4.x fails with UNKNOWN_SERVER_ERROR, we respond as if no member was named"},
	{script: "consumer groups: assignors", path: ".*Partitions.*",
		why: "which partitions of several topics a member of a consumer group gets depends on the topics' ids, which are random"},
	{script: "consumer groups: .*", peer: peers.Apache39,
		why: "groups whose partitions the broker assigns (KIP-848): 4.x and we have them, 3.9 only as a preview that is disabled"},
	{script: "streams groups: .*", peer: peers.Apache39,
		why: "streams groups (KIP-1071): 4.x and we have them, 3.9 does not"},
	{script: "consumer groups: .*", path: "HeartbeatIntervalMs", theirs: "5000",
		why: "while the partitions of a group change hands, its members come more often, so that it takes less time"},
	{script: "streams groups: .*", path: "HeartbeatIntervalMs", theirs: "5000",
		why: "a member without tasks is asked to retry as soon as there can be some; Apache has it wait for its next heartbeat"},
	{script: "share groups: .*", peer: peers.Apache39,
		why: "share groups (KIP-932): 4.x and we have them, 3.9 only as a preview that is disabled"},
	{script: "(?i).*(share|describequorum).*", path: `.*(CurrentLeader|Partitions[^.]*)\.Leader(Id|Epoch)`, theirs: "0", ours: "-1",
		why: "ShareFetch, ShareAcknowledge and DescribeQuorum with no leader to name: Apache sends 0, which is a valid id, we send -1"},
	{script: "share groups: .*", path: ".*Epoch", theirs: "3", ours: "2",
		why: "the first member of a share group: Apache gives it partitions with its second heartbeat, in another epoch, we with its first"},
	{script: "share groups: .*", path: ".*ErrorMessage", theirs: "null", ours: `".*"`,
		why: "requests of share groups that make no sense: we say why, Apache gives only the code"},
	{script: "(findcoordinator: .*|generated: FindCoordinator.*)", peer: peers.Apache39, path: `Coordinators.*`, theirs: `-1|""|15`,
		why: "coordinators of share groups: 4.x and we have them, 3.9 does not"},
	{script: "(describequorum: .*|sweep: DescribeQuorum|generated: DescribeQuorum.*)", path: `.*ReplicaDirectoryId`, theirs: "no-id",
		why: "our voters have directory ids, Apache's only where controllers may come and go (kraft.version 1)"},
	{script: "transactions: markers of an administrator", event: 2, path: ".*ErrorCode", theirs: "-1", ours: "47",
		why: "WriteTxnMarkers with an epoch that has passed: Apache returns UNKNOWN_SERVER_ERROR, we INVALID_PRODUCER_EPOCH"},
	{script: "acls: networks", peer: peers.Apache39,
		why: "networks as hosts of ACLs: 4.4 and we have them, 3.9 takes them for names that match no host"},
	{script: "acls: what cannot be created", peer: peers.Apache39, event: 5, why: "an ACL with an empty host: 4.4 and we reject it, 3.9 takes it"},
	{script: "acls: what cannot be created", peer: peers.Apache39, event: 28, path: `Resources\[3\]\.Acls.*`,
		why: "an ACL with an empty host: 4.4 and we reject it, 3.9 takes it"},
	{script: "formats: records that lie", event: 23, path: `.*\.records\[[0-9]+\]\.offset`,
		why: "a record whose offset within its batch is wrong: Apache keeps it so, we correct it"},
	{script: "produce: the same partition twice", path: `Responses.*`,
		why: "a partition named twice: Apache keeps the last of its batches, drops the others and says nothing; we append each and return a result for each"},
	{script: "produce: the same topic twice", path: `Responses.*`,
		why: hashMap},
	{script: "fetch: the same partition twice", path: `Responses.*`,
		why: "a partition named twice without a session: Apache keeps the last, we return a result for each"},
	{script: "fetch: sizes|generated: Fetch.* v[0-2]", path: `Responses\[[0-9]+\].Partitions\[[0-9]+\].Records\[0\]`, theirs: "not there",
		why: "Fetch v0-v2 with a limit below the first batch: Apache sends no records; we send the batch cut, or whole"},
	{script: "fetch.*", path: `.*Records\[[0-9]+\]`, theirs: `\{cutAfterBytes.*`, ours: "not there",
		why: "Apache truncates the last batch of a response at the limit; we end it with a whole batch"},
	{script: "metadata: creates topics", path: `Topics\[0\].*`,
		why: "Metadata that creates a topic: we name its leader at once, Apache returns UNKNOWN_TOPIC_OR_PARTITION first"},
	{script: "sweep: Metadata", event: 12, path: `Topics\[0\].*`,
		why: "Metadata that creates a topic: we name its leader at once, Apache returns UNKNOWN_TOPIC_OR_PARTITION first"},
	{path: `(Results|Topics)\[[0-9]+\].Configs\[[0-9]+\]`, theirs: "not there", ours: `\{Name: "barnabas\..*`, why: "configuration keys that only we have"},
	{script: "describeconfigs: .*v0", path: `.*IsDefault`, theirs: "false", ours: "true",
		why: "DescribeConfigs v0: Apache 3.9 never fills IsDefault; we do, as brokers of that time did"},
	{script: "describeconfigs: .*", path: `.*Documentation`, theirs: `".*`, ours: `".*`, why: "the documentation of keys is in our own words"},
	{script: "describeconfigs: what is not there", event: 14, why: "resource type GROUP: 4.x has it, as we do; 3.9 rejects it"},
	{script: "createtopics: configs", event: 15, path: ".*Value", theirs: `" 5 "`,
		why: "spaces around the value of a new topic's key: Apache shows them, we show the value that is in force"},
	{script: "electleaders: elections", event: 11,
		why: "ElectLeaders with a timeout of 0: KRaft rejects it, ZooKeeper mode served it, and clients still send it; we serve it"},
	{script: "(alone: commit|commit: |generated: OffsetCommit|sweep: OffsetCommit|race: heartbeats and commits|offsets: committed again).*v0",
		why: "OffsetCommit v0 is kept like later versions with us; KRaft brokers reject it, ZooKeeper ones kept it in ZooKeeper"},
	{script: "(offsetfetch: nothing there|sweep: OffsetFetch|generated: OffsetFetch.*) v0",
		why: "OffsetFetch v0 is served by us, with error 3 where nothing is, as brokers over ZooKeeper do; KRaft brokers reject it"},
	{script: "describegroups: kinds of states|generated: DescribeGroups.*|sweep: DescribeGroups", path: ".*AuthorizedOperations", theirs: "328", ours: "3400",
		why: "operations on a group: 4.x counts those on its configuration in, as we do; 3.9 does not know them"},
	{script: "join: what is rejected", event: 9, theirs: `"Empty"`, ours: `"Dead"`,
		why: "a join that is rejected leaves an empty group behind in Apache, none with us"},
	{script: "apiversions: unknown versions|connection: unknown keys and versions", path: `ApiKeys\[0\].MaxVersion`, theirs: "4", ours: "5",
		why: "ApiVersions v5 is new in 4.4"},
	{script: "generated: ApiVersions.*", peer: peers.Apache39, path: "FinalizedFeatures", why: "features that are new in 4.x, and ours"},
	{script: "produce: headers of batches that do not fit|formats: records that lie|formats: timestamps of magic 1", peer: peers.Apache39,
		why: "timestamps far in the future: 4.x and we reject them by default (message.timestamp.after.max.ms), 3.9 does not"},
	{script: "listoffsets: duplicates", peer: peers.Apache39,
		why: "ListOffsets with a partition named twice: 3.9 returns both, 4.x one of them, as we do"},
	{script: "listoffsets: unknown topic and partition", peer: peers.Apache39, event: 6,
		why: "ListOffsets of a topic without partitions: 3.9 returns it, 4.x does not, nor do we"},
	{script: "commit: nothing, and twice", peer: peers.Apache39, event: 2, theirs: "not there",
		why: "OffsetCommit with a partition named twice: 3.9 returns it once, 4.x and we twice"},
	{script: "formats: timestamps of magic 1", path: ".*ErrorCode", theirs: "-1", ours: "32",
		why: "timestamps below -1: Apache returns UNKNOWN_SERVER_ERROR, we INVALID_TIMESTAMP"},
	{script: "race: .*", theirs: "silent", ours: `\{.*ErrorCode: 2[57].*`,
		why: "a join or sync that waits while its member joins over another connection, or leaves: we end it with an error, Apache leaves it open"},
	{script: "race: protocols of several members", path: "ProtocolName|Members.*Metadata", theirs: ".*cooperative-sticky.*", ours: ".*range.*",
		why: hashMap},
	{script: "quotas: entities that cannot be", event: 6, theirs: "0|null", ours: `42|.*valid IP.*`,
		why: "quotas of an IP address: Apache takes short forms and names that resolve, we take addresses only"},
	{script: "(unregisterbroker|sweep: UnregisterBroker|generated: UnregisterBroker).*",
		path: "ErrorMessage", peer: peers.Apache39, theirs: `""`, ours: `"Broker ID.*`,
		why: "UnregisterBroker of one that is not there: 4.x says so in words, as we do, 3.9 by its code alone"},
	{script: "apiversions: the rest of the response", peer: peers.Apache39,
		path: "(group|share|streams|transaction|kraft|metadata|eligible.leader.replicas).version", why: "features that are new in 4.x, and ours"},
	{script: "apiversions: the rest of the response", path: "barnabas.metadata.version", why: "features that are new in 4.x, and ours"},
	{script: "sweep: .*", path: ".*ErrorMessage", theirs: `null|""`, ours: `"[^"]*(uthoriz|allowed|needed)[^"]*"`,
		why: "the message of a denial: Apache has none, ours says what is missing"},
	{script: "sweep: DescribeUserScramCredentials", path: `Results\[0\]`, theirs: `\{User: "", ErrorCode: 31.*`, ours: "not there",
		why: "DescribeUserScramCredentials that is denied: Apache adds a result for the user with no name"},
	{script: "secured: an ACL goes while a fetch waits.*", path: "Responses.*",
		why: "a fetch that waits: Apache looks at the ACLs when it comes, we also when records have come"},
	{script: "(describequorum: .*|sweep: DescribeQuorum|generated: DescribeQuorum.*)", path: `Nodes.*Listeners\[0\]`, ours: "not there",
		why: "DescribeQuorum of a node that is alone names no listener: controllers that are alone have none"},
	{script: "generated: Produce.*", asked: twice, path: `Responses.*`,
		why: hashMap},
	{script: "generated: Fetch.*", asked: twice, path: "Responses.*",
		why: "a partition named twice without a session: Apache keeps the last, we return a result for each"},
	{script: "generated: ListOffsets.*", peer: peers.Apache39, asked: twice, path: "Topics.*",
		why: "ListOffsets with a partition named twice: 3.9 returns both, 4.x one of them, as we do"},
	{script: "generated: ListOffsets.*", peer: peers.Apache39, path: `Topics\[[0-9]+\]`, theirs: `.*Partitions: \[\]\}`, ours: "not there",
		why: "ListOffsets of a topic without partitions: 3.9 returns it, 4.x does not, nor do we"},
	{script: "generated: ListOffsets.* v1[01]", peer: peers.Apache43, path: `.*ErrorCode`, theirs: "-1", ours: "35",
		why: "ListOffsets of a timestamp below all that mean something: 4.x fails with UNKNOWN_SERVER_ERROR; we return UNSUPPORTED_VERSION, as 3.9 does"},
	{script: "generated: ListOffsets.*", peer: peers.Apache43, asked: ".*IsolationLevel: (2|-1|127|-127|-128|126), .*", path: "Topics.*",
		why: "ListOffsets of an isolation level that there is not: 4.x fails with UNKNOWN_SERVER_ERROR; 3.9 says what is wrong with each partition, as we do"},
	{script: "generated: OffsetCommit.*", asked: twice, path: `Topics.*`,
		why: "OffsetCommit with a partition named twice: Apache returns it once where the group rejects it, 3.9 where it does not too; we twice"},
	{script: "generated: DescribeConfigs.* v0", path: `.*IsDefault`, theirs: "false", ours: "true",
		why: "DescribeConfigs v0: Apache 3.9 never fills IsDefault; we do, as brokers of that time did"},
	{script: "generated: DescribeConfigs.*", path: `.*Documentation`, theirs: `".*`, ours: `".*`, why: "the documentation of keys is in our own words"},
	{script: "generated: (Describe|Alter|IncrementalAlter)Configs.*", peer: peers.Apache39, asked: ".*ResourceType: 32, .*", path: `Re(sults|sponses).*`,
		why: "resource type GROUP: 4.x has it, as we do; 3.9 rejects it"},
	{script: "produce: several topics.*", path: `Responses order`,
		why: hashMap},
	{script: "(fetch: isolation levels|generated: Fetch.*)", peer: peers.Apache43, path: `.*Records`, theirs: `\[\]`, ours: "null",
		why: "Fetch v4-v12 with an isolation level that there is not: 4.x returns no records, 3.9 null, as we do"},
	{script: "fetch: what old producers wrote|connection: first bytes of other protocols", peer: peers.Apache43, theirs: "nothing|closed",
		why: "Produce v0 to v2: 4.x does not serve them, 3.9 and we do"},
	{script: "fetch: down-conversion switched off", peer: peers.Apache43, theirs: "nothing",
		why: "message.downconversion.enable: a topic of 4.x has no such key"},
	{script: "(findcoordinator: unknown types|generated: FindCoordinator.*) v6", peer: peers.Apache43, path: `Coordinators.*\.ErrorCode`, theirs: "42", ours: "15",
		why: "coordinators of share groups: 4.x looks at the form of the key; 3.9 has none, as we have none"},
	{peer: peers.Apache39, path: `Groups\[[0-9]+\]\.Members\[[0-9]+\]\.MemberAssignment`, theirs: `""`, ours: `".+"`,
		why: "DescribeGroups while a group rebalances: 4.x shows the assignments of the last generation, as we do, 3.9 none"},
	{script: "(commit: .*|generated: OffsetCommit.*|race: heartbeats and commits.*) v9", peer: peers.Apache39, path: `.*ErrorCode`, theirs: "22", ours: "69",
		why: "OffsetCommit v9 with a generation, to a group that is not there: 4.x says GROUP_ID_NOT_FOUND, as we do, 3.9 ILLEGAL_GENERATION"},
	{script: "(updatefeatures: .*|sweep: UpdateFeatures|generated: UpdateFeatures.*) v[01]", peer: peers.Apache39, path: `Error(Code|Message)|Results.*`,
		why: "UpdateFeatures v0 and v1: 3.9 says of each feature what is wrong with it, 4.x of the request as a whole, as we do"},
	{script: "generated: UpdateFeatures.*", asked: `.*"(group|transaction|kraft|metadata).version".*`, path: `Results.*|Error(Code|Message)`,
		why: "UpdateFeatures: Apache has features, and levels of them, that we do not have"},
	{path: `.*Configs\[[0-9]+\](\.Synonyms\[[0-9]+\])?\.Value`, peer: peers.Apache39, theirs: `"9223372036854775807"`, ours: `"3600000"`,
		why: "message.timestamp.after.max.ms: an hour with 4.x and us, no limit with 3.9"},
	{path: `.*Configs\[[0-9]+\]\.(ConfigSource|Synonyms\[0\]\.Source)`, peer: peers.Apache43, theirs: "3", ours: "5",
		why: "min.insync.replicas: 4.x sets it for the cluster when it formats the disk; 3.9 and we do not"},
	{path: `.*Configs\[[0-9]+\]\.Synonyms\[1\]`, peer: peers.Apache43, theirs: `\{Name: "min.insync.replicas", Value: "1", Source: 5.*`, ours: "not there",
		why: "min.insync.replicas: 4.x sets it for the cluster when it formats the disk; 3.9 and we do not"},
	{path: `.*Configs\[[0-9]+\]`, peer: peers.Apache43, theirs: "not there",
		ours: `\{Name: "message\.(downconversion\.enable|format\.version|timestamp\.difference\.max\.ms)".*`,
		why:  "message.downconversion.enable, message.format.version, message.timestamp.difference.max.ms: topics of 4.x do not have them, those of 3.9 and ours do"},
	{script: "describeconfigs: broker keys", peer: peers.Apache39, path: `.*Configs\[0\]\.ReadOnly`, theirs: "false", ours: "true",
		why: "advertised.listeners cannot be altered while a broker of 4.x runs, nor with ours; with 3.9 it can"},
	{script: "describeconfigs: broker keys", peer: peers.Apache43, path: `.*ConfigType`, theirs: "7", ours: "2",
		why: "the type of advertised.listeners is a list in 4.x and a string in 3.9, as with us"},
	{path: `.*Configs\[[0-9]+\]`, peer: peers.Apache39, theirs: "not there",
		ours: `\{Name: "(errors\.deadletterqueue\.|max\.decompressed\.|remote\.copy\.lag\.).*`,
		why:  "keys that are new in 4.4, and ours"},
	{script: "change: max.decompressed.message.bytes.*", peer: peers.Apache39, why: "keys that are new in 4.4, and ours"},
	{script: "createpartitions: more than ten thousand", peer: peers.Apache39,
		why: "CreatePartitions of more than 10,000 partitions: 4.4 and we reject it, 3.9 tries"},
	{script: "(quotas: .*|generated: AlterClientQuotas.*)", peer: peers.Apache39, path: `Entries\[[0-9]+\].Error(Code|Message)`, ours: `42|".*finite.*"`,
		why: "quotas that are no finite number: 4.4 and we reject them, 3.9 takes those of percentages and rates"},
	{script: ".*", peer: peers.Apache39, asked: ".*ResourceType: 16, .*", path: `.*Configs\[[0-9]+\].*`,
		why: "DescribeConfigs of client metrics: 4.x shows defaults, types and synonyms, as we do, 3.9 only what was set"},
	{script: "(offsetfetch: nothing there|generated: OffsetFetch.*)", peer: peers.Apache39,
		path: `(Groups\[[0-9]+\]\.)?Topics\[[0-9]+\]`, theirs: "not there", ours: `.*Partitions: \[\]\}`,
		why: "OffsetFetch of a topic without partitions: 3.9 leaves it out, 4.x returns it, as we do"},
	{script: "generated: OffsetFetch.*", peer: peers.Apache39, asked: twice, path: `(Groups\[[0-9]+\]\.)?Topics.*`,
		why: "OffsetFetch that names a partition twice: 3.9 returns it once, 4.x each time, as we do"},
	{script: "generated: OffsetDelete.*", asked: twice, path: `Topics.*`,
		why: "OffsetDelete that names something twice: 3.9 returns each partition once, 4.x each topic as often as it is named; we put the topics together"},
	{script: "generated: OffsetDelete.*", peer: peers.Apache43, path: `ErrorCode|Topics\[[0-9]+\]`, theirs: `0|\{Name: .*`, ours: "69|not there",
		why: "OffsetDelete after the last offset of a group without members was deleted: 4.x keeps the empty group for a while, with 3.9 and us it is gone"},
	{script: "generated: PushTelemetry.*", path: "ErrorCode", theirs: "42|89|117", ours: "42|89|117",
		why: "PushTelemetry over a new connection: what a broker knew of the client it forgets when it " +
			"notices that the old connection has ended, Apache and we each in our own time"},
	{script: "generated: .*", asked: "impossible length.*", theirs: `not there|.*(�|\\ufffd).*`, ours: `not there|.*"[^"]*\\x[89a-f].*`,
		why: "names that are not UTF-8: Apache returns a replacement character for what it cannot read, we the bytes as they came"},
	{script: "generated: Produce.*", asked: "impossible length.*", path: "Responses.*",
		why: "a partition named twice: Apache keeps the last of its batches, drops the others and says nothing; we append each and return a result for each"},
	{script: "generated: (Incremental)?AlterConfigs.*", peer: peers.Apache39, asked: ".*ResourceType: 16, .*",
		path: `Responses\[[0-9]+\].Error(Code|Message)`, theirs: "-1|null", ours: `40|"Invalid value.*`,
		why: "client metrics with a value that is no number: 3.9 fails with UNKNOWN_SERVER_ERROR, 4.x returns INVALID_CONFIG, as we do"},
	{script: "generated: (Incremental)?AlterConfigs.*", asked: ".*ResourceType: 16, .*", path: `Responses\[[0-9]+\].ErrorCode`, theirs: "40|42", ours: "40|42",
		why: hashMap},
	{script: "generated: CreateTopics.*", peer: peers.Apache43,
		asked: `.*Name: "(segment.bytes|message.format.version|message.downconversion.enable|message.timestamp.difference.max.ms)".*`,
		path:  `Topics\[[0-9]+\].*`, theirs: `40|-1|null|".*|no-id|not there|\[\]`,
		why: "segment.bytes below a megabyte, and keys that topics of 4.x do not have: 4.x rejects them, 3.9 and we take them"},
	{script: "generated: (Incremental)?AlterConfigs.*", peer: peers.Apache43,
		asked: `.*Name: "(segment.bytes|message.format.version|message.downconversion.enable|message.timestamp.difference.max.ms)".*`,
		path:  `Responses\[[0-9]+\].Error(Code|Message)`, theirs: `40|".*`,
		why: "segment.bytes below a megabyte, and keys that topics of 4.x do not have: 4.x rejects them, 3.9 and we take them"},
	{script: "generated: JoinGroup.*", asked: "oversize( twice)?, .*", ours: "42",
		why: "JoinGroup with names of 32 kilobytes: we reject what could not be stored, Apache looks for the member first"},
	{script: "generated: DescribeTopicPartitions.*", asked: ".*Cursor: .*PartitionIndex: 214748364[67].*", path: `NextCursor|Topics\[[0-9]+\]`,
		why: "DescribeTopicPartitions from the last partition number of all: Apache counts on below 0 and takes the page for full"},

	{script: "tiering: the largest timestamp has left the disk", asked: "timestamp -3", theirs: "-1", ours: "1700010800003|15|0",
		why: "the largest timestamp of a tiered partition: Apache looks only at local segments, we at the copies too"},
	{script: "tiering: fetch with limits", event: 2, theirs: `\{cutAfterBytes.*`, ours: "not there",
		why: "a fetch from the object store: Apache fills the limit with a part of a batch, which clients drop; we send whole batches"},
	{script: "tiering: fetch with limits", event: 3, theirs: "not there", ours: `\{baseOffset: 0, .*`,
		why: "a fetch from the object store with a limit of 0: Apache sends nothing, we the first batch, as from the disk"},
	{script: "tiering: DeleteRecords", asked: "timestamp -5", path: ".*Offset", theirs: "11", ours: "13",
		why: "the last tiered offset after DeleteRecords beyond all copies: Apache names the end of a deleted copy, we the offset before the log start"},
	{script: "tiering: DeleteRecords", event: 57, theirs: "-1", ours: "1700010800002|14|0",
		why: "a search by time just after DeleteRecords beyond all copies: Apache finds nothing, we the first record that is left"},

	{inCluster: true, path: ".*ControllerId", why: "the controller that clients are shown: Apache's brokers name any broker, ours the one that is the controller"},
	{inCluster: true, script: "(describequorum: .*|sweep: DescribeQuorum|generated: DescribeQuorum.*)",
		path: ".*LeaderId", why: "which node leads the quorum is chance"},
	{script: "incrementalalterconfigs: broker keys", path: `Responses\[0\]\.Error(Code|Message)`, theirs: "0|null", ours: `42|"listeners cannot be altered .*"`,
		why: "listeners are fixed at start. Those of a broker of Apache Kafka that is no controller can be altered"},
	{inCluster: true, script: "generated: Fetch.*", path: `Responses\[[0-9]+\]\.Partitions\[[0-9]+\]\.ErrorCode`, theirs: "1", ours: "0", why: beyondEnd},
	{inCluster: true, script: "generated: Fetch.*", asked: `.*LastFetchedEpoch: [0-9].*`, ours: "-1|not there", why: beyondEnd,
		path: `Responses\[[0-9]+\]\.Partitions\[[0-9]+\]\.(HighWatermark|LastStableOffset|LogStartOffset|DivergingEpoch.*)`},
	{inCluster: true, script: "generated: Fetch.*", asked: `.*IsolationLevel: 1,.*`, theirs: "null", ours: `\[\]`, why: beyondEnd,
		path: `Responses\[[0-9]+\]\.Partitions\[[0-9]+\]\.AbortedTransactions`},
	{inCluster: true, script: "unregistercontroller: .*", path: "Error(Code|Message)", why: "which node leads the quorum is chance"},
	{inCluster: true, script: "(produce: acks 0 .*|connection: .*|sequences: acks 0 .*)", path: `Topics\[0\]\.Partitions\[0\]\.Offset`, theirs: "[0-9]+",
		why: "ListOffsets right after a produce with acks=0: it counts what all replicas in sync have, which takes each cluster its own time"},
	{inCluster: true, script: "(join|describegroups): .*", path: `Groups\[[0-9]+\]\..*`, theirs: `"Dead"|""|not there|69|"Group .* not found."`,
		why: "groups that have just changed: Apache describes and deletes them as the replicas know them, we as they are"},
	{inCluster: true, script: "generated: DeleteGroups.*", path: `Results\[[0-9]+\]\.ErrorCode`, theirs: "69", ours: "0",
		why: "groups that have just changed: Apache describes and deletes them as the replicas know them, we as they are"},
	{inCluster: true, script: "generated: AlterPartitionReassignments.*",
		path: `Responses.*\.Error(Code|Message)`, theirs: `0|85|null|".*"`, ours: `0|85|null|".*"`,
		why: "whether a reassignment is still under way when it is cancelled is chance"},
}

// twice is how generated requests begin that name something twice.
const twice = "[a-z ]+ twice, .*"
