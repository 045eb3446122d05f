//go:build long

// Package workswith tests the whole program beside tools that teams run with Kafka: Kafka Connect, MirrorMaker 2, an exporter
// for Prometheus and a terminal interface. docs/reference/works-with.md lists them.
package workswith
