package recordio

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// accept chooses the partition of a line. It returns errAborted for a line that is left out, and otherwise a failure that names the line.
func (p *placer) accept(line *inputLine) error {
	err := line.err
	if err == nil && p.o.ParseLine == nil {
		err = p.place(&line.record, line.from)
		// BatchBytes is a few bytes too high, so the broker decides about a record that is close to the limit.
		size := len(line.record.Key) + len(line.record.Value)
		if err == nil && size > records.DefaultBatchBytes && size > p.maxRecordBytes() {
			err = p.tooLarge()
		}
	}
	if err == nil || errors.Is(err, errAborted) {
		return err
	}
	return lineFailure(line.number, err)
}

// checkAll reads all lines without writing any, and returns the number of records. If a bad line were found only after others had been
// written, the corrected file would write those again.
func (p *placer) checkAll(ctx context.Context, in io.Reader) (count int, _ error) {
	firstKeyless, hasKeys := 0, false
	err := p.forEachLine(ctx, in, false, func(lines []inputLine) error {
		for i := range lines {
			line := &lines[i]
			if err := p.accept(line); errors.Is(err, errAborted) {
				continue
			} else if err != nil {
				return err
			}
			count++
			hasKeys = hasKeys || line.record.Key != nil
			if line.record.Key == nil && firstKeyless == 0 {
				firstKeyless = line.number
			}
		}
		p.e.ShowProgress("checked %d records", count)
		return nil
	})
	// If no line has a key, a compacted topic rejects all of them. Its settings are not read then, which a producer may not be allowed to.
	if err == nil && hasKeys && firstKeyless > 0 {
		if settings, _ := p.settingsOf(p.o.Topic); strings.Contains(settings["cleanup.policy"], "compact") {
			return 0, lineFailure(firstKeyless, fmt.Errorf("it has no key, which the compacted topic %s needs", p.o.Topic))
		}
	}
	return count, err
}

// readMaxRecordBytes returns the size above which no broker accepts a record. The topic's limit counts for the compressed batch.
func (p *placer) readMaxRecordBytes() int {
	if isCompressed := p.o.Codec != "" && p.o.Codec != "none"; isCompressed || p.o.ParseLine != nil {
		return records.MaxBatchBytes
	}
	settings, _ := p.readSettings(p.o.Topic)
	limit, err := strconv.Atoi(settings["max.message.bytes"])
	if err != nil { // the topic does not exist yet, or the user may not read its settings
		return records.MaxBatchBytes
	}
	return min(limit, records.MaxBatchBytes)
}

// maxLineBytes returns the length above which a line cannot be a record that a broker accepts. Any goroutine may call it.
func (p *placer) maxLineBytes() int {
	const escapeBytes = len(`\u0000`)
	size := p.maxRecordBytes()
	if p.o.JSON {
		size *= escapeBytes
	}
	if p.o.NewEncoder != nil {
		size += 2 * document.MaxDataBytes // the JSON of the key and of the value
	}
	return size + len(p.o.KeySeparator) + len(p.o.Null) + len("\r")
}

func (p *placer) tooLarge() error {
	if limit := p.maxRecordBytes(); limit < records.MaxBatchBytes {
		return fmt.Errorf("it is too large for the topic %s, which has max.message.bytes=%d (MESSAGE_TOO_LARGE)", p.o.Topic, limit)
	}
	return fmt.Errorf("it is too large for a request, which can have %d bytes", records.MaxBatchBytes)
}
