package rest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"encoding/json/jsontext"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/node/web"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// A stream is not read further while maxPendingV3 records, or more than bodyMemory.streamBytes, wait for their results.
	maxPendingV3    = 1000
	maxPendingBytes = 4 << 20
	// A stream ends if the client sends nothing for idleStream, or takes no results for blockedStream.
	idleStream    = 5 * time.Minute
	blockedStream = time.Minute
	// streamPeriod is how long a stream relies on the schemas that it has looked up.
	streamPeriod = time.Second
)

// recordStream is a v3 produce request: a stream of JSON objects. The response is a stream of results in the same order. It lasts as
// long as the client sends, and counts as one request of its principal. The handler's goroutine reads and produces, and a
// second goroutine writes the results.
//
// Nothing that was checked at the start is relied on. Each record needs a login that is still valid, and the brokers check its
// ACLs. A change of the metadata makes the stream check its topic again, and drop its schemas with the permissions on them.
type recordStream struct {
	request *apiRequest
	control *http.ResponseController

	// Used only by the handler's goroutine.
	period     *apiRequest // the request, with a context for the records of the present period
	periodEnd  time.Time
	endPeriod  context.CancelFunc
	image      *metadata.Image // the metadata at the start of the period
	schemas    *schemaAccess
	topic      topicShape
	client     *kgo.Client // produces to topic
	doneClient func()

	results      chan pendingResult
	pendingBytes atomic.Int64  // of the records whose results are not written yet
	progress     chan struct{} // gets a value when pendingBytes has fallen
	stopped      context.Context
	stop         context.CancelFunc // called when the server closes, or a result cannot be written
}

// pendingResult is an entry in the queue of results: that of a record, or the end of a period.
type pendingResult struct {
	result    chan any
	size      int64
	endPeriod context.CancelFunc
}

func (c *apiRequest) produceV3() (any, error) {
	s := &recordStream{request: c, control: http.NewResponseController(c.w), results: make(chan pendingResult, maxPendingV3), progress: make(chan struct{}, 1)}
	s.stopped, s.stop = context.WithCancel(web.Closing(c.Request))
	defer s.stop()
	s.endPeriod, s.doneClient = func() {}, func() {}
	defer func() {
		s.endPeriod()
		s.doneClient()
	}()
	if err := s.beginPeriod(); err != nil {
		return nil, err
	}
	c.w.Header().Set("Content-Type", "application/json")
	_ = s.control.EnableFullDuplex() // results go out while records come in
	written := make(chan struct{})
	go func() {
		defer close(written)
		s.writeResults()
	}()
	err := func() error {
		defer close(s.results)
		defer context.AfterFunc(s.stopped, func() { s.control.SetReadDeadline(time.Now()) })()
		return s.readRecords()
	}()
	<-written
	s.control.SetWriteDeadline(time.Now().Add(blockedStream))
	if err != nil {
		c.noteFailure(err)
		_ = json.NewEncoder(c.w).Encode(clientError(err)) // the client may have gone
		// The rest of the body must not be read as the next request. Once the header is sent, only a MaxBytesReader that
		// is over its limit makes the server close the connection.
		_, _ = http.MaxBytesReader(c.w, io.NopCloser(strings.NewReader(" ")), 0).Read(make([]byte, 1))
		s.control.SetReadDeadline(time.Now())
	}
	return responded, nil
}

// beginPeriod checks the topic, and forgets the schemas. A record that has been read is written even if the client is gone, so the
// period's context does not end with the request's.
func (s *recordStream) beginPeriod() (err error) {
	s.results <- pendingResult{endPeriod: s.endPeriod}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.request.Context()), streamPeriod+requestTimeout)
	period := *s.request
	period.Request = period.WithContext(ctx)
	s.period, s.endPeriod = &period, cancel
	s.periodEnd = time.Now().Add(streamPeriod)
	s.image = period.who.Context.Image()
	if s.schemas, err = period.newSchemaAccess(); err != nil {
		return err
	}
	topic, err := period.topicForRecords(-1)
	if err != nil || topic == s.topic {
		return err
	}
	s.awaitPending(0) // the new client's records must not overtake the old one's
	client, done, err := period.acquireKafkaClient(topic)
	if err != nil {
		return err
	}
	s.doneClient()
	s.topic, s.client, s.doneClient = topic, client, done
	return nil
}

