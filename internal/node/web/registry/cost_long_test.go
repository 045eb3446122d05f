//go:build long && linux && !race

package registry

import "testing"

func TestCostOfHostileSchemasLong(t *testing.T) { checkCostOfHostileSchemas(t, true) }
