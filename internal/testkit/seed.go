package testkit

import (
	"flag"
	"math/rand/v2"
	"strconv"
	"testing"
)

// DrawSeed gives the flag of a seed a new value until the test ends, and logs it. A value on the command line stays, which replays
// a run. Long tests call it, so that each night tries other histories. Samples and tests of planted bugs keep the flag's default.
func DrawSeed(t testing.TB, name string) {
	t.Helper()
	value, isGiven := flag.Lookup(name).Value, false
	flag.Visit(func(f *flag.Flag) { isGiven = isGiven || f.Name == name })
	set := func(text string) {
		if err := value.Set(text); err != nil {
			t.Fatal(err)
		}
	}
	if !isGiven {
		before := value.String()
		t.Cleanup(func() { set(before) })
		set(strconv.FormatUint(1+rand.Uint64N(1<<40), 10))
	}
	t.Logf("-%s=%s replays this run", name, value)
}
