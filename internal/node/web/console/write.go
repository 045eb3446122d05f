package console

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// producePage is the form that writes a record.
type producePage struct {
	Topic                  string
	Partitions             int
	Partition              string // if empty, chosen by Partitioner, or at random if there is no key
	Partitioner            string
	Key                    string
	Value                  string
	Headers                string // name=value, one a line
	Delete                 bool   // write a null value (a tombstone), which deletes the key in a compacted topic
	KeySchema, ValueSchema schemaChoice
	Message                string // the Protobuf message type of the value; empty for the first one of the schema
	Command                suggest.Line
	Last                   string // the path of the record that the form has written before
	Failure                *displayedError
	Hidden                 *displayedError // why the schemas are not known
}

// schemaChoice says whether the form encodes a key or a value with the newest schema of its subject.
type schemaChoice struct {
	Subject string
	Newest  *subjectRow // nil if the subject has no schema
	Use     bool        // the field has JSON, which is encoded with Newest
}

// readSchemaChoices looks up the schemas of the topic. A new form uses those that exist.
func (v *pageRequest) readSchemaChoices(p *producePage) {
	p.KeySchema.Subject, p.ValueSchema.Subject = p.Topic+"-key", p.Topic+"-value"
	found, err := v.newestSchemas(p.KeySchema.Subject, p.ValueSchema.Subject)
	p.Hidden = v.toDisplayedError(err)
	for field, c := range map[string]*schemaChoice{"key-schema": &p.KeySchema, "value-schema": &p.ValueSchema} {
		for i := range found {
			if found[i].Subject == c.Subject {
				c.Newest = &found[i]
			}
		}
		c.Use = v.r.PostFormValue(field) != "" || (!v.isPost() && c.Newest != nil)
	}
}

// encode returns the bytes of a key or a value. what names it in errors.
func (v *pageRequest) encode(c schemaChoice, what, text, message string) ([]byte, error) {
	if !c.Use {
		return []byte(text), nil
	}
	if c.Newest == nil {
		return nil, inputError(fmt.Sprintf("no schema of subject %s is known", c.Subject))
	}
	// Compiling a schema and encoding with it can cost as much as a page of records, and comes before the check for Write.
	end, err := v.beginRead()
	if err != nil {
		return nil, err
	}
	defer end()
	ctx, cancel := context.WithTimeout(v.ctx, registryTimeout)
	defer cancel()
	codec, err := serde.NewReadableSchemas(v.registry).Codec(ctx, c.Newest.ID)
	if err != nil {
		return nil, err
	}
	data, err := codec.Encode([]byte(text), message)
	if err != nil {
		return nil, inputError(fmt.Sprintf("the %s does not fit version %d of %s: %v", what, c.Newest.Version, c.Subject, err))
	}
	return data, nil
}

// partitionerChoice is a partitioner, with the clients that use it by default.
type partitionerChoice struct{ Name, Clients string }

// Partitioners returns the choices of the form.
func (p *producePage) Partitioners() []partitionerChoice {
	return []partitionerChoice{{"murmur2_random", "Java, franz-go"}, {"consistent_random", "librdkafka"}, {"fnv1a_random", "Sarama"}}
}

// LastPartition returns the number of the topic's last partition.
func (p *producePage) LastPartition() int { return p.Partitions - 1 }

func (v *pageRequest) readProduceForm(t *topicMetadata) *producePage {
	p := &producePage{Topic: t.name, Partitions: len(t.partitions), Partition: v.trimmedFormValue("partition"), Key: v.r.FormValue("key"),
		Value: normalizeLineEnds(v.r.FormValue("value")), Headers: normalizeLineEnds(v.r.FormValue("headers")), Delete: v.trimmedFormValue("delete") != ""}
	p.Partitioner = v.trimmedFormValue("partitioner")
	if partition, offset, err := parsePlace(v.r.FormValue("last")); err == nil {
		p.Last = fmt.Sprintf("/topics/%s/records/%d/%d", t.name, partition, offset)
	}
	arguments := []string{t.name, p.Value}
	var words []string
	if p.Delete {
		arguments[1], words = "NULL", []string{"--null", "NULL"}
	}
	if p.Key != "" {
		words = append(words, "--key", p.Key)
	}
	for _, line := range formLines(p.Headers) {
		words = append(words, "-H", line)
	}
	if p.Partition != "" {
		words = append(words, "-p", p.Partition)
	}
	if p.Partitioner != "" {
		words = append(words, "--partitioner", p.Partitioner)
	}
	v.readSchemaChoices(p)
	if p.KeySchema.Use && p.Key != "" {
		words = append(words, "--key-schema", "latest")
	}
	p.Message = v.trimmedFormValue("message")
	if p.ValueSchema.Use && !p.Delete {
		words = append(words, "--value-schema", "latest")
		if p.Message != "" {
			words = append(words, "--message", p.Message)
		}
	}
	p.Command = suggest.Unlogged("barnabas produce %s %s", arguments, suggest.Options(words))
	return p
}

