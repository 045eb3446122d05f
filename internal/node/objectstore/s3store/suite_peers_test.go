//go:build peers

package s3store

import (
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// optionsFor returns options with a new prefix.
func optionsFor(s *peers.ObjectStore) objectstore.Options {
	return objectstore.Options{URL: s.URL("a/" + rand.Text()), Endpoint: s.Endpoint, Region: s.Region, CAFile: s.CAFile, CredentialsFile: s.CredentialsFile}
}

func TestSeaweedFS(t *testing.T) {
	t.Parallel()
	testServer(t, peers.StartObjectStore(t, peers.SeaweedFS))
}

func TestGarage(t *testing.T) {
	t.Parallel()
	testServer(t, peers.StartObjectStore(t, peers.Garage))
}

func testServer(t *testing.T, server *peers.ObjectStore) {
	runSuite(t, func() objectstore.Options { return optionsFor(server) })
	t.Run("pages", func(t *testing.T) { testPages(t, open(t, optionsFor(server))) })
	t.Run("faults", func(t *testing.T) { testFaults(t, server) })
	t.Run("policies", func(t *testing.T) { testPolicies(t, server) })
	t.Run("advice", func(t *testing.T) {
		noCA, wrongKey, noBucket := optionsFor(server), optionsFor(server), optionsFor(server)
		noCA.CAFile, wrongKey.CredentialsFile, noBucket.URL = "", writeCredentials(t, server.AccessKey, rand.Text()), "s3://missing"
		wantFailure(t, objectstore.Check(t.Context(), open(t, noCA)), "ca.file")
		wantFailure(t, listError(objectstore.List(t.Context(), open(t, wrongKey), "")), "check the credentials") // Garage can cut off a rejected PUT
		wantFailure(t, listError(objectstore.List(t.Context(), open(t, noBucket), "v1/")), "create the bucket")
		wantFailure(t, open(t, noBucket).Read(t.Context(), "k", 0, make([]byte, 1)), "create the bucket")
	})
}

// testPolicies leaves a rule for a prefix that no other test uses.
func testPolicies(t *testing.T, server *peers.ObjectStore) {
	o := optionsFor(server)
	o.URL = server.URL("expiring")
	wantRule := func(name string) {
		t.Helper()
		if p, err := ReadPolicies(t.Context(), open(t, o), "v1/data/"); p != (Policies{Expiration: name}) || err != nil {
			t.Errorf("got %+v, %v, want the rule %q", p, err, name)
		}
	}
	const expiration = "<Expiration><Days>1</Days></Expiration>"
	wantRule("")
	must(t, server.SetLifecycleRule("expiring-too/", expiration))
	wantRule("")
	must(t, server.SetLifecycleRule("expiring/", expiration))
	wantRule("the-rule")
}

func testPages(t *testing.T, s objectstore.Store) {
	all := make([]objectstore.Object, 1020)
	for i := range all {
		all[i] = objectstore.Object{Key: fmt.Sprintf("v1/%02d/%04d", i/300, i), Size: 1}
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
