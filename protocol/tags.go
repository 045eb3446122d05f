package protocol

import "github.com/twmb/franz-go/pkg/kmsg"

// The tagged fields that Barnabas adds to Kafka's messages. Their numbers are far from the numbers that Apache Kafka assigns, and
// Apache Kafka skips unknown tags. A number has to be unique only within one struct, so several tags share it.
// docs/reference/protocol-support.md lists them.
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
	// TagProducers is in the partitions of ListOffsets. A follower that begins its log at the leader's local start offset sends
	// it empty. The response carries a snapshot of the producers whose batches lie below that offset. This happens only for
	// tiered partitions, which only Barnabas brokers host.
	TagProducers = 10_000
	// TagUnconfirmed is in the partitions of a ListOffsets request, or in all groups of an OffsetFetch request, and is empty. It
	// says that the client only displays a lag. A slightly outdated offset does no harm then, so the broker responds without
	// first confirming that it is still the leader.
	TagUnconfirmed = 10_001
	// TagWitness is in the topics of OffsetForLeaderEpoch, and holds the topic id. A leader sends it to confirm that it still
	// leads: it asks another broker, the witness, which leader that broker knows for each partition. A witness that understands
	// the tag repeats it in the response. The field LeaderEpoch then holds the leader epoch that the witness knows, and EndOffset
	// holds the leader's broker id, or -1.
	TagWitness = 10_000
	// TagLeaderEpoch is in the topics of WriteTxnMarkers. It is an int32: the only leader epoch in which the marker may be
	// written. If a leader is replaced, the coordinator does not wait for its response. That broker may lead again by the time it
	// handles the old request. Without the tag, a marker of the old transaction protocol would then end the producer's next
	// transaction.
	TagLeaderEpoch = 10_000
	// TagTopicID follows TagLeaderEpoch, and holds the topic id. If the topic was deleted and another one has its name, that
	// topic rejects the marker. The coordinator then keeps the marker, in case the deleted topic is undeleted.
	TagTopicID = 10_001
	// TagOncePerEpoch is in the partitions of InitializeShareGroupState, and is empty. It says that a state that already has the
	// request's epoch must not be initialized again. The request may be late, or may come from a replaced group coordinator.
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