// Read implements [io.Reader] for the body of the request.
func (s *recordStream) Read(p []byte) (int, error) {
	s.control.SetReadDeadline(time.Now().Add(idleStream))
	if err := s.stopped.Err(); err != nil { // checked second, because this call may have replaced the deadline that stops it
		return 0, err
	}
	n, err := s.request.Body.Read(p)
	if n > 0 && !web.IsLoginValid(s.request.Request) { // also while no record is complete, so that white space holds no stream open
		return 0, errorf(codeUnauthenticated, "The login is no longer valid")
	}
	return n, err
}

// readRecords produces the records of the body. It returns the error that ends the stream before the body ends.
func (s *recordStream) readRecords() error {
	limiter := s.request.newRecordLimiter(s)
	defer limiter.release()
	defer s.awaitPending(0)
	// A record that is not UTF-8 fails on its own, when requestReader decodes it.
	lenient := []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}
	body, reader := jsontext.NewDecoder(limiter, lenient...), s.request.newRequestReader()
	for n := 1; ; n++ {
		text, err := body.ReadValue()
		switch {
		case err == io.EOF && n > 1: // only a bare io.EOF is the end of the body
			return nil
		case err == io.EOF: // only a bare io.EOF is the end of the body
			return errorf(http.StatusBadRequest, "There are no records")
		case err != nil && s.stopped.Err() != nil:
			return errorf(http.StatusServiceUnavailable, "The broker is shutting down: record %d and those after it were not read", n)
		case err != nil:
			e := clientError(bodyError(err))
			return errorf(e.Code, "Record %d: %s", n, e.Message)
		case !web.IsLoginValid(s.request.Request):
			return errorf(codeUnauthenticated, "The login is no longer valid: record %d and those after it were not written", n)
		}
		if s.image != s.request.who.Context.Image() || time.Now().After(s.periodEnd) {
			if err := s.beginPeriod(); err != nil {
				return err
			}
		}
		s.schemas.allow(limiter.limit)
		s.produce(reader, bytes.Clone(text))
		limiter.used = int64(len(body.UnreadBuffer()))
		if limiter.holdsMuch() && limiter.used <= maxBodyBytes {
			// The decoder's buffer has grown for a large record. It is dropped before the record stops counting.
			s.awaitPending(0)
			limiter.release()
			limiter.body, limiter.used = io.MultiReader(bytes.NewReader(bytes.Clone(body.UnreadBuffer())), limiter.body), 0
			body, reader = jsontext.NewDecoder(limiter, lenient...), s.request.newRequestReader()
		}
		s.awaitPending(s.request.h.bodies.streamBytes())
	}
}

// produce queues the result of one record, which fails on its own.
func (s *recordStream) produce(reader *requestReader, text []byte) {
	var in recordV3
	var record *kgo.Record
	out := produceResultV3{Code: http.StatusOK, Cluster: s.image.ClusterID(), Topic: s.topic.name}
	err := reader.decode(text, &in)
	if err == nil {
		record, err = in.toKafkaRecord(s.schemas, &out)
	}
	if err == nil && record.Partition >= s.topic.partitions {
		err = errorf(codePartitionNotFound, "Partition not found.")
	}
	pending := pendingResult{result: make(chan any, 1), size: int64(len(text))}
	if err == nil {
		pending.size += int64(len(record.Key) + len(record.Value) + len(record.Headers)*headerMemory)
	}
	s.pendingBytes.Add(pending.size)
	if err != nil {
		s.request.noteFailure(err)
		pending.result <- clientError(err)
	} else {
		s.client.Produce(s.period.Context(), record, func(r *kgo.Record, err error) {
			if err != nil {
				pending.result <- produceError(err)
				return
			}
			out.Partition, out.Offset, out.Timestamp = r.Partition, r.Offset, r.Timestamp.UTC()
			pending.result <- out
		})
	}
	s.results <- pending
}

// awaitPending waits until the records without a written result have at most so many bytes.
func (s *recordStream) awaitPending(most int64) {
	for s.pendingBytes.Load() > most {
		<-s.progress
	}
}

// writeResults writes each result as it comes, until the queue is closed. It empties the queue even if the client is gone.
func (s *recordStream) writeResults() {
	e := json.NewEncoder(s.request.w)
	for pending := range s.results {
		if pending.endPeriod != nil {
			pending.endPeriod()
		} else {
			s.writeResult(e, pending)
		}
	}
}

func (s *recordStream) writeResult(e *json.Encoder, pending pendingResult) {
	result := <-pending.result
	s.control.SetWriteDeadline(time.Now().Add(blockedStream))
	err := e.Encode(result)
	if s.pendingBytes.Add(-pending.size) == 0 || len(s.results) == 0 {
		err = errors.Join(err, s.control.Flush())
	}
	if err != nil {
		s.stop()
	}
	select {
	case s.progress <- struct{}{}:
	default:
	}
}
