//go:build !linux || portable

package platform

import "errors"

// Memory returns an error. The machine's memory is only needed for comparison with cgroup limits, which only Linux has.
func Memory() (uint64, error) { return 0, errors.ErrUnsupported }
