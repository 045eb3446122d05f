//go:build race

package simulation

const defaultSeeds = 5 // everything is in one goroutine, so there is little for the race detector to find
