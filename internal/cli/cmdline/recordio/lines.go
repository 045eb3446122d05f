package recordio

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
)

// Encoder encodes keys and values with their schemas.
type Encoder interface {
	// Encode gives the record its final key and value. j is the parsed line with --json, and otherwise empty.
	Encode(r *kgo.Record, j *records.JSON, line []byte) error
}

// inputLine is a line of the input, as a record whose partition is still to be chosen.
type inputLine struct {
	number int
	record kgo.Record
	from   replay.Source
	err    error // why the line has no record
}

// chunk is consecutive lines of the input. Its memory is used again when none of its records is needed any more.
type chunk struct {
	text     records.Lines
	lines    []inputLine                // zero behind its length
	promises []func(*kgo.Record, error) // for each index of lines; see [sender.promiseOf]
	users    atomic.Int32               // forEachChunk, and each line that is neither acknowledged nor left out
	pool     *sync.Pool
}

// release ends one use. A record that has failed never calls it, because the client may still be writing that record.
func (c *chunk) release() {
	if c.users.Add(-1) == 0 {
		c.text.Release()
		clear(c.lines)
		c.text, c.lines = records.Lines{}, c.lines[:0]
		c.pool.Put(c)
	}
}

// lineConverter turns lines into records, in one goroutine.
type lineConverter struct {
	o       *ProduceOptions
	encoder Encoder // nil if no line can need a schema
	parser  *records.LineParser
	empty   records.JSON
	chunks  *sync.Pool
	signs   *spreadsheetSigns
}

func (c *lineConverter) convertAll(lines records.Lines) *chunk {
	all, _ := c.chunks.Get().(*chunk)
	if all == nil || cap(all.lines) < lines.Count {
		all = &chunk{lines: make([]inputLine, 0, lines.Count+lines.Count/8), pool: c.chunks}
	}
	all.text = lines
	all.users.Store(1)
	for number, text := range lines.All() {
		count := len(all.lines)
		all.lines = all.lines[:count+1]
		line := &all.lines[count]
		line.number, line.from.Partition = number, replay.AnyPartition
		line.err = c.convert(line, text)
		// Editors leave blank lines. Without a key separator or a schema they are records, because a value may be empty.
		if errors.Is(line.err, errEmptyRow) || (line.err != nil && c.o.readsText() && len(bytes.TrimSpace(text)) == 0) {
			*line, all.lines = inputLine{}, all.lines[:count]
		}
	}
	return all
}

// convert fills in a line. text includes the end of the line.
func (c *lineConverter) convert(line *inputLine, text []byte) error {
	o, r, j := c.o, &line.record, &c.empty
	text, hasEnd := bytes.CutSuffix(text, []byte{o.lineEnd()})
	if hasEnd && o.readsText() {
		text = bytes.TrimSuffix(text, []byte("\r"))
	}
	switch {
	case !hasEnd && o.hasLinesWithCR(line.number, text):
		return errLinesWithCR
	case o.ParseLine != nil:
		parsed, err := o.ParseLine(text)
		if err == nil {
			*r = *parsed
		}
		return err
	case o.JSON:
		var err error
		if j, err = c.parser.Parse(text, r); err != nil {
			return err
		}
		if err := o.checkOutcome(j.Transaction); err != nil {
			return err
		}
		if !c.parser.HasValue() { // a filter that has lost the field would otherwise delete the key
			return errors.New(`it has no value; a tombstone needs "value":null`)
		}
		line.from.Topic, line.from.PartitionCount = j.Topic, j.PartitionCount
		if j.Partition != nil {
			line.from.Partition = *j.Partition
		}
	case o.KeySeparator != "":
		key, value, ok := bytes.Cut(text, []byte(o.KeySeparator))
		if !ok && o.HasKey {
			r.Value = o.nilIfNullMarker(text)
			break
		} else if !ok {
			return fmt.Errorf("the line does not contain the key separator %q", o.KeySeparator)
		}
		if o.mayBeSpreadsheet() {
			if err := c.signs.check(text, o.KeySeparator); err != nil {
				return err
			}
		}
		r.Key, r.Value = o.nilIfNullMarker(key), o.nilIfNullMarker(value)
	default:
		r.Value = o.nilIfNullMarker(text)
	}
	hasOwnKey := o.KeySeparator != "" && r.Key != nil
	if o.HasKey && !hasOwnKey {
		r.Key, j.KeyJSON = []byte(o.Key), nil
	}
	if o.TimestampMs >= 0 {
		r.Timestamp = time.UnixMilli(o.TimestampMs)
	}
	for _, h := range o.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h[0], Value: []byte(h[1])})
	}
	if c.encoder != nil {
		if err := c.encoder.Encode(r, j, text); err != nil {
			return err
		}
	}
	line.from.HasNewKey = j.IsNewKey(r.Key)
	return nil
}

var errLinesWithCR = errors.New("the lines of the input end with CR alone")

