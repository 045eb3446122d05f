package prom

import (
	"bytes"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// Samples collects scrapes in memory, for tests. The zero value is ready to use. It is not safe for concurrent use.
type Samples struct {
	text    bytes.Buffer
	scrapes []*encoder
}

// Writer ends the last scrape, and begins another one.
func (s *Samples) Writer() *exposition.Writer {
	s.flush()
	e := newEncoder(&s.text)
	s.scrapes = append(s.scrapes, e)
	return &exposition.Writer{Sink: e}
}

// Families returns the metric families in the order in which they were begun, including those without samples.
func (s *Samples) Families() (all []Family) {
	for _, e := range s.scrapes {
		all = append(all, e.families...)
	}
	return all
}

// Bytes returns the text of the scrapes.
func (s *Samples) Bytes() []byte {
	s.flush()
	return s.text.Bytes()
}

func (s *Samples) flush() {
	for _, e := range s.scrapes {
		e.flush()
	}
}
