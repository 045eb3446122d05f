package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// schemaSource finds the schemas for the printers of consume. Other binary data can look as if it had a schema, so anything
// that cannot be decoded is shown unchanged. The registry is located when the first record needs it.
type schemaSource struct {
	e        *env
	url      string // the registry URL from --registry, the profile or BARNABAS_REGISTRY; may be empty
	registry func() (*sr.Client, error)
	unusable atomic.Pointer[error] // why the registry is not asked any more
	warning  sync.Once
}

func newSchemaSource(e *env, flag string) (*schemaSource, error) {
	address, err := e.RegistryURL(flag)
	return &schemaSource{e: e, url: address, registry: sync.OnceValues(func() (*sr.Client, error) { return e.registryClient(address) })}, err
}

// newLookup returns the function with which one printer gets its codecs.
func (s *schemaSource) newLookup() func(serde.Part) (*serde.Codec, error) {
	var schemas *serde.Schemas
	ctx := context.WithoutCancel(s.e.Ctx) // the registry's client has a timeout
	return func(part serde.Part) (*serde.Codec, error) {
		if err := s.unusable.Load(); err != nil {
			return nil, *err
		}
		if schemas == nil {
			registry, err := s.registry()
			if err != nil {
				return nil, s.giveUp(err, part)
			}
			schemas = serde.NewReadableSchemas(registry)
		}
		codec, err := schemas.CodecOf(ctx, part)
		rejection, isRejection := errors.AsType[*sr.ResponseError](err)
		isUnusable := isRejection && (rejection.StatusCode == http.StatusUnauthorized || rejection.StatusCode >= 500)
		if _, unreachable := errors.AsType[*url.Error](err); unreachable || isUnusable {
			return nil, s.giveUp(err, part)
		}
		return codec, err
	}
}

func (s *schemaSource) giveUp(err error, part serde.Part) error {
	if s.url != "" {
		err = s.e.ExplainError(session.WrapFailure(err, "cannot read schema %s", part.Schema))
	} else {
		err = fmt.Errorf("%w; --registry names another registry", err)
	}
	s.unusable.Store(&err)
	return err
}

// failure returns an error if the user has named a registry, and that cannot be used.
func (s *schemaSource) failure() error {
	if err := s.unusable.Load(); err != nil && s.url != "" {
		return *err
	}
	return nil
}

// decode returns the JSON of a key or a value, or the zero value if the data is to be shown unchanged.
func (s *schemaSource) decode(p *search.Printer, r *kgo.Record, isValue bool) records.Decoded {
	decoded, err := p.Decode(r, isValue)
	isLongKey := !isValue && errors.Is(err, serde.ErrLong)
	if err != nil && s.failure() == nil && !isLongKey && !errors.Is(err, errNoRegistry) {
		s.warning.Do(func() {
			fmt.Fprintf(s.e.Stderr, "barnabas: warning: offset %d of %s-%d cannot be read with a schema, so such records are shown as they are: %s\n",
				r.Offset, r.Topic, r.Partition, session.EscapeControls(err.Error()))
		})
	}
	return decoded
}

// lockedWriter lets the goroutines of consume share its streams, which may be one writer.
type lockedWriter struct {
	mu *sync.Mutex
	to io.Writer
}

func (w lockedWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(b)
}
