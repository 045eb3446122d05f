package audit

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// headStore keeps the head of one node's chain apart from its files.
type headStore interface {
	// load returns the newest head, or "" if none has been noted.
	load(ctx context.Context) (string, error)
	// save stores the head. It writes nothing if the store has it already.
	save(ctx context.Context, head string) error
}

// storedHead is the headStore in the metadata.
type storedHead struct {
	store metadata.Store
	key   string
}

// load first sends a command without effect, after which the image is current. A node that has just started may have an old
// image, and would not notice that entries after the old head are missing.
func (s storedHead) load(ctx context.Context) (string, error) {
	for {
		_, err := s.set(ctx, emptyHead.String(), true)
		var code protocol.ErrorCode
		if !errors.As(err, &code) || !code.Retriable() {
			return s.value(), err
		}
		select {
		case <-ctx.Done():
			return "", err
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (s storedHead) save(ctx context.Context, head string) error {
	if s.value() == head {
		return nil
	}
	results, err := s.set(ctx, head, false)
	if err != nil {
		return err
	}
	return results[0].Err
}

func (s storedHead) value() string { return s.store.Image().Config(metadata.BrokerResource, "")[s.key] }

func (s storedHead) set(ctx context.Context, head string, validateOnly bool) ([]metadata.ConfigResult, error) {
	return s.store.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{ValidateOnly: validateOnly, Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
		Changes:  []metadata.ConfigChange{{Name: s.key, Value: &head}},
	}}})
}
