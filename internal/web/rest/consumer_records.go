package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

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
	most := maxPollBytes
	if text := c.URL.Query().Get("max_bytes"); text != "" {
		if n, err := strconv.Atoi(text); err != nil || n < 0 {
			return nil, errorf(http.StatusBadRequest, "max_bytes must be a number")
		} else if n > 0 {
			most = min(n, most)
		}
	}
	return withInstance(c, func(i *consumerInstance) (any, error) {
		if i.client == nil {
			return nil, errorf(http.StatusConflict, "The instance has neither a subscription nor partitions")
		}
		if wanted != i.format {
			return nil, errorf(codeWrongFormat, "The requested embedded data format does not match the deserializer for this consumer instance")
		}
		wait := i.pollTime
		if text := c.URL.Query().Get("timeout"); text != "" {
			ms, err := strconv.ParseInt(text, 10, 64)
			if err != nil || ms < 0 {
				return nil, errorf(http.StatusBadRequest, "timeout must be a number of milliseconds")
			}
			wait = time.Duration(min(ms, (patience-time.Second).Milliseconds())) * time.Millisecond
		}
		if len(i.pending) == 0 {
			if err := i.poll(c.Context(), wait); err != nil {
				return nil, err
			}
		}
		return i.recordsResponse(c, most)
	})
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

func (i *consumerInstance) poll(ctx context.Context, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	// A poll whose context has ended takes nothing from the client. A poll without a context takes what is there.
	var noWait context.Context
	fetches := i.client.PollRecords(noWait, maxPollRecords)
	i.errors.count.Store(0)
	if len(fetches) == 0 {
		fetches = i.client.PollRecords(ctx, maxPollRecords)
	}
	if i.pending = fetches.Records(); len(i.pending) > 0 {
		i.account.chargePolled()
	} else {
		i.account.releaseRecords()
	}
	for _, f := range fetches.Errors() {
		switch {
		case len(i.pending) > 0, errors.Is(f.Err, context.DeadlineExceeded), errors.Is(f.Err, context.Canceled), errors.Is(f.Err, errNextFetch):
		case errors.Is(f.Err, errNoMemory):
			return errorf(http.StatusServiceUnavailable, "The next records of %s-%d cannot be read now (%v): read from the other instances, or delete them", f.Topic, f.Partition, errNoMemory)
		case errors.Is(f.Err, errLargeBatch):
			return errorf(codeKafka, "The next records of %s-%d cannot be read (%v): read them with a Kafka client, or seek past them", f.Topic, f.Partition, errLargeBatch)
		default:
			return f.Err
		}
	}
	return nil
}

func (i *consumerInstance) recordsResponse(c *apiRequest, most int) (any, error) {
	schemas, err := c.newSchemaAccess()
	if err != nil {
		return nil, err
	}
	out, size := []recordV2{}, 0
	for n, r := range i.pending {
		if size+len(r.Key)+len(r.Value) > most && len(out) > 0 {
			break
		}
		if schemas.throttle > 0 && i.format.hasSchemas() && len(out) > 0 {
			break // waiting for the quota at each record could take longer than the request may
		}
		// The records may have been fetched minutes ago, or for another address. The caller's present rights decide.
		if n == 0 || r.Topic != i.pending[n-1].Topic {
			if err := c.authorizeTopicReads(r.Topic); err != nil {
				return nil, err
			}
		}
		key, keyErr := i.format.encode(serde.KeyOf(r), schemas)
		value, err := i.format.encode(serde.ValueOf(r), schemas)
		if err = cmp.Or(keyErr, err); err != nil {
			if len(out) > 0 {
				break // return the records so far; the next request reports the error
			}
			return nil, conversionError(r, clientError(err))
		}
		if size += len(r.Key) + len(r.Value); i.format.hasSchemas() {
			size += max(0, len(key)+len(value)-len(r.Key)-len(r.Value)) // the JSON can be much longer
		}
		out = append(out, recordV2{r.Topic, key, value, r.Partition, r.Offset})
	}
	if err := c.Context().Err(); err != nil {
		return nil, err // the client may be gone, which a write would not detect; keep the records
	}
	c.w.Header().Set("Content-Type", fmt.Sprintf("application/vnd.kafka.%s.v2+json", i.format))
	e := json.NewEncoder(c.w)
	e.SetEscapeHTML(false)
	if err := errors.Join(e.Encode(out), http.NewResponseController(c.w).Flush()); err != nil {
		return answered, nil // the client is gone; the records stay
	}
	sent := i.pending[:len(out)]
	if i.pending = i.pending[len(out):]; len(i.pending) == 0 {
		i.pending = nil
		i.account.releaseRecords()
	}
	for _, r := range sent {
		i.consumed.AddOffset(r.Topic, r.Partition, r.Offset+1, r.LeaderEpoch)
	}
	switch {
	case !i.autoCommit || len(sent) == 0:
	case len(i.assigned) == 0:
		i.client.MarkCommitRecords(sent...)
	default:
		kadm.NewClient(i.client).CommitOffsets(c.Context(), i.group, i.consumed) // if this fails, the next commit covers these offsets
	}
	return answered, nil
}

// conversionError returns the error for a record that cannot be converted. The instance does not advance past the record.
func conversionError(r *kgo.Record, e *Error) error {
	if e.Code/100 != http.StatusUnprocessableEntity {
		return e // rights are missing, or the registry does not answer
	}
	return errorf(codeKafka, "The record at offset %d of %s-%d cannot be read (%s): read it with an instance of the format binary, or seek past it", r.Offset, r.Topic, r.Partition, e.Message)
}
