//go:build !linux || portable

package platform

// DirectIO is 0, because writes go through the page cache here.
const DirectIO = 0
