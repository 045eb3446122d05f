package producer

import (
	"github.com/barnabas-broker/barnabas/protocol"
)

// endTxnMarker is the one record of a control batch that ends a transaction.
type endTxnMarker struct {
	protocol.EndTxnMarker
	timestamp int64
}

func parseEndTxnMarker(h *protocol.RecordBatch, batch []byte) (m endTxnMarker, err error) {
	err = firstControlRecord(h, batch, func(r *protocol.Record) error {
		m.timestamp = r.Timestamp
		m.EndTxnMarker, err = protocol.ParseEndTxnMarker(r.Key, r.Value)
		return err
	})
	return m, err
}

// ParseControlType returns the type of a control batch with the header h.
func ParseControlType(h *protocol.RecordBatch, batch []byte) (t protocol.ControlType, err error) {
	err = firstControlRecord(h, batch, func(r *protocol.Record) error {
		t, err = protocol.ParseControlType(r.Key)
		return err
	})
	return t, err
}

// firstControlRecord calls fn for the first record of a control batch, which is never
// compressed. Errors are CORRUPT_MESSAGE.
func firstControlRecord(h *protocol.RecordBatch, batch []byte, fn func(*protocol.Record) error) error {
	found := false
	err := protocol.ErrRecord
	if h.Codec() == protocol.CodecNone || h.Codec() == protocol.CodecSealed {
		err = protocol.WalkRecords(batch, h, nil, func(r *protocol.Record) error {
			if found {
				return nil
			}
			found = true
			return fn(r)
		})
	}
	if err != nil || !found {
		return protocol.Errorf(protocol.ErrCorruptMessage, "Control batch at offset %d cannot be read: %v", h.BaseOffset, err)
	}
	return nil
}
