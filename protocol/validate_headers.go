package protocol

import (
	"encoding/binary"
	"io"
)

// ShapeError reports that a partition's records have a form that this version of the Produce request does not allow, for example too
// many batches, or the wrong magic or codec. The broker treats it as an error of the request and not of the log, so the Produce
// response has no log start offset.
type ShapeError struct{ Err *Error }

func (e *ShapeError) Error() string { return e.Err.Error() }

// Unwrap returns the partition's error.
func (e *ShapeError) Unwrap() error { return e.Err }

func shapeError(code ErrorCode, format string, args ...any) error {
	return &ShapeError{Errorf(code, format, args...)}
}

// CheckProduceShape returns a [*ShapeError] if the form of a partition's records is not allowed in this version of the
// Produce request.
func CheckProduceShape(records []byte, version int16) error {
	if version < 3 {
		return nil
	}
	var h RecordBatch
	return checkSingleBatch(records, version, &h)
}

// CheckFirstBatch returns a [*ShapeError] if the records of a Produce request do not begin with a batch or message, judging
// by size and magic. It returns nil if the input is too short to contain these two fields.
func CheckFirstBatch(records []byte) error {
	if len(records) < BatchMagicPos+1 {
		return nil
	}
	if size := int32(binary.BigEndian.Uint32(records[8:])); size < 14 {
		return shapeError(ErrCorruptMessage, "Record size %d is less than the minimum record overhead (14)", size)
	}
	if magic := int8(records[BatchMagicPos]); magic < 0 || magic > 2 {
		return shapeError(ErrCorruptMessage, "Invalid magic found in record: %d", magic)
	}
	return nil
}

// checkSingleBatch checks that the records of a Produce request of v3 or later are exactly one batch, and stores its
// header in h.
func checkSingleBatch(records []byte, version int16, h *RecordBatch) error {
	var rest []byte
	var err error
	*h, rest, err = nextBatch(records)
	if err == io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
		return shapeError(ErrInvalidRecord,
			"Produce requests with version %d must have at least one record batch per partition", version)
	}
	if err != nil {
		return &ShapeError{Errorf(ErrCorruptMessage, "%v", err)}
	}
	if h.Magic != 2 {
		return shapeError(ErrInvalidRecord,
			"Produce requests with version %d are only allowed to contain record batches with magic version 2", version)
	}
	if version < 7 && h.Codec() > CodecZstd {
		return shapeError(ErrUnknownServerError, "Unknown compression type id: %d", h.Codec())
	}
	if version < 7 && h.Codec() == CodecZstd {
		return shapeError(ErrUnsupportedCompressionType,
			"Produce requests with version %d are not allowed to use ZStandard compression", version)
	}
	if _, _, err = nextBatch(rest); err == nil {
		return shapeError(ErrInvalidRecord,
			"Produce requests with version %d are only allowed to contain exactly one record batch per partition", version)
	}
	if err != io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
		return &ShapeError{Errorf(ErrCorruptMessage, "%v", err)}
	}
	return nil
}

// batchSet summarizes the headers of all batches in a partition's produce data.
type batchSet struct {
	first RecordBatch
	count int
	size  int   // total size of the complete batches, without a partial one at the end
	codec Codec // codec of the last compressed batch; CodecNone if there is none
}

// checkBatches checks each batch on its own. Apache Kafka makes these checks before it takes the lock of the log.
func checkBatches(records []byte, s *ValidateSettings, set *batchSet) error {
	for {
		h, _, err := nextBatch(records[set.size:])
		if err == io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
			return nil
		}
		if err != nil {
			return batchError(err)
		}
		// set.check expects the header of the current batch in set.first. Put the first batch's header back afterwards.
		first := set.first
		set.first = h
		err = set.check(records[set.size:], s)
		if set.count > 1 {
			set.first = first
		}
		if err != nil {
			return err
		}
	}
}

// check checks the batch at the start of b, whose header is in set.first, and adds it to the set.
func (set *batchSet) check(b []byte, s *ValidateSettings) error {
	h := &set.first
	if h.Magic >= 2 && s.Origin == OriginClient && h.BaseOffset != 0 {
		return Errorf(ErrInvalidRecord,
			"The baseOffset of the record batch in the append to %v should be 0, but it is %d", s.Partition, h.BaseOffset)
	}
	if err := checkSize(h.Size(), s); err != nil {
		return err
	}
	if err := CheckCRC(b[:h.Size()]); err != nil {
		return Errorf(ErrCorruptMessage, "Record is corrupt in topic partition %v: %v", s.Partition, err)
	}
	if h.Codec() > CodecZstd {
		return Errorf(ErrUnknownServerError, "Unknown compression type id: %d", h.Codec())
	}
	if h.Codec() != CodecNone {
		set.codec = h.Codec()
	}
	set.count++
	set.size += h.Size()
	return nil
}

func checkSize(size int, s *ValidateSettings) error {
	if s.MaxMessageBytes > 0 && size > int(s.MaxMessageBytes) {
		return Errorf(ErrMessageTooLarge,
			"The record batch size in the append to %v is %d bytes which exceeds the maximum configured value of %d.",
			s.Partition, size, s.MaxMessageBytes)
	}
	return nil
}

// checkHeader checks the header of a client's magic 2 batch. Batches that brokers write are exempt from these rules.
func checkHeader(h *RecordBatch, s *ValidateSettings) error {
	if s.Origin != OriginClient {
		return nil
	}
	fromOffsets := h.LastOffset() - h.BaseOffset + 1
	switch {
	case fromOffsets <= 0:
		return Errorf(ErrInvalidRecord, "Batch has an invalid offset range: [%d, %d] in topic partition %v",
			h.BaseOffset, h.LastOffset(), s.Partition)
	case h.RecordCount <= 0:
		return Errorf(ErrInvalidRecord, "Invalid reported count for record batch: %d in topic partition %v",
			h.RecordCount, s.Partition)
	case fromOffsets != int64(h.RecordCount):
		return Errorf(ErrInvalidRecord,
			"Inconsistent batch offset range [%d, %d] and count of records %d in topic partition %v",
			h.BaseOffset, h.LastOffset(), h.RecordCount, s.Partition)
	case h.IsControl():
		return Errorf(ErrInvalidRecord, "Clients are not allowed to write control records in topic partition %v", s.Partition)
	case h.HasProducerID() && h.BaseSequence < 0:
		return Errorf(ErrInvalidRecord, "Invalid sequence number %d in record batch with producerId %d in topic partition %v",
			h.BaseSequence, h.ProducerID, s.Partition)
	}
	return nil
}
