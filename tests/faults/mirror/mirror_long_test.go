//go:build long

package mirror

import (
	"testing"
	"time"
)

func TestMirrorFaults(t *testing.T) { testFaults(t, time.Hour, true) }
