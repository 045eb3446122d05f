package protocol

import "github.com/twmb/franz-go/pkg/kmsg"

// The tagged fields that Barnabas adds to Kafka's messages. Their numbers are far from the numbers that Apache Kafka assigns, and
// Apache Kafka skips unknown tags. A number has to be unique only within one struct, so several tags share it.
// docs/reference/protocol-support.md lists them.
const (
	// TagPasswordRule is in the response to DescribeUserScramCredentials for auth.PasswordRuleUser. It is one byte with the
	// minimum length of passwords.
	TagPasswordRule = 10_000
	// TagListener is in an Envelope request, with which a broker forwards a client's request. It is a string in the
	// DefaultPrincipalData, and names the listener at which that client has logged in.
	TagListener = 10_000
	// TagCertificate follows TagListener if that client has sent a certificate. It is two strings: the issuer and the serial
	// number.
	TagCertificate = 10_001
	// TagProducers is in the partitions of ListOffsets. It is only for tiered partitions, which only Barnabas brokers host. A new
	// follower of such a partition begins its log at the leader's local start offset, so it never sees the producers of earlier
	// batches. It therefore sends the tag, empty, when it asks for that offset. In the response, the tag holds a snapshot of those
	// producers.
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
	// TagLeaderEpoch is in the topics of WriteTxnMarkers. It is an int32: the only leader epoch in which the marker may be written.
	//
	// If a partition's leader is replaced, the transaction coordinator stops waiting for the response of the former leader. The former
	// leader may handle the request much later, when it leads again. Without the tag, it would write the marker. Under the old
	// transaction protocol, that late marker would end the producer's next transaction.
	TagLeaderEpoch = 10_000
	// TagTopicID follows TagLeaderEpoch, and holds the topic id. If the topic was deleted and a new topic has the same name, the new
	// topic's leader rejects the marker. The coordinator then keeps the marker, in case the deleted topic is undeleted.
	TagTopicID = 10_001
	// TagOncePerEpoch is in the partitions of InitializeShareGroupState, and is empty. It tells the share coordinator to leave a
	// partition's state unchanged if that state already has the request's epoch. Otherwise a late request, or a request from a replaced
	// group coordinator, would reset the state.
	TagOncePerEpoch = 10_000
	// TagStopRequest is in an AlterPartition request without partitions. With it, a broker asks the controller whether it may stop. In
	// the response, the tag is empty if the broker may stop, and otherwise holds the reason to wait.
	//
	// Kafka has no request for this question. A tag in ControlledShutdown would be unsafe: a controller that does not know the tag
	// would begin the shutdown. With AlterPartition, such a controller changes nothing, and responds without the tag.
	TagStopRequest = 10_000
	// TagCreateTopics is in an AlterPartition request without partitions. With it, a broker asks the controller to create topics. The
	// request's tag holds the topics and the response's tag holds the results, both as JSON. It is used only in a cluster on ZooKeeper
	// that is closed to Apache Kafka brokers.
	//
	// The broker does not send CreateTopics instead, because brokers lack the permissions for it. Also, the client's request would be
	// audited and charged to a quota a second time.
	TagCreateTopics = 10_001
)

// HasTag reports whether a message has a tagged field that kmsg does not know.
func HasTag(tags *kmsg.Tags, wanted uint32) (has bool) {
	tags.Each(func(tag uint32, _ []byte) { has = has || tag == wanted })
	return has
}
