package recordio

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// accept chooses the partition of a line. It returns errAborted for a line that is left out, and otherwise a failure that names the line.
func (p *placer) accept(line *inputLine) error {
	err := line.err
	if err == nil && p.o.ParseLine == nil {
		err = p.place(&line.record, line.from)
		if err == nil {
			err = p.checkLimits(&line.record)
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
	err := p.forEachChunk(ctx, in, func(c *chunk) error {
		for i := range c.lines {
			line := &c.lines[i]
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
