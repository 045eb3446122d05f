//go:build long

package suites

import "testing"

func TestSuites(t *testing.T) {
	newRunner(t, *brokerFlag).test(t)
}
