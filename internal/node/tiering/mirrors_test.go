package tiering

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestMirrorsAreNotRestored(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	key, err := keys.CreateFile(file)
	source, openErr := keys.OpenSource(t.Context(), file, "")
	if err != nil || openErr != nil {
		t.Fatal(err, openErr)
	}
	apply := func(base *metadata.Image, records ...metadata.Record) *metadata.Image {
		draft := metadata.NewDraft(base)
		for _, r := range records {
			if err := draft.Apply(r); err != nil {
				t.Fatal(err)
			}
		}
		image, _ := draft.Finish(1)
		return image
	}
	id := protocol.NewUUID()
	plain := apply(metadata.EmptyImageWith(source), &metadata.TopicRecord{Name: "copy", ID: id},
		&metadata.TopicMirrorRecord{TopicID: id, TopicMirror: metadata.TopicMirror{Mirror: "m", State: metadata.Mirroring}},
		&metadata.MirrorRecord{Mirror: metadata.Mirror{Name: "m", Client: map[string]string{"ssl.key.password": "secret"}}})
	withoutKey := apply(metadata.EmptyImage(), slices.Collect(plain.RecordsWithoutSecrets(func(string) bool { return false }))...)
	if withoutKey.Mirror("m") != nil {
		t.Error("a checkpoint in clear has the login")
	}
	for _, old := range []*metadata.Image{withoutKey, apply(plain, plain.RotationRecords(key, keys.New())...)} {
		image, err := Restorer{OperatorKeys: source}.restoredImage(old, metadata.BucketOwnership{Generation: 2})
		if err != nil || len(image.Mirrors()) > 0 || image.Topic("copy").Mirror != nil {
			t.Errorf("the mirror has come back, or: %v", err)
		}
	}
}
