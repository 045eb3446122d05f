package txn

// Write identifies a producer that is about to write to partitions in a transaction.
type Write struct {
	ID       string // the transactional id
	Producer Producer
	// Version is the transaction version (KIP-890). From version 2 on, the client does not send AddPartitionsToTxn: the
	// broker adds the partition to the transaction when the client first writes to it.
	Version int16
}