// hasLinesWithCR reports whether a line without an end is really a whole text whose lines end with CR. It would become one record. To
// split it would be a guess, because a value may contain CR. Binary data has other control characters too.
func (o *ProduceOptions) hasLinesWithCR(number int, line []byte) bool {
	isBinary := func(c byte) bool { return c < ' ' && c != '\r' && c != '\t' }
	return number == 1 && o.readsText() && bytes.IndexByte(line, '\r') >= 0 && !slices.ContainsFunc(line, isBinary)
}

var errAborted = errors.New("its transaction was aborted")

// checkOutcome returns errAborted for a line that is left out. To leave out one with an unknown outcome could lose a committed record.
func (o *ProduceOptions) checkOutcome(outcome records.Outcome) error {
	switch {
	case outcome == records.Committed || o.Uncommitted:
		return nil
	case outcome == records.Aborted:
		return errAborted
	}
	return errors.New("the outcome of its transaction is not known: consume with --read-committed, or add --uncommitted")
}

func (o *ProduceOptions) nilIfNullMarker(b []byte) []byte {
	if (o.Null != "" && string(b) == o.Null) || (o.EmptyIsNull && len(b) == 0) {
		return nil
	}
	return b
}

// readsText reports whether the input is a text as people save it. Arguments are taken as they are, and Kafka's tools have their own rules.
func (o *ProduceOptions) readsText() bool { return o.Values == nil && o.ParseLine == nil }

// lineEnd is a zero byte for arguments, because these may contain newlines.
func (o *ProduceOptions) lineEnd() byte {
	if o.Values != nil {
		return 0
	}
	return '\n'
}

// input is the source of the lines.
type input struct {
	first io.Reader
	again func() (io.Reader, error) // returns the bytes that first has had; nil for a pipe or a terminal
}

func (o *ProduceOptions) newInput(in io.Reader) input {
	if o.Values != nil {
		text := strings.Join(o.Values, "\x00") + "\x00"
		return input{strings.NewReader(text), func() (io.Reader, error) { return strings.NewReader(text), nil }}
	}
	file, isFile := in.(*os.File)
	if !isFile || o.ParseLine != nil {
		return input{first: in}
	}
	info, err := file.Stat()
	start, seekErr := file.Seek(0, io.SeekCurrent) // another program may have read the beginning of standard input
	if err != nil || seekErr != nil || !info.Mode().IsRegular() {
		return input{first: in}
	}
	return input{file, func() (io.Reader, error) {
		end, err := file.Seek(0, io.SeekCurrent) // lines that are appended later have not been checked
		return io.NewSectionReader(file, start, end-start), err
	}}
}

// forEachChunk converts the lines of a stream, and passes them to use, several at a time.
func (p *placer) forEachChunk(ctx context.Context, in io.Reader, use func(*chunk) error) error {
	if p.o.readsText() {
		in = textfile.NewReader(in)
	}
	newConverter := func() func(records.Lines) *chunk {
		c := &lineConverter{o: p.o, parser: records.NewLineParser(), chunks: &p.chunks, signs: &p.signs}
		if p.o.NewEncoder != nil {
			c.encoder = p.o.NewEncoder()
		}
		return c.convertAll
	}
	var useErr error
	err := records.ConvertLines(ctx, in, records.LineFormat{End: p.o.lineEnd(), MaxBytes: p.maxLineBytes}, newConverter, func(c *chunk) error {
		defer c.release()
		p.noteInput(c.text.Size())
		useErr = use(c)
		return useErr
	})
	if long, ok := errors.AsType[*records.LongLineError](err); ok {
		if p.o.hasLinesWithCR(long.Line, long.Head) {
			return lineFailure(long.Line, errLinesWithCR)
		}
		return lineFailure(long.Line, p.tooLarge())
	}
	if err != nil && useErr == nil && ctx.Err() == nil {
		return &session.Failure{What: "cannot read the records", Cause: err}
	}
	return err
}

// lineFailure names the line that has caused an error. A failed request is not the fault of the line.
func lineFailure(line int, err error) error {
	if f, ok := errors.AsType[*session.Failure](err); ok && f.RequestErr != nil {
		return err
	}
	f := &session.Failure{What: fmt.Sprintf("cannot use line %d", line), Cause: err}
	if errors.Is(err, replay.ErrNeedsChoice) {
		f.Advice = "--partitioner murmur2_random goes by the key as Java's client does, consistent_random as librdkafka does, and keep keeps the numbers."
	}
	if errors.Is(err, errLinesWithCR) {
		f.Advice = `Convert them, for example with tr '\r' '\n'. If the input is one value that contains CR, end it with LF.`
	}
	if errors.Is(err, errQuotedCell) {
		f.Advice = "Convert the rows to lines for --json with a tool that reads CSV. These can also have the quotes, if they are meant."
	}
	if errors.Is(err, replay.ErrForeignLetter) {
		f.Advice = "Leave out the dead letters of that topic. If they belong in this one, add --origin with that topic's name."
	}
	return f
}
