//go:build long

package tiering

import "testing"

func TestYearFitsIntoMemoryAndIsRestoredLong(t *testing.T) { testYear(t, 365, 1) }
