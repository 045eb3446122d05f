package console

import (
	"crypto/rand"
	"crypto/sha256"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/auth"
)

// The limits of open previews, for one user and for all.
const (
	maxPreviewsOf = 64
	maxPreviews   = 4096
)

// openPreviews has the previews of replays that can still be confirmed. It remembers those, and not the confirmed ones, so
// that a repeated form writes nothing after a restart, on another node, or when the list is full.
type openPreviews struct {
	mu          sync.Mutex
	oldestFirst []preview
}

type preview struct {
	who    auth.Principal
	token  string
	digest [sha256.Size]byte // of the records to write
}

// add returns the token that confirms a new preview.
func (o *openPreviews) add(who auth.Principal, digest [sha256.Size]byte) string {
	added := preview{who: who.WithoutGroups(), token: rand.Text(), digest: digest}
	o.mu.Lock()
	defer o.mu.Unlock()
	var own []int
	for i, p := range o.oldestFirst {
		if p.who == added.who {
			own = append(own, i)
		}
	}
	if len(own) >= maxPreviewsOf {
		o.oldestFirst = slices.Delete(o.oldestFirst, own[0], own[0]+1)
	} else if len(o.oldestFirst) >= maxPreviews {
		o.oldestFirst = slices.Delete(o.oldestFirst, 0, 1)
	}
	o.oldestFirst = append(o.oldestFirst, added)
	return added.token
}

// take returns the digest of a preview, at most once.
func (o *openPreviews) take(who auth.Principal, token string) (digest [sha256.Size]byte, isOpen bool) {
	who = who.WithoutGroups()
	o.mu.Lock()
	defer o.mu.Unlock()
	i := slices.IndexFunc(o.oldestFirst, func(p preview) bool { return p.who == who && p.token == token })
	if i < 0 {
		return digest, false
	}
	digest = o.oldestFirst[i].digest
	o.oldestFirst = slices.Delete(o.oldestFirst, i, i+1)
	return digest, true
}
