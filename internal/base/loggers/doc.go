// Package loggers holds the levels of the broker's loggers, which BROKER_LOGGER resources
// show and change while the broker runs (KIP-412).
//
// A [Registry] has a root level and named loggers. Names form a dot-separated hierarchy: a logger without its own level
// inherits that of its nearest ancestor, and ultimately of the root. Checking whether a level is enabled costs one atomic
// load.
package loggers
