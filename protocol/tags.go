package protocol

import "github.com/twmb/franz-go/pkg/kmsg"

// The tagged fields that Barnabas adds to Kafka's messages. Their numbers are far from those that Apache Kafka assigns, and
// it skips them. docs/reference/protocol-support.md lists them.
const (
	// TagPasswordRule is in the response to DescribeUserScramCredentials for auth.PasswordRuleUser. It is one byte with the
	// minimum length of passwords.
	TagPasswordRule = 10_000
	// TagListener is in the DefaultPrincipalData of an Envelope. It is a string with the listener at which the represented
	// client has logged in.
	TagListener = 10_000
	// TagCertificate follows TagListener if that client has sent a certificate. It is two strings: the issuer and the serial
	// number.
	TagCertificate = 10_001
	// TagProducers is in the partitions of ListOffsets. It is empty in a request, and has a producer snapshot in the response.
	// Only our brokers host tiered partitions.
	TagProducers = 10_000
	// TagUnconfirmed is in the partitions of a ListOffsets request, or in all groups of an OffsetFetch request, and is empty. The
	// client only shows a lag, so the broker need not prove that it leads.
	TagUnconfirmed = 10_001
	// TagWitness is in the topics of OffsetForLeaderEpoch, and has the topic id. With it, a leader asks for the leader epochs of
	// another broker's replicas. The response has it too if its field LeaderEpoch has these. EndOffset then has the leader, or -1.
	TagWitness = 10_000
	// TagLeaderEpoch is a tagged field in the topics of WriteTxnMarkers: the only leader epoch in which the marker may be written, as an
	// int32. The coordinator does not wait for a replaced leader. If that broker leads again when it gets to the marker, a marker of
	// the old transaction protocol would end the producer's next transaction.
	TagLeaderEpoch = 10_000
	// TagTopicID follows TagLeaderEpoch. A newer topic of the same name rejects the marker, so that the coordinator keeps it for an undelete.
	TagTopicID = 10_001
	// TagOncePerEpoch is in the partitions of InitializeShareGroupState, and is empty. A state that has the request's epoch stays as it is:
	// the request may be late, or come from a replaced group coordinator.
	TagOncePerEpoch = 10_000
	// TagStopRequest marks an AlterPartition request without partitions as the question whether its broker may stop. In the
	// response it holds the reason to wait, and is empty if the broker may stop.
	//
	// Kafka has no request for this question, and a controller that does not know it would take a ControlledShutdown request
	// for the shutdown itself. An earlier version of Barnabas skips the tag, changes nothing, and responds without it.
	TagStopRequest = 10_000
	// TagCreateTopics is in an AlterPartition request without partitions, in a closed cluster on ZooKeeper. It has topics for
	// the controller to create, and in the response their results, both as JSON. A CreateTopics request would need more
	// permissions than brokers have, and would be audited and charged to a quota a second time.
	TagCreateTopics = 10_001
)

// HasTag reports whether a message has a tagged field that kmsg does not know.
func HasTag(tags *kmsg.Tags, wanted uint32) (has bool) {
	tags.Each(func(tag uint32, _ []byte) { has = has || tag == wanted })
	return has
}
