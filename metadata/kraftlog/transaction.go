package kraftlog

import "fmt"

// Reader decodes records in the order of the log. It holds back the records of a metadata transaction (KIP-868) until the
// transaction ends, and drops them if it is aborted. A transaction may span batches.
type Reader struct {
	inTransaction bool
	pending       []Record
}

// InTransaction reports whether a transaction has begun and has not ended.
func (r *Reader) InTransaction() bool { return r.inTransaction }

// Read decodes the value of a record, which must not be a control record. It calls apply for each record that takes effect
// as a result: none inside a transaction, and all records of the transaction when it ends.
func (r *Reader) Read(value []byte, apply func(Record) error) error {
	in := newDecoder(value)
	key, version, err := in.recordHeader()
	if err != nil {
		return err
	}
	switch key {
	case keyBeginTransaction:
		r.inTransaction, r.pending = true, nil
		return nil
	case keyAbortTransaction:
		r.inTransaction, r.pending = false, nil
		return nil
	case keyEndTransaction:
		pending := r.pending
		r.inTransaction, r.pending = false, nil
		for _, record := range pending {
			if err := apply(record); err != nil {
				return err
			}
		}
		return nil
	}
	record, err := decode(key, version, in)
	if err != nil {
		return fmt.Errorf("read a record of the metadata log: %w", err)
	}
	if record == nil {
		return nil
	}
	if r.inTransaction {
		r.pending = append(r.pending, record)
		return nil
	}
	return apply(record)
}
