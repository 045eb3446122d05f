package raftstore

import (
	"bytes"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/fuzzcost"
	"github.com/barnabas-broker/barnabas/metadata"
)

func FuzzReadSnapshot(f *testing.F) {
	s := open(f, testOptions(f, f.TempDir()))
	register(f, s)
	create(f, s, "t", 3)
	var out bytes.Buffer
	if err := (&snapshot{image: s.Image(), requests: []requestID{{1, 2, 3}}}).write(&out); err != nil {
		f.Fatal(err)
	}
	s.Close()
	f.Add(out.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		defer fuzzcost.Bound(t, len(b), 64)()
		readSnapshot(bytes.NewReader(b), metadata.EmptyImage())
	})
}

func FuzzParseEntry(f *testing.F) {
	f.Add((&entry{controllerEpoch: 3, request: requestID{node: 1, incarnation: 2, sequence: 3}}).append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		defer fuzzcost.Bound(t, len(b), 64)()
		parseEntry(b)
	})
}
