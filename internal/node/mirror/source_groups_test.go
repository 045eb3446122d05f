package mirror

import "testing"

func TestBackoffOfAGroupIsCopiedAndItsDeadLetterTopicIsNot(t *testing.T) {
	for key, want := range map[string]bool{
		"share.delivery.count.limit":        true,
		"barnabas.share.retry.backoff.ms":   true,
		"errors.deadletterqueue.topic.name": false,
	} {
		if isCopiedGroupKey(key) != want {
			t.Errorf("%s: copied is %v", key, !want)
		}
	}
}
