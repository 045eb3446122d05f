package admin

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Requests for tokens wait while there is no controller, and the image does not have their tokens yet.
func TestTokensThatAreBeingCreatedCountAgainstTheLimit(t *testing.T) {
	var room tokenLimits
	token := &metadata.DelegationToken{Requester: "User:alice", Renewers: []string{strings.Repeat("r", 30_000)}}
	var releases []func()
	for range maxRequesterTokenBytes / estimatedTokenBytes(token) {
		release, ok := room.reserve(metadata.EmptyImage, token)
		if !ok {
			t.Fatalf("rejected after %d tokens", len(releases))
		}
		releases = append(releases, release)
	}
	if _, ok := room.reserve(metadata.EmptyImage, token); ok {
		t.Error("a token above the limit has room")
	}
	release, ok := room.reserve(metadata.EmptyImage, &metadata.DelegationToken{Requester: "User:bob", Renewers: token.Renewers})
	if !ok {
		t.Fatal("another requester has no room")
	}
	for _, release := range append(releases, release) {
		release()
	}
	if len(room.pending) > 0 {
		t.Errorf("left: %v", room.pending)
	}
}
