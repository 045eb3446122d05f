package recordio

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// outcome collects what has become of the lines of one run of produce.
type outcome struct {
	mu       sync.Mutex
	written  int
	rejected int
	lines    []uint64 // a bit for each line that was acknowledged

	err       error // of the first record that failed
	partition int32 // of that record
	failed    []int // the lines that have failed in that partition, in order

	rejections map[int32]kmsg.ProduceResponseTopicPartition // the first final one of each partition

	// A count and a line. Only the goroutine that sends the records uses them. Next to mu, they would share its cache line.
	sent, lastSent int
}

func (o *outcome) count() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.written
}

func (o *outcome) addLocked(line int, r *kgo.Record, err error) {
	if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable {
		o.rejected++
	}
	switch {
	case err == nil:
		o.written++
		for len(o.lines) <= line/64 {
			o.lines = append(o.lines, 0)
		}
		o.lines[line/64] |= 1 << (line % 64)
	case o.err == nil:
		o.err, o.partition, o.failed = err, r.Partition, []int{line}
	case r.Partition == o.partition:
		o.failed = append(o.failed, line)
	}
}

// finish returns the result of the run. err is what has ended the input early.
func (o *outcome) finish(e *session.Env, topic string, hasTimedOut bool, err error) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case hasTimedOut && (o.err == nil || errors.Is(o.err, context.Canceled)):
		err = session.WrapFailure(errNoAcknowledgement, "cannot write to topic %s", topic)
	case o.err != nil:
		err = o.failureLocked(e, topic)
	}
	if err != nil && o.written > 0 {
		err = errors.Join(err, &session.Failure{What: ops.FormatCount(o.written, "record") + " had been written before",
			Why: ops.Plural(o.written, "line") + " " + o.writtenLinesLocked()})
	}
	if unknown := o.sent - o.written - o.rejected; err != nil && unknown > 0 && (o.written > 0 || hasTimedOut) {
		err = errors.Join(err, &session.Failure{What: fmt.Sprintf("%s up to line %d may have been written without an acknowledgement",
			ops.FormatCount(unknown, "record"), o.lastSent)})
	}
	if errors.Is(err, context.Canceled) && e.Ctx.Err() != nil { // it would hide the others
		return o.written, errors.Join(append([]error{&session.Failure{What: "interrupted"}}, session.FlattenErrors(err)[1:]...)...)
	}
	return o.written, err
}

// writtenLinesLocked returns a text such as "1-40, 42".
func (o *outcome) writtenLinesLocked() string {
	const maxRuns = 20
	has := func(line int) bool { return line/64 < len(o.lines) && o.lines[line/64]&(1<<(line%64)) != 0 }
	var runs []string
	for line := 1; line < 64*len(o.lines); line++ {
		if !has(line) {
			continue
		}
		run, first := strconv.Itoa(line), line
		for has(line + 1) {
			line++
		}
		if line > first {
			run += "-" + strconv.Itoa(line)
		}
		runs = append(runs, run)
	}
	if len(runs) > maxRuns {
		if name, err := saveText(strings.Join(runs, "\n")); err == nil {
			return runs[0] + " and the others in " + name
		}
	}
	return strings.Join(runs, ", ")
}

// failureLocked describes o.err, with the broker's reason and the line that it concerns.
func (o *outcome) failureLocked(e *session.Env, topic string) error {
	f := e.ExplainError(session.WrapFailure(o.err, "cannot write to topic %s", topic))
	code, isRejection := errors.AsType[*kerr.Error](o.err)
	if !isRejection {
		return f
	}
	place := fmt.Sprintf("line %d", o.failed[0])
	if len(o.failed) > 1 {
		place = "the batch that begins with " + place
	}
	if rejection := o.rejections[o.partition]; rejection.ErrorCode == code.Code {
		reason := rejection.ErrorMessage
		if bad := rejection.ErrorRecords; len(bad) > 0 && uint(bad[0].RelativeOffset) < uint(len(o.failed)) {
			place, reason = fmt.Sprintf("line %d", o.failed[bad[0].RelativeOffset]), cmp.Or(bad[0].ErrorMessage, reason)
		}
		if reason != nil && *reason != "" {
			f.Why = session.EscapeControls(strings.TrimSuffix(*reason, ".")) + " (" + code.Message + ")"
		}
	}
	f.Why += ", at " + place
	if code == kerr.PolicyViolation {
		f.Advice = "A topic is read-only while a mirror copies it. `barnabas mirror describe` lists such topics."
	}
	return f
}

func (o *outcome) noteRejections(resp *kmsg.ProduceResponse) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			earlier := kerr.ErrorForCode(o.rejections[p.Partition].ErrorCode)
			if p.ErrorCode != 0 && (earlier == nil || kerr.IsRetriable(earlier)) {
				o.rejections[p.Partition] = p
			}
		}
	}
}

// watchedConn passes the Produce responses of a connection to an outcome. The client library keeps only their error codes,
// and to send a record again for the message could write it.
type watchedConn struct {
	net.Conn
	outcome  *outcome
	versions sync.Map // of the Produce requests that await a response, by correlation id
	unread   []byte   // the beginning of the next response
}

// Write relies on the library to write each request with one call.
func (c *watchedConn) Write(frame []byte) (int, error) {
	if h, err := protocol.ParseRequestHeader(frame[min(4, len(frame)):]); err == nil && h.Key == int16(kmsg.Produce) {
		c.versions.Store(h.CorrelationID, h.Version)
	}
	return c.Conn.Write(frame)
}

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.unread = append(c.unread, b[:n]...)
	for len(c.unread) >= 4 && int64(len(c.unread)-4) >= int64(binary.BigEndian.Uint32(c.unread)) {
		end := 4 + int(binary.BigEndian.Uint32(c.unread))
		c.inspect(kbin.Reader{Src: c.unread[4:end]})
		c.unread = c.unread[end:]
	}
	return n, err
}

func (c *watchedConn) inspect(frame kbin.Reader) {
	version, isProduce := c.versions.LoadAndDelete(frame.Int32())
	if !isProduce {
		return
	}
	resp := &kmsg.ProduceResponse{Version: version.(int16)}
	if resp.IsFlexible() {
		kmsg.SkipTags(&frame)
	}
	if resp.ReadFrom(frame.Src) == nil {
		c.outcome.noteRejections(resp)
	}
}
