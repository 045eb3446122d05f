package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/node/web"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

type recordV2 struct {
	Topic     string          `json:"topic"`
	Key       json.RawMessage `json:"key"`
	Value     json.RawMessage `json:"value"`
	Partition int32           `json:"partition"`
	Offset    int64           `json:"offset"`
}

// pollRecords returns the records that have arrived, or an empty list if none arrive before the timeout. With
// auto.commit.enable, offsets are committed only after the records have been sent to the HTTP client. If a response cannot
// be sent completely, the next request returns its records again.
func (c *apiRequest) pollRecords() (any, error) {
	if c.Method == http.MethodHead { // the server would drop the body, and the records would count as sent
		c.w.Header().Set("Allow", http.MethodGet)
		return nil, errorf(http.StatusMethodNotAllowed, "Records are read with GET")
	}
	wanted, err := formatFromContentType(c.acceptedContentType())
	if err != nil {
		return nil, errorf(http.StatusNotAcceptable, "HTTP 406 Not Acceptable: want application/vnd.kafka.FORMAT.v2+json with the format "+formatNames)
	}
	most, err := c.limitParameter("max_bytes")
	if err != nil {
		return nil, err
	}
	if most <= 0 || most > maxPollBytes {
		most = maxPollBytes
	}
	timeoutMs, err := c.limitParameter("timeout")
	if err != nil {
		return nil, err
	}
	web.ExemptFromResponseMemory(c.w) // memoryAccount limits the records
	return withInstance(c, func(i *consumerInstance) (any, error) {
		if i.reader == nil {
			return nil, errorf(codeIllegalState, "The instance has neither a subscription nor partitions")
		}
		if wanted != i.format {
			return nil, errorf(codeWrongFormat,
				"The requested embedded data format does not match the deserializer for this consumer instance: accept application/vnd.kafka.%s.v2+json", i.format)
		}
		wait := i.pollTime
		if timeoutMs >= 0 {
			wait = time.Duration(timeoutMs) * time.Millisecond
		}
		defer i.scheduleCommit()
		ctx, cancel := context.WithCancel(c.Context())
		defer cancel()
		defer context.AfterFunc(c.h.consumers.closing, cancel)()
		if err := i.reader.awaitRecords(ctx, min(wait, requestTimeout-time.Second), min(i.minBytes, most)); err != nil {
			return nil, err
		}
		return i.reader.sendRecords(c, most)
	})
}

// limitParameter returns a query parameter that is a limit. As in Confluent's API, -1 is the same as no parameter.
func (c *apiRequest) limitParameter(name string) (int, error) {
	n, err := strconv.ParseInt(cmp.Or(c.query.Get(name), "-1"), 10, 64)
	if err != nil || n < -1 {
		return 0, errorf(http.StatusBadRequest, "The parameter %s must be a number that is not negative", name)
	}
	return int(min(n, math.MaxInt32)), nil
}

// acceptedContentType returns the content type that the client wants.
func (c *apiRequest) acceptedContentType() string {
	for accepted := range strings.SplitSeq(strings.Join(c.Header.Values("Accept"), ","), ",") {
		if accepted = strings.TrimSpace(accepted); strings.HasPrefix(accepted, "application/vnd.kafka.") {
			return accepted
		}
	}
	return "application/vnd.kafka.binary.v2+json"
}

