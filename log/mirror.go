package log

import (
	"math"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/protocol"
)

// AppendMirrored appends whole batches of magic 2 that a mirror has fetched from another cluster. Like [Log.AppendAsFollower], it keeps
// their offsets. If the topic is encrypted, it encrypts them first.
//
// The batches together may be larger than a segment, so they are appended in several parts. After an error, the earlier parts stay in the
// log.
func (l *Log) AppendMirrored(batches []byte, leaderEpoch int32) error {
	cfg := l.Config()
	if cfg.LacksKey {
		return errLacksKey
	}
	var sealed []byte
	if cfg.Cipher != nil {
		sealed = freelist.GetBytes(len(batches) + len(batches)/8)
		defer func() { freelist.PutBytes(sealed) }()
	}
	for len(batches) > 0 {
		taken, stored, end := 0, int64(0), l.LogEndOffset()
		for taken < len(batches) {
			h, err := protocol.ParseRecordBatch(batches[taken:])
			if err != nil || h.Size() > len(batches)-taken || h.LeaderEpoch >= leaderEpoch {
				return protocol.ErrCorruptMessage
			}
			stored += int64(h.Size()) + protocol.SealOverhead
			if taken > 0 && (stored > cfg.SegmentSize || h.LastOffset()-end > math.MaxInt32) {
				break
			}
			batch := batches[taken : taken+h.Size()]
			if sealed != nil {
				if err := protocol.CheckCRC(batch); err != nil { // sealing replaces the checksum
					return err
				}
				sealed = protocol.AppendSealed(sealed, batch, l.partition.Partition, cfg.Cipher)
			}
			taken += h.Size()
		}
		part := batches[:taken]
		if sealed != nil {
			part, sealed = sealed, sealed[:0]
		}
		if _, err := l.AppendAsFollower(part, leaderEpoch); err != nil {
			return err
		}
		batches = batches[taken:]
	}
	return nil
}
