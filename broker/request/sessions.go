package request

// SessionPartitionMemory is about how many bytes a partition takes in a fetch session or share session, without its topic name.
const SessionPartitionMemory = 256

// NextSessionEpoch returns the session epoch after epoch: 2147483647 is followed by 1 (KIP-227).
func NextSessionEpoch(epoch int32) int32 {
	if epoch == 1<<31-1 {
		return 1
	}
	return epoch + 1
}
