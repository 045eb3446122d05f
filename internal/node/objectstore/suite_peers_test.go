//go:build peers

package objectstore

import (
	"crypto/rand"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var withMinIO = flag.Bool("minio", false, "run TestMinIO")

// optionsFor returns options with a new prefix.
func optionsFor(s *peers.ObjectStore) Options {
	return Options{URL: s.URL("a/" + rand.Text()), Endpoint: s.Endpoint, Region: s.Region, CAFile: s.CAFile, CredentialsFile: s.CredentialsFile}
}

func TestSeaweedFS(t *testing.T) { testServer(t, peers.SeaweedFS) }

func TestGarage(t *testing.T) { testServer(t, peers.Garage) }

func TestMinIO(t *testing.T) {
	if !*withMinIO {
		t.Skip("make minio runs this test")
	}
	testServer(t, peers.MinIO)
}

func testServer(t *testing.T, kind peers.ObjectStoreKind) {
	t.Parallel()
	server := peers.StartObjectStore(t, kind)
	runSuite(t, func() Options { return optionsFor(server) })
	t.Run("pages", func(t *testing.T) { testPages(t, open(t, optionsFor(server))) })
	t.Run("faults", func(t *testing.T) { testFaults(t, server) })
	t.Run("policies", func(t *testing.T) {
		if p, err := ReadPolicies(t.Context(), open(t, optionsFor(server)), "v1/data/"); p != (Policies{}) || err != nil {
			t.Errorf("a plain bucket has %+v, %v", p, err)
		}
	})
	t.Run("advice", func(t *testing.T) {
		noCA, wrongKey, noBucket := optionsFor(server), optionsFor(server), optionsFor(server)
		noCA.CAFile, wrongKey.CredentialsFile, noBucket.URL = "", writeCredentials(t, server.AccessKey, rand.Text()), "s3://missing"
		wantFailure(t, Check(t.Context(), open(t, noCA)), "ca.file")
		wantFailure(t, listError(List(t.Context(), open(t, wrongKey), "")), "check the credentials") // Garage can cut off a refused PUT
		wantFailure(t, listError(List(t.Context(), open(t, noBucket), "v1/")), "create the bucket")
		wantFailure(t, open(t, noBucket).Read(t.Context(), "k", 0, make([]byte, 1)), "create the bucket")
	})
}

func testPages(t *testing.T, s Store) {
	all := make([]Object, 1020)
	for i := range all {
		all[i] = Object{fmt.Sprintf("v1/%02d/%04d", i/300, i), 1}
	}
	var writers sync.WaitGroup
	for part := range slices.Chunk(all, 128) {
		writers.Go(func() {
			for _, o := range part {
				if err := s.Put(t.Context(), o.Key, []byte{1}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	writers.Wait()
	wantList(t, s, "v1/", all...)
}
