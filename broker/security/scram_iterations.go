package security

import (
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/metadata"
)

// commonScramIterations finds the iteration count that most SCRAM credentials have. The server sends this count to clients that
// name an unknown user, so that they cannot distinguish unknown users from most existing ones. A user with a different count
// can still be distinguished from an unknown one.
type commonScramIterations struct {
	changed atomic.Int64 // version of the last metadata image that changed a credential
	counted atomic.Pointer[countedIterations]
}

// countedIterations is the result for one version of the metadata image.
type countedIterations struct {
	version int64
	most    map[metadata.ScramMechanism]int32
}

// forMechanism returns the iteration count for a mechanism; 0 if no user has a credential for it.
func (s *commonScramIterations) forMechanism(image *metadata.Image, mechanism metadata.ScramMechanism) int32 {
	c := s.counted.Load()
	if c == nil || c.version < s.changed.Load() {
		c = countIterations(image)
		s.counted.Store(c)
	}
	return c.most[mechanism]
}

func countIterations(image *metadata.Image) *countedIterations {
	type kind struct {
		mechanism  metadata.ScramMechanism
		iterations int32
	}
	users := map[kind]int{}
	for c := range image.ScramCredentials() {
		users[kind{c.Mechanism, c.Iterations}]++
	}
	out := &countedIterations{version: image.Version(), most: map[metadata.ScramMechanism]int32{}}
	for k, n := range users {
		best := kind{k.mechanism, out.most[k.mechanism]}
		if n > users[best] || (n == users[best] && k.iterations > best.iterations) {
			out.most[k.mechanism] = k.iterations
		}
	}
	return out
}
