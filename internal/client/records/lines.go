package records

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"runtime"
	"sync"
)

// Lines are consecutive lines of a stream. Nothing overwrites their bytes before Release, so records may point into them.
type Lines struct {
	Count int

	first int // the number of the first line, from 1
	text  []byte
	end   byte
}

// Size returns the number of bytes.
func (l Lines) Size() int { return len(l.text) }

// buffers has the memory of released Lines. New memory costs more than to read it: it is cleared, faulted in and collected.
var buffers = sync.Pool{New: func() any { return new([linesBytes]byte) }}

func newBuffer() []byte { return buffers.Get().(*[linesBytes]byte)[:0] }

// Release lets later lines overwrite these. It may be called once, and need not be.
func (l Lines) Release() {
	if cap(l.text) == linesBytes {
		buffers.Put((*[linesBytes]byte)(l.text[:linesBytes]))
	}
}

// All yields each line with its number. A line includes its end, which only the last line of a stream can lack.
func (l Lines) All() iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for n, rest := l.first, l.text; len(rest) > 0; n++ {
			size := bytes.IndexByte(rest, l.end) + 1
			if size == 0 {
				size = len(rest)
			}
			if !yield(n, rest[:size:size]) {
				return
			}
			rest = rest[size:]
		}
	}
}

// LineFormat says how a stream is divided into lines.
type LineFormat struct {
	End byte
	// MaxBytes returns the length above which the rest of a line is not read. It is called only for a line that exceeds
	// DefaultBatchBytes, so it may ask a broker.
	MaxBytes func() int
}

// LongLineError means that a line exceeds [LineFormat.MaxBytes].
type LongLineError struct {
	Line, MaxBytes int
	Head           []byte // what has been read of the line
}

// Error returns the limit, but not the number of the line.
func (e *LongLineError) Error() string { return fmt.Sprintf("it has more than %d bytes", e.MaxBytes) }

const (
	linesBytes    = 64 << 10 // the usual size of one Lines
	maxConverters = 4        // more would only wait for the one goroutine that uses their results
	// readAheadBytes is the size of a Lines behind which nothing is read until it is used. Otherwise several huge lines would be in memory.
	readAheadBytes = 8 << 20
	// ballastBytes is memory that is never used. Without it, the heap is so small that the garbage collector runs after every few Lines.
	ballastBytes = 16 << 20
)

// ConvertLines converts the lines of a stream in several goroutines, and passes the results to use, in order and in the caller's goroutine.
// Each goroutine gets its own function from newConverter. A line is passed on as soon as it has arrived whole.
//
// It returns the error of use, of the stream or of ctx. A read of a terminal or a pipe cannot be interrupted, so a goroutine may stay until
// that read returns.
func ConvertLines[T any](ctx context.Context, in io.Reader, format LineFormat, newConverter func() func(Lines) T, use func(T) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type job struct {
		lines  Lines
		result chan T
		used   chan struct{}
	}
	converters := min(runtime.GOMAXPROCS(0), maxConverters)
	inOrder, unconverted := make(chan job, 2*converters), make(chan job, 2*converters)
	for range converters {
		convert := newConverter()
		go func() {
			for j := range unconverted {
				j.result <- convert(j.lines)
			}
		}()
	}
	var readErr error // may be read when inOrder is closed
	go func() {
		defer close(inOrder)
		defer close(unconverted)
		readErr = format.split(in, func(lines Lines) error {
			j := job{lines, make(chan T, 1), make(chan struct{})}
			select {
			case inOrder <- j:
				unconverted <- j
			case <-ctx.Done():
			}
			if len(lines.text) > readAheadBytes {
				receive(ctx, j.used)
			}
			return ctx.Err()
		})
	}()
	var ballast []byte
	defer runtime.KeepAlive(&ballast)
	for size := 0; ; {
		j, isOpen := receive(ctx, inOrder)
		if ctx.Err() == nil && !isOpen {
			return readErr
		}
		result, _ := receive(ctx, j.result)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := use(result); err != nil {
			return err
		}
		close(j.used)
		size += len(j.lines.text)
		if ballast == nil && size > ballastBytes/4 { // a restore may read thousands of short streams
			ballast = make([]byte, ballastBytes)
		}
	}
}

// receive returns false if the channel is closed or ctx has ended.
func receive[T any](ctx context.Context, from <-chan T) (value T, ok bool) {
	select {
	case value, ok = <-from:
	case <-ctx.Done():
	}
	return value, ok
}

// split passes on the whole lines of each read. After a failed read, the last line may be incomplete, and is dropped.
func (f LineFormat) split(in io.Reader, each func(Lines) error) error {
	buffer := newBuffer() // begins with the part of a line that has arrived
	for next := 1; ; {
		if len(buffer) > DefaultBatchBytes && len(buffer) > f.MaxBytes() {
			return &LongLineError{Line: next, MaxBytes: f.MaxBytes(), Head: buffer}
		}
		if cap(buffer)-len(buffer) < linesBytes/16 {
			buffer = append(make([]byte, 0, 2*cap(buffer)), buffer...)
		}
		before := len(buffer)
		n, err := in.Read(buffer[before:min(cap(buffer), before+linesBytes)])
		buffer = buffer[:before+n]
		lines := Lines{first: next, end: f.End, Count: bytes.Count(buffer[before:], []byte{f.End})}
		if lines.Count > 0 {
			lines.text = buffer[:bytes.LastIndexByte(buffer, f.End)+1]
		}
		if err == io.EOF && len(lines.text) < len(buffer) {
			lines.text = buffer
			lines.Count++
		}
		if lines.Count > 0 {
			// A pipe may bring one line at a time. It is copied, or each record that waits for a broker would hold a whole buffer.
			rest := buffer[len(lines.text):]
			if len(lines.text) < linesBytes/4 {
				lines.text = bytes.Clone(lines.text)
				buffer = append(buffer[:0], rest...)
			} else {
				buffer = append(newBuffer(), rest...)
			}
			if err := each(lines); err != nil {
				return err
			}
		}
		next += lines.Count
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}
