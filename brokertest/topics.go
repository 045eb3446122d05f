package brokertest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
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

type recordJSON struct {
	Key         json.RawMessage   `json:"key"`
	Value       json.RawMessage   `json:"value"`
	KeyBase64   []byte            `json:"keyBase64"`
	ValueBase64 []byte            `json:"valueBase64"`
	Headers     map[string]string `json:"headers"`
	Partition   *int32            `json:"partition"`
	TimestampMs *int64            `json:"timestampMs"`
	Offset      int64             `json:"offset"`
}

// UnmarshalJSON implements [json.Unmarshaler]. docs/guides/testing.md describes the form.
func (r *Record) UnmarshalJSON(b []byte) error {
	var read recordJSON
	if err := decodeStrictly(b, &read); err != nil {
		return err
	}
	key, keyErr := keyOrValueBytes("key", read.Key, read.KeyBase64)
	value, valueErr := keyOrValueBytes("value", read.Value, read.ValueBase64)
	*r = Record{Key: key, Value: value, Headers: read.Headers, Partition: read.Partition, Offset: read.Offset}
	if read.TimestampMs != nil {
		r.Timestamp = time.UnixMilli(*read.TimestampMs)
	}
	return errors.Join(keyErr, valueErr)
}

// keyOrValueBytes returns the bytes of a key or value: the content of a JSON string, the compact text of any other JSON value, or
// the binary form if no JSON value is given.
func keyOrValueBytes(name string, value json.RawMessage, binary []byte) ([]byte, error) {
	switch {
	case value != nil && binary != nil:
		return nil, fmt.Errorf("a record may have %[1]s or %[1]sBase64, not both", name)
	case value == nil || string(value) == "null":
		return binary, nil
	case value[0] == '"':
		var text string
		err := json.Unmarshal(value, &text)
		return []byte(text), err
	}
	var compact bytes.Buffer
	err := json.Compact(&compact, value)
	return compact.Bytes(), err
}

// CreateTopics creates topics and writes their records. A topic that exists fails the test. The brokers need a listener
// without TLS and login.
func (b *Broker) CreateTopics(topics ...Topic) {
	if b.t != nil {
		b.t.Helper()
	}
	b.failOnError(b.createTopics(context.Background(), topics))
}

func (b *Broker) createTopics(ctx context.Context, topics []Topic) error {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()
	client, err := b.producer()
	if err != nil {
		return err
	}
	defer client.Close()
	if len(topics) == 0 {
		return errors.New("no topics are given")
	}
	var records []*kgo.Record
	for _, t := range topics {
		own, err := t.records(cmp.Or(t.Partitions, inspect.Broker(b).Config().Broker().Topics.NumPartitions), b.Now())
		if err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
		records = append(records, own...)
	}
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(int32(awaitTimeout.Milliseconds())) // thousands of partitions can take longer than the default
	for _, t := range topics {
		configs := map[string]*string{}
		for key, value := range t.Configs {
			configs[key] = &value
		}
		if created, err := admin.CreateTopic(ctx, cmp.Or(t.Partitions, -1), cmp.Or(t.Replicas, -1), configs, t.Name); err != nil {
			return fmt.Errorf("create topic %s: %w %s", t.Name, err, created.ErrMessage)
		}
	}
	if err := awaitMetadata(ctx, b.runningBrokers()); err != nil {
		return err
	}
	return writeRecords(ctx, client, records)
}

func (b *Broker) producer() (*kgo.Client, error) {
	return b.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
}

func writeRecords(ctx context.Context, client *kgo.Client, records []*kgo.Record) error {
	// An idempotent producer keeps retrying a sent batch even after ctx ends, so close the client to stop it.
	defer context.AfterFunc(ctx, client.Close)()
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return fmt.Errorf("write the records: %w", err)
	}
	return nil
}

// records returns the records to produce, for a topic with the given number of partitions.
func (t Topic) records(partitions int32, now time.Time) ([]*kgo.Record, error) {
	if t.Partitions < 0 || t.Replicas < 0 {
		return nil, errors.New("partitions and replicas must not be negative")
	}
	byKey := kgo.StickyKeyPartitioner(nil).ForTopic(t.Name)
	var records []*kgo.Record
	for i, r := range t.Records {
		record := &kgo.Record{Topic: t.Name, Key: r.Key, Value: r.Value, Timestamp: cmp.Or(r.Timestamp, now)}
		for _, name := range slices.Sorted(maps.Keys(r.Headers)) {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: []byte(r.Headers[name])})
		}
		if r.Partition != nil {
			record.Partition = *r.Partition
		} else if r.Key != nil {
			record.Partition = int32(byKey.Partition(record, int(partitions)))
		}
		if record.Partition < 0 || record.Partition >= partitions {
			return nil, fmt.Errorf("record %d is for partition %d, but the topic has %d partitions", i, record.Partition, partitions)
		}
		records = append(records, record)
	}
	return records, nil
}
