package metadatatest

import "github.com/barnabas-broker/barnabas/metadata"

// FixedStore is a store for tests of code that only reads the image. Any other method panics, unless the test
// embeds FixedStore and adds that method.
type FixedStore struct {
	metadata.Store
	// Served is the image. A test may replace it while no other goroutine uses the store.
	Served *metadata.Image
}

// Image returns Served.
func (s FixedStore) Image() *metadata.Image { return s.Served }
