package mirror

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestBackoffOfAGroupIsCopiedAndAnUnknownKeyIsNot(t *testing.T) {
	for key, want := range map[string]bool{
		"share.delivery.count.limit":      true,
		"barnabas.share.retry.backoff.ms": true,
		"share.unknown":                   false,
	} {
		if isCopiedSetting(config.ScopeGroup, key, "1", true) != want {
			t.Errorf("%s: copied is %v", key, !want)
		}
	}
}

func TestEachProtectionIsCopiedIfTrue(t *testing.T) {
	want := slices.Sorted(slices.Values(metadata.ProtectiveKeys(metadata.TopicResource)))
	if got := topicKeys(config.MirrorIfTrue); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
