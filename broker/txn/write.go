package txn

// Write identifies a producer that is about to write to partitions in a transaction.
type Write struct {
	ID       string // the transactional id
	Producer Producer
	// Version is the transaction version (KIP-890). From 2 on a partition is added to the
	// transaction by the write itself.
	Version int16
}
