package admin

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestBrokerRejectsTheDefaultOfEncryptionWithoutAKey(t *testing.T) {
	draft := metadata.NewDraft(metadata.EmptyImage())
	if err := draft.Apply(metadata.EmptyImage().RotationRecords(keys.New(), keys.New())[0]); err != nil {
		t.Fatal(err)
	}
	withKey, _ := draft.Finish(1)
	for _, tt := range []struct {
		image *metadata.Image
		value string
		want  error
	}{{metadata.EmptyImage(), " TRUE", metadata.ErrNoKey}, {metadata.EmptyImage(), "false", nil}, {withKey, "true", nil}} {
		change := metadata.ConfigChange{Name: metadata.EncryptionKey, Value: &tt.value}
		if err := checkCanEncrypt(tt.image, metadata.ConfigResource{Type: metadata.BrokerResource}, change); err != tt.want {
			t.Errorf("%q with the key %q: %v", tt.value, tt.image.OperatorKey(), err)
		}
	}
}
