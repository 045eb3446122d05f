package undelete

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// timingOutStore takes settings, and times out on the undelete of records.
type timingOutStore struct {
	metadata.Store
	isAltered bool
}

func (s *timingOutStore) IncrementalAlterConfigs(context.Context, metadata.IncrementalAlterConfigs) ([]metadata.ConfigResult, error) {
	s.isAltered = true
	return make([]metadata.ConfigResult, 1), nil
}

func (*timingOutStore) UndeleteRecords(context.Context, []metadata.RemoteLogExtension) error {
	return protocol.ErrRequestTimedOut
}

func TestFailedUndeleteChangesNoRetentionSilently(t *testing.T) {
	store, settings := new(timingOutStore), map[string]string{"retention.ms": "-1"}
	s := &Service{Store: store}
	err := s.extend(t.Context(), "orders", settings, func() ([]metadata.RemoteLogExtension, error) { return nil, errors.New("HTTP 500") })
	if err == nil || store.isAltered {
		t.Errorf("after a failed upload: %v; the settings have changed: %v", err, store.isAltered)
	}
	err = s.extend(t.Context(), "orders", settings, func() ([]metadata.RemoteLogExtension, error) { return nil, nil })
	if !errors.Is(err, protocol.ErrRequestTimedOut) || !strings.Contains(err.Error(), "already changed retention.ms") {
		t.Errorf("after a failed commit: %v", err)
	}
}