func (v *pageRequest) serveProduceForm(t *topicMetadata) error {
	p := v.readProduceForm(t)
	if !v.isPost() {
		return v.showPage("write", p.Topic+": write a record", "topics", p)
	}
	if v.serveCommandIfRequested(p.Command) {
		return nil
	}
	record, err := v.recordOfForm(p, t)
	var plan *ops.WritePlan
	if err == nil {
		plan, err = ops.PlanWrite(v.ctx, v.newOpsClient(), t.name, []*kgo.Record{record})
	}
	var results ops.Results
	if err == nil {
		results, err = plan.Execute(v.ctx, v.newOpsClient(), ops.Unconfirmed)
	}
	switch {
	case err == nil:
		return v.succeed(fmt.Sprintf("Written: partition %d, offset %d.", record.Partition, record.Offset), "/topics/"+t.name+"/write",
			"partition", p.Partition, "partitioner", p.Partitioner, "message", p.Message, "last", fmt.Sprintf("%d/%d", record.Partition, record.Offset))
	case len(results.With(ops.Unknown)) > 0:
		p.Failure = v.describeUnknownOutcome(err, "The record may have been written: look at the topic before you write it again.")
	default:
		p.Failure = v.toDisplayedError(writeError(err, t.name))
	}
	return v.showPage("write", p.Topic+": write a record", "topics", p)
}

// describeUnknownOutcome explains the error of a change that may have been made. The advice comes first.
func (v *pageRequest) describeUnknownOutcome(err error, advice string) *displayedError {
	reason := incident.Reason(err)
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		reason = code.Description
	}
	return &displayedError{Text: advice + " " + toSentence(reason)}
}

// writeError converts an error of a write into the errors that pages explain.
func writeError(err error, topic string) error {
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return &deniedError{acl.Write, acl.Topic(topic)}
	}
	if failed, ok := errors.AsType[*ops.Error](err); ok {
		if code, isResponse := errors.AsType[*kerr.Error](err); isResponse || failed.Err == nil {
			if failed.Reason == "" {
				return inputError(failed.Op + ": " + code.Description)
			}
			return inputError(failed.Error())
		}
	}
	return err
}

func (v *pageRequest) recordOfForm(p *producePage, t *topicMetadata) (record *kgo.Record, err error) {
	record = &kgo.Record{}
	if p.Key != "" {
		if record.Key, err = v.encode(p.KeySchema, "key", p.Key, ""); err != nil {
			return nil, err
		}
	}
	if !p.Delete {
		if record.Value, err = v.encode(p.ValueSchema, "value", p.Value, p.Message); err != nil {
			return nil, err
		}
	}
	if record.Partition, err = choosePartition(p, t, record.Key); err != nil {
		return nil, err
	}
	for _, line := range formLines(p.Headers) {
		name, value, ok := strings.Cut(line, "=")
		if !ok {
			return nil, inputError(fmt.Sprintf("write headers as name=value, one per line, not as %s", line))
		}
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	return record, nil
}

// choosePartition returns the partition for a new record. It uses the partition given in the form, or else the one that
// the chosen partitioner gives the encoded key, or else any partition that has a leader.
func choosePartition(p *producePage, t *topicMetadata, key []byte) (int32, error) {
	if p.Partition != "" && p.Partitioner != "" {
		return 0, inputError("choose a partitioner or enter a partition, but not both")
	}
	if p.Partition != "" {
		n, err := strconv.ParseInt(p.Partition, 10, 32)
		if err != nil || n < 0 || n >= int64(len(t.partitions)) {
			return 0, inputError(fmt.Sprintf("topic %s has no partition %s", t.name, p.Partition))
		}
		return int32(n), nil
	}
	if key != nil && len(t.partitions) > 1 {
		// Clients hash keys in different ways. With a wrong guess, the record would not be in the partition that has the key's
		// other records, and a tombstone would delete nothing.
		if !slices.ContainsFunc(p.Partitioners(), func(c partitionerChoice) bool { return c.Name == p.Partitioner }) {
			return 0, inputError("choose a partitioner for the key, or enter a partition")
		}
		return replay.Partitioner(p.Partitioner).Partition(key, int32(len(t.partitions))), nil
	}
	var led []int32
	for _, part := range t.partitions {
		if part.Leader >= 0 {
			led = append(led, part.Partition)
		}
	}
	if len(led) == 0 {
		return 0, inputError("no partition of the topic has a leader")
	}
	return led[rand.IntN(len(led))], nil
}
