package recordio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
)

const (
	maxPrinters    = 8
	scanFetchBytes = 4 << 20
	// maxShownRanges is the length of the longest argument of --continue. Longer ranges go into a file.
	maxShownRanges = 4000
)

var errMaxReached = errors.New("enough records")

// scan passes the chunks that the ranges have now to printChunk. --max and the end of outer stop it early without an error. So does
// --wait, unless the run has --exit.
func (c *consumer) scan(outer context.Context, printChunk func(*search.Printed) error) error {
	if search.CountOffsets(c.ranges) == 0 {
		return nil
	}
	ctx, stop := context.WithCancel(outer)
	defer stop()
	wait := cmp.Or(c.o.Wait, math.MaxInt64)
	idle := time.AfterFunc(wait, stop)
	defer idle.Stop()
	printers := []*search.Printer{c.printer}
	for len(printers) < min(runtime.GOMAXPROCS(0), maxPrinters) {
		printers = append(printers, c.o.NewPrinter())
	}
	status := c.newProgress()
	defer status.clear()
	options := records.ReadOptions{Committed: c.o.Isolation != ReadUncommitted, Timeout: max(c.e.Timeout, 2*c.o.Wait), FetchBytes: scanFetchBytes,
		FixedEnd: !c.o.Exit || c.o.UntilOffset != search.NoEnd, PassDeleted: true, MarksAborted: c.o.Isolation != ReadCommitted}
	err := search.Stream(ctx, ops.NewClient(c.cl), slices.Clone(c.ranges), options, printers, func(p *search.Printed) error {
		idle.Stop()
		defer idle.Reset(wait)
		if len(p.Text) > 0 || p.IsDeleted {
			status.clear()
		}
		defer status.show()
		return printChunk(p)
	})
	failed, isReadError := errors.AsType[*records.ReadError](err)
	isStopped := ctx.Err() != nil && (isReadError || errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx)))
	switch {
	case isStopped && c.o.Exit && outer.Err() == nil:
		return c.explainExpiredWait()
	case isStopped || errors.Is(err, errMaxReached):
		return nil
	case isReadError && !c.o.Exit:
		// The client that follows begins at the same offsets, and waits for the partition or reports its error.
		if errors.Is(err, records.ErrHeldBack) {
			fmt.Fprintf(c.e.Stderr, "barnabas: warning: %s; waiting\n", session.EscapeControls(err.Error()))
		}
		return nil
	case isReadError:
		return c.explainReadError(failed)
	}
	return err
}

// unfinishedRanges returns a copy of the ranges that still have offsets to read.
func (c *consumer) unfinishedRanges() []records.Range {
	return slices.DeleteFunc(slices.Clone(c.ranges), func(r records.Range) bool { return r.Start >= r.End })
}

// explainReadError names the partition that has ended a scan, and the others that the scan has not finished.
func (c *consumer) explainReadError(failed *records.ReadError) error {
	rest := records.Range{Topic: failed.Topic, Partition: failed.Partition, Start: failed.Offset}
	err := gapFailure(records.Gap{Range: rest, Err: failed.Err})
	others := slices.DeleteFunc(c.unfinishedRanges(), func(r records.Range) bool { return partitionOf(r) == partitionOf(rest) })
	if len(others) == 0 {
		return err
	}
	return errors.Join(err, &session.Failure{What: "also not read", Why: describeRest(others)})
}

// explainExpiredWait returns the error of a run with --exit that --wait has stopped before its end.
func (c *consumer) explainExpiredWait() error {
	rest := c.unfinishedRanges()
	if len(rest) == 0 {
		return nil
	}
	_, gaps := c.probe(rest)
	if i := slices.IndexFunc(gaps, func(g records.Gap) bool { return !errors.Is(g.Err, records.ErrDeleted) }); i >= 0 {
		g := gaps[i]
		return c.explainReadError(&records.ReadError{Topic: g.Topic, Partition: g.Partition, Offset: c.rangeOf[partitionOf(g.Range)].Start, Err: g.Err})
	}
	return &session.IncompleteError{Message: fmt.Sprintf("--wait %v expired before the end; not read: %s", c.o.Wait, describeRest(rest))}
}