// awaitRecords polls the Kafka client until there is a record to send, and the keys and values have minBytes, or until the wait
// is over. Records that an earlier request has left are sent at once.
func (r *reader) awaitRecords(ctx context.Context, wait time.Duration, minBytes int) error {
	if r.skipMarkers() {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for size := 0; ; {
		records, failures := r.poll(waiting)
		hasRoom := len(records) == 0 || r.account.chargePolled()
		var failure error
		for _, f := range failures {
			fetchErr := r.fetchError(ctx, f)
			failure = cmp.Or(failure, fetchErr)
		}
		for n := 0; n < len(records) && size < minBytes; n++ {
			size += len(records[n].Key) + len(records[n].Value)
		}
		hasRecords := r.skipMarkers()
		switch {
		case hasRecords && (size >= minBytes || !hasRoom || len(failures) > 0):
			return nil // an error that lasts comes again
		case failure != nil || waiting.Err() != nil:
			return failure
		}
	}
}

// skipMarkers moves past the transaction markers that are next, and reports whether a record follows them.
func (r *reader) skipMarkers() bool {
	unsent := r.positions.unsent()
	n := slices.IndexFunc(unsent, func(record *kgo.Record) bool { return !record.Attrs.IsControl() })
	if n >= 0 {
		r.positions.advance(unsent[:n])
		return true
	}
	r.positions.advance(unsent)
	r.account.releaseRecords()
	return false
}

// poll moves records from the Kafka client to the table of positions, and returns them with the errors of fetches.
func (r *reader) poll(ctx context.Context) ([]*kgo.Record, []kgo.FetchError) {
	defer r.client.AllowRebalance()
	// A poll whose context has ended takes nothing from the client. A poll without a context takes what is there.
	var noWait context.Context
	fetches := r.client.PollRecords(noWait, maxPollRecords)
	r.errors.count.Store(0)
	if len(fetches) == 0 {
		fetches = r.client.PollRecords(ctx, maxPollRecords)
	}
	records := fetches.Records()
	r.positions.addFetched(records)
	return records, fetches.Errors()
}

// fetchError returns the error that the HTTP client gets for the error of a fetch, nil if there is none to report.
func (r *reader) fetchError(ctx context.Context, f kgo.FetchError) error {
	switch {
	case errors.Is(f.Err, context.DeadlineExceeded), errors.Is(f.Err, context.Canceled), errors.Is(f.Err, errNextFetch):
		return nil
	case errors.Is(f.Err, errNoMemory):
		return errorf(http.StatusServiceUnavailable,
			"The next records of %s-%d cannot be read now (%v): read from the other instances, or delete them", f.Topic, f.Partition, errNoMemory)
	case errors.Is(f.Err, errLargeBatch):
		return errorf(codeKafka, "The next records of %s-%d cannot be read (%v): read them with a Kafka client, or seek past them",
			f.Topic, f.Partition, errLargeBatch)
	}
	return r.correctPosition(ctx, f)
}

// sendRecords responds with the next records, up to most bytes of keys and values but at least one, and moves past them.
func (r *reader) sendRecords(c *apiRequest, most int) (any, error) {
	schemas, err := c.newSchemaAccess()
	if err != nil {
		return nil, err
	}
	unsent := r.positions.unsent()
	out, size, taken := []recordV2{}, 0, 0
	for ; taken < len(unsent); taken++ {
		record := unsent[taken]
		if record.Attrs.IsControl() {
			continue
		}
		if size+len(record.Key)+len(record.Value) > most && len(out) > 0 {
			break
		}
		if schemas.throttle > 0 && r.format.hasSchemas() && len(out) > 0 {
			break // waiting for the quota at each record could take longer than the request may
		}
		// The records may have been fetched minutes ago, or for another address. The caller's present permissions decide.
		if len(out) == 0 || record.Topic != out[len(out)-1].Topic {
			if err := c.authorizeTopicReads(record.Topic); err != nil {
				return nil, err
			}
		}
		key, keyErr := r.format.encode(serde.KeyOf(record), schemas)
		value, err := r.format.encode(serde.ValueOf(record), schemas)
		if err = cmp.Or(keyErr, err); err != nil {
			if len(out) > 0 {
				break // return the records so far; the next request reports the error
			}
			return nil, conversionError(record, clientError(err))
		}
		size += len(record.Key) + len(record.Value)
		if r.format.hasSchemas() {
			size += max(0, len(key)+len(value)-len(record.Key)-len(record.Value)) // the JSON can be much longer
		}
		out = append(out, recordV2{Topic: record.Topic, Key: key, Value: value, Partition: record.Partition, Offset: record.Offset})
	}
	if err := c.Context().Err(); err != nil {
		return nil, err // the client may be gone, which a write would not detect; keep the records
	}
	c.w.Header().Set("Content-Type", fmt.Sprintf("application/vnd.kafka.%s.v2+json", r.format))
	e := json.NewEncoder(c.w)
	e.SetEscapeHTML(false)
	if err := e.Encode(out); err != nil {
		return responded, nil // the client is gone; the records stay
	}
	if err := http.NewResponseController(c.w).Flush(); err != nil {
		return responded, nil // likewise
	}
	r.positions.advance(unsent[:taken])
	r.skipMarkers()
	return responded, nil
}

// conversionError returns the error for a record that cannot be converted. The instance does not advance past the record.
func conversionError(r *kgo.Record, e *Error) error {
	if e.Code/100 != http.StatusUnprocessableEntity {
		return e // permissions are missing, or the registry does not respond
	}
	return errorf(codeKafka, "The record at offset %d of %s-%d cannot be read (%s): read it with an instance of the format binary, or seek past it",
		r.Offset, r.Topic, r.Partition, e.Message)
}
