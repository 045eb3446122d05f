package compress

import (
	"io"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/klauspost/compress/gzip"
)

func (r *Reader) startGzip() error {
	r.in.Reset(r.src)
	if r.idleGzip == nil {
		r.idleGzip = new(gzip.Reader)
	}
	z := r.idleGzip
	r.gzip = z
	if err := z.Reset(&r.in); err != nil {
		if err == io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
			err = errShort
		}
		return err
	}
	z.Multistream(false)
	return nil
}

// readGzip continues with the next gzip member, if there is one. Trailing bytes that are not a valid member are ignored, as
// in Java's GZIPInputStream.
func (r *Reader) readGzip(p []byte) (int, error) {
	for {
		n, err := r.gzip.Read(p)
		if n > 0 || err == nil {
			if err == io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
				err = nil // the next call sees EOF again
			}
			return n, err
		}
		if err != io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
			return 0, err
		}
		if r.in.Len() == 0 || r.gzip.Reset(&r.in) != nil {
			return 0, io.EOF
		}
		r.gzip.Multistream(false)
	}
}

// gzipWriter is a gzip.Writer with the slice it appends to.
type gzipWriter struct {
	dst []byte
	z   *gzip.Writer
}

func (w *gzipWriter) Write(p []byte) (int, error) {
	w.dst = append(w.dst, p...)
	return len(p), nil
}

var gzipWriters [11]freelist.List[*gzipWriter] // by level+1

func appendGzip(dst []byte, level int, src []byte) ([]byte, error) {
	if level == DefaultLevel {
		level = gzip.DefaultCompression
	}
	if level < -1 || level > 9 {
		return dst, levelError(Gzip, level)
	}
	w := gzipWriters[level+1].Get()
	if w == nil {
		w = new(gzipWriter)
		z, err := gzip.NewWriterLevel(w, level)
		if err != nil {
			return dst, err
		}
		w.z = z
	}
	w.dst = dst
	w.z.Reset(w)
	_, err := w.z.Write(src)
	if err == nil {
		err = w.z.Close()
	}
	dst, w.dst = w.dst, nil
	gzipWriters[level+1].Put(w)
	return dst, err
}
