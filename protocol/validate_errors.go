package protocol

import (
	"errors"
	"fmt"
	"strings"
)

// RecordError says what is wrong with one record of a rejected batch.
type RecordError struct {
	BatchIndex int32 // index of the record in the batch
	Message    string
}

// InvalidRecordsError rejects a batch because some of its records are invalid. Unwrap returns the *Error for the partition,
// so errors.As finds both that error and the code. Produce v8 and later also send the per-record errors.
type InvalidRecordsError struct {
	Err     *Error
	Records []RecordError // the errors of the first maxRecordErrors invalid records
}

// maxRecordErrors limits how many invalid records one error lists. Apache Kafka lists all of them, but a batch can hold a
// million.
const maxRecordErrors = 1000

func (e *InvalidRecordsError) Error() string { return e.Err.Error() }

// Unwrap returns the partition's error.
func (e *InvalidRecordsError) Unwrap() error { return e.Err }

// recordErrors collects the errors of single records. It is nil until there is one.
type recordErrors struct {
	list      []RecordError
	total     int
	timestamp bool // at least one record has an invalid timestamp
}

func (v *Validator) addRecordError(index int32, code ErrorCode, message string) {
	if v.errs == nil {
		v.errs = new(recordErrors)
	}
	v.errs.total++
	v.errs.timestamp = v.errs.timestamp || code == ErrInvalidTimestamp
	if len(v.errs.list) < maxRecordErrors {
		v.errs.list = append(v.errs.list, RecordError{BatchIndex: index, Message: message})
	}
}

func (e *recordErrors) err() error {
	if e == nil {
		return nil
	}
	if e.timestamp {
		return &InvalidRecordsError{
			Err:     Errorf(ErrInvalidTimestamp, "One or more records have been rejected due to invalid timestamp"),
			Records: e.list,
		}
	}
	var first strings.Builder
	for i, one := range e.list[:min(len(e.list), 3)] {
		if i > 0 {
			first.WriteString(", ")
		}
		fmt.Fprintf(&first, "RecordError(batchIndex=%d, message='%s')", one.BatchIndex, one.Message)
	}
	return &InvalidRecordsError{
		Err: Errorf(ErrInvalidRecord, "One or more records have been rejected due to %d record errors in total, "+
			"and only showing the first three errors at most: [%s]", e.total, first.String()),
		Records: e.list,
	}
}

// batchError converts an error in the batch format to CORRUPT_MESSAGE.
func batchError(err error) error { return Errorf(ErrCorruptMessage, "%v", err) }

// recordsError converts an error from reading or rebuilding records to the error code that Apache Kafka uses for it.
func recordsError(err error, s *ValidateSettings) error {
	code := ErrInvalidRecord
	switch {
	case errors.Is(err, ErrDecompress):
		code = ErrUnknownServerError
	case errors.Is(err, ErrDecompressedSize):
		code = ErrMessageTooLarge
	case errors.Is(err, ErrBatchCRC), errors.Is(err, ErrBatchLength), errors.Is(err, ErrBatchMagic):
		code = ErrCorruptMessage
	case errors.Is(err, ErrBuildTimestamp):
		code = ErrInvalidTimestamp
	case errors.Is(err, ErrUnsupportedCompressionType):
		code = ErrUnsupportedCompressionType
	}
	return Errorf(code, "%v in topic partition %v", err, s.Partition)
}
