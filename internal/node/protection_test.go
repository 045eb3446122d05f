package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// laggingStore cannot catch up.
type laggingStore struct {
	store
	kind metadata.StoreKind
}

func (laggingStore) CatchUp(context.Context) error          { return protocol.ErrUnknownServerError }
func (s laggingStore) Supports(c metadata.Capability) error { return s.kind.Supports(c) }

func TestStartStopsIfItCannotCatchUp(t *testing.T) {
	// A broker that is prepared to leave ZooKeeper has a controller listener too.
	for kind, want := range map[metadata.StoreKind]error{metadata.StoreEmbedded: protocol.ErrUnknownServerError, metadata.StoreZooKeeper: nil} {
		n := &Node{cluster: &quorumLinks{}, store: laggingStore{kind: kind}}
		if err := n.catchUp(t.Context()); !errors.Is(err, want) {
			t.Errorf("store %v: want %v, got %v", kind, want, err)
		}
	}
}

func TestProtectionOutlivesMetaProperties(t *testing.T) {
	for subdirectory, counts := range map[string]bool{"orders-0": true, "lost+found": false} {
		dir := t.TempDir()
		err := os.WriteFile(filepath.Join(dir, protectionName), []byte(`{"directory":"1OPbbWPFSG616PblnmzVcA","state":{"authorizer":true}}`), 0o600)
		if err := errors.Join(err, os.Mkdir(filepath.Join(dir, subdirectory), 0o700)); err != nil {
			t.Fatal(err)
		}
		if file, err := readProtection(env.OS{}, []string{dir}); err != nil || (file != nil) != counts {
			t.Errorf("beside %s: got %v, error %v", subdirectory, file, err)
		}
	}
}
