package metadatatest

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// capabilities checks that only the embedded store has them, and that a command fails as Supports has announced.
func capabilities(t *testing.T, e *env) {
	all := []metadata.Capability{metadata.Encryption, metadata.TieredStorage, metadata.Mirrors, metadata.TenantRules, metadata.PasswordTimes,
		metadata.Levels}
	for _, c := range all {
		if err := e.Supports(c); (err == nil) != (e.kind == embedded) {
			t.Errorf("Supports(%d) returns %v", c, err)
		}
	}
	if e.kind == embedded {
		return
	}
	expectRefusal := func(c metadata.Capability, err error) {
		t.Helper()
		if !errors.Is(err, e.Supports(c)) {
			t.Errorf("a command returns %v, and Supports(%d) returns %v", err, c, e.Supports(c))
		}
	}
	_, err := e.KeyStatus(e.ctx)
	expectRefusal(metadata.Encryption, err)
	expectRefusal(metadata.Encryption, e.RotateKey(e.ctx, metadata.KeyRotation{}))
	_, err = e.ChangeRemoteLogs(e.ctx, nil)
	expectRefusal(metadata.TieredStorage, err)
	expectRefusal(metadata.TieredStorage, e.CreateObjectKey(e.ctx, protocol.NewUUID()))
	expectRefusal(metadata.TieredStorage, e.ChangeBucketOwnership(e.ctx, metadata.BucketOwnership{}))
	_, err = e.ChangeMirror(e.ctx, metadata.MirrorChange{})
	expectRefusal(metadata.Mirrors, err)
}