// printChunk prints the matches of a chunk up to --max, and then removes from the ranges what is done.
func (c *consumer) printChunk(p *search.Printed) error {
	if c.read == c.o.Max {
		return errMaxReached
	}
	if room := c.o.Max - c.read; c.o.Max >= 0 && room <= int64(len(p.Matches)) {
		last := p.Matches[room-1]
		p.Text, p.Matches, p.End, p.Counts = p.Text[:last.TextEnd], p.Matches[:room], last.Offset+1, last.Counts
	}
	if p.IsDeleted {
		// A search and a group go on, and fail at their end. The user of any other run has chosen the offset, or can choose the next.
		if goesOn := c.printer.Filters() || c.o.Continue != nil || c.o.Group != ""; !goesOn {
			return gapFailure(records.Gap{Range: p.Range, Err: records.ErrDeleted})
		}
		c.reportDeleted(p.Range)
	}
	if len(p.Text) > 0 {
		if _, err := c.e.Stdout.Write(p.Text); err != nil {
			return err
		}
	}
	c.read += int64(len(p.Matches))
	c.counts.Add(p.Counts)
	rest := c.rangeOf[partitionOf(p.Range)]
	rest.Start, rest.End = p.End, p.FinalEnd
	if c.read == c.o.Max {
		return errMaxReached
	}
	return nil
}

// follow prints new records, from where scan has ended. The client library keeps sessions with the leaders for that.
func (c *consumer) follow() error {
	for i := range c.ranges {
		c.ranges[i].End = search.NoEnd
	}
	if c.read != c.o.Max {
		c.cl.AddConsumePartitions(startsOf(c.ranges))
	}
	c.printer.Counts = c.counts
	err := c.poll()
	c.counts = c.printer.Counts
	return err
}

// summarize says what a search has covered, and how to search the rest. --quiet hides only the counts of a complete search. A record
// that could not be tested may be a match, so it makes the run fail.
func (c *consumer) summarize() {
	isInterrupted := c.o.Exit && c.e.Ctx.Err() != nil
	if !c.printer.Filters() && c.o.Continue == nil && !isInterrupted {
		return
	}
	if !c.o.Quiet {
		fmt.Fprintf(c.e.Stderr, "barnabas: found %d of %s\n", c.read, ops.FormatCount(int(c.counts.Searched), "record"))
	}
	if c.counts.Untested > 0 {
		c.unread = append(c.unread, &session.Failure{What: fmt.Sprintf("%s could not be decoded or tested, such as %s",
			ops.FormatCount(int(c.counts.Untested), "record"), session.EscapeControls(c.counts.Example))})
	}
	for _, name := range c.printer.Condition.Missing(c.counts.Fields) {
		fmt.Fprintf(c.e.Stderr, "barnabas: warning: no record that was tested for %s has that field\n", session.EscapeControls(name))
	}
	if len(c.leftOut) > 0 {
		fmt.Fprintf(c.e.Stderr, "barnabas: warning: neither this search nor --continue covers %v; search them with --partitions\n", c.leftOut)
	}
	rest := search.FormatRanges(c.unfinishedRanges())
	if len(rest) > maxShownRanges {
		if name, err := saveText(rest); err == nil {
			rest = "@" + name
		}
	}
	if rest != "" {
		fmt.Fprintf(c.e.Stderr, "barnabas: to read the rest, repeat the command with %s%s%s\n",
			timeFlag("since", c.printer.Since), timeFlag("until", c.printer.Until), suggest.Unlogged("--continue %s", rest).Bare())
	}
}

// timeFlag fixes a bound of a search. A time such as -2h would move, and the next run would skip records.
func timeFlag(name string, at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return fmt.Sprintf("--%s %s ", name, at.UTC().Format(time.RFC3339Nano))
}

// saveText writes what is too long for a message to a new file, and returns its name.
func saveText(text string) (string, error) {
	f, err := os.CreateTemp("", "barnabas-")
	if err != nil {
		return "", err
	}
	_, err = fmt.Fprintln(f, text)
	return f.Name(), errors.Join(err, f.Close())
}

// progress is the status of a search on standard error: one changing line on a terminal, and otherwise a line now and then.
type progress struct {
	c                   *consumer
	total               int64
	shownAt             time.Time
	isTerminal, isShown bool
}

func (c *consumer) newProgress() *progress {
	return &progress{c: c, total: max(1, search.CountOffsets(c.ranges)), shownAt: time.Now(), isTerminal: session.TerminalOf(c.e.Stderr) != nil}
}

func (p *progress) show() {
	c, out, interval, end := p.c, p.c.e.Stderr, 5*time.Second, "\n"
	if p.isTerminal {
		out, interval, end = session.TerminalOf(out), 250*time.Millisecond, "\r"
	}
	if c.o.Quiet || !c.printer.Filters() || time.Since(p.shownAt) < interval {
		return
	}
	percent := max(0, 100*(p.total-search.CountOffsets(c.ranges))/p.total)
	fmt.Fprintf(out, "barnabas: %d%% searched, found %d of %d records%s", percent, c.read, c.counts.Searched, end)
	p.shownAt, p.isShown = time.Now(), p.isTerminal
}

func (p *progress) clear() {
	if p.isShown {
		fmt.Fprint(session.TerminalOf(p.c.e.Stderr), "\r\x1b[K")
	}
	p.isShown = false
}
