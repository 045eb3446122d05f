package coordinator

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Each group and each transactional id has an owner: the principal for which its memory counts in the broker's budget. The
// owner is stored in a header of the records, so that it lasts exactly as long as they do and needs no tombstone. Apache
// Kafka's coordinators do not read headers, and compaction keeps them.

// NoOwner is the owner of what clients without a login have created, and of records without the header.
const NoOwner = ""

// AnonymousPrincipal is the principal of clients without a login.
const AnonymousPrincipal = "User:ANONYMOUS"

// Counter is a [Machine] that counts its state in [Partition.Account].
type Counter interface {
	// CountLoaded is called after the last Load. The state takes memory from then on, even while it waits for replication.
	CountLoaded()
}

const (
	ownerHeader   = "owner"
	maxOwnerBytes = 200
)

// OwnerOf returns the owner that stands for a principal, which is written as Type:Name. A long name is cut, and ends with a
// hash of the whole.
func OwnerOf(principal string) string {
	if principal == AnonymousPrincipal {
		return NoOwner
	}
	if len(principal) <= maxOwnerBytes {
		return principal
	}
	digest := sha256.Sum256([]byte(principal))
	suffix := fmt.Sprintf("...%x", digest[:16])
	return strings.ToValidUTF8(principal[:maxOwnerBytes-len(suffix)], "") + suffix
}

// OwnerHeaders returns the headers for a record of this owner.
func OwnerHeaders(owner string) []protocol.Header {
	if owner == NoOwner {
		return nil
	}
	return []protocol.Header{{Key: []byte(ownerHeader), Value: []byte(owner)}}
}

// OwnerHeaderBytes returns an upper bound on what [OwnerHeaders] adds to a record.
func OwnerHeaderBytes(owner string) int {
	if owner == NoOwner {
		return 0
	}
	const lengths = 4
	return lengths + len(ownerHeader) + len(owner)
}

// Owner returns the owner that a record of the current batch names, or an empty slice. The bytes belong to the batch.
func (r *Reader) Owner(record *protocol.Record) []byte {
	if owner := r.Header(record, ownerHeader); len(owner) <= maxOwnerBytes {
		return owner
	}
	return nil
}

// Header returns the value of a header in a record of the current batch, or nil. The bytes belong to the batch.
func (r *Reader) Header(record *protocol.Record, key string) []byte {
	r.headers = record.AppendHeaders(r.headers[:0])
	for _, h := range r.headers {
		if string(h.Key) == key {
			return h.Value
		}
	}
	return nil
}
