package request

// SessionPartitionMemory is about how many bytes a partition takes in a fetch or share session, without its name.
const SessionPartitionMemory = 256

// MinSessionMemory is a lower bound for the memory limit of all fetch sessions together, and likewise of all share sessions.
// It applies even if the memory limit for requests is lower.
const MinSessionMemory = 64 << 20

// NextSessionEpoch returns the session epoch after epoch: 2147483647 is followed by 1 (KIP-227).
func NextSessionEpoch(epoch int32) int32 {
	if epoch == 1<<31-1 {
		return 1
	}
	return epoch + 1
}
