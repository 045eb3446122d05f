package testbroker

import (
	"encoding/json"
	"fmt"
	"net/url"
	"time"
	"unicode/utf8"
)

// Topic describes a topic for [Broker.CreateTopics] to create, with its initial records.
type Topic struct {
	Name       string            `json:"name"`
	Partitions int32             `json:"partitions,omitempty"` // default: num.partitions
	Replicas   int16             `json:"replicas,omitempty"`   // default: default.replication.factor
	Configs    map[string]string `json:"configs,omitempty"`
	Records    []Record          `json:"records,omitempty"` // records of the same partition are written in this order
}

// Record is a record of a [Topic].
type Record struct {
	Key, Value []byte            // nil is written as a null key or value
	Headers    map[string]string // written in the order of their names
	Partition  *int32            // if nil, chosen by key as Kafka's producer does, or 0 without a key
	Timestamp  time.Time         // default: the brokers' current time
	Offset     int64             // set by [Broker.Records], and ignored in a write
}

// recordJSON is a record in the control API. The program sends a key or a value as text if it is UTF-8, and otherwise as Base64.
// The fields for Base64 have no omitempty, which would turn an empty value into a null one.
type recordJSON struct {
	Key         *string           `json:"key,omitempty"`
	Value       *string           `json:"value,omitempty"`
	KeyBase64   []byte            `json:"keyBase64"`
	ValueBase64 []byte            `json:"valueBase64"`
	Headers     map[string]string `json:"headers,omitempty"`
	Partition   *int32            `json:"partition,omitempty"`
	TimestampMs *int64            `json:"timestampMs,omitempty"`
	Offset      int64             `json:"offset,omitempty"`
}

// MarshalJSON implements [json.Marshaler]. It rejects a header that is not UTF-8, because JSON would change its bytes.
func (r Record) MarshalJSON() ([]byte, error) {
	for name, value := range r.Headers {
		if !utf8.ValidString(name) || !utf8.ValidString(value) {
			return nil, fmt.Errorf("the header %q is not UTF-8; write this record with a Kafka client", name)
		}
	}
	written := recordJSON{KeyBase64: r.Key, ValueBase64: r.Value, Headers: r.Headers, Partition: r.Partition, Offset: r.Offset}
	if !r.Timestamp.IsZero() {
		ms := r.Timestamp.UnixMilli()
		written.TimestampMs = &ms
	}
	return json.Marshal(written)
}

// UnmarshalJSON implements [json.Unmarshaler].
func (r *Record) UnmarshalJSON(b []byte) error {
	var read recordJSON
	if err := json.Unmarshal(b, &read); err != nil {
		return err
	}
	*r = Record{Key: read.KeyBase64, Value: read.ValueBase64, Headers: read.Headers, Partition: read.Partition, Offset: read.Offset}
	if read.Key != nil {
		r.Key = []byte(*read.Key)
	}
	if read.Value != nil {
		r.Value = []byte(*read.Value)
	}
	if read.TimestampMs != nil {
		r.Timestamp = time.UnixMilli(*read.TimestampMs)
	}
	return nil
}

// CreateTopics creates topics and writes their records. A topic that exists fails the test. The brokers need a listener
// without TLS and login.
func (b *Broker) CreateTopics(topics ...Topic) {
	b.test().Helper()
	b.failOnError(b.call("POST", "/topics", map[string][]Topic{"topics": topics}, nil))
}

// Append writes records to a topic that exists. The brokers need a listener without TLS and login.
func (b *Broker) Append(topic string, all ...Record) {
	b.test().Helper()
	b.failOnError(b.call("POST", recordsPath(topic), all, nil))
}

// Records returns what a consumer with read_committed would get from a topic now, by partition and offset. Of headers with
// the same name, it has the last. In a header, bytes that are not UTF-8 become U+FFFD. The brokers need a listener without
// TLS and login.
func (b *Broker) Records(topic string) []Record {
	b.test().Helper()
	var all []Record
	b.failOnError(b.call("GET", recordsPath(topic), nil, &all))
	return all
}

func recordsPath(topic string) string { return "/topics/" + url.PathEscape(topic) + "/records" }
