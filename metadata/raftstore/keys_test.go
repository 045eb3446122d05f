package raftstore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestRotationNeedsTheKeyOnEveryNode(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	rejected := func(want string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("%v, want %q", err, want)
		}
	}
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	oldFile, newFile := filepath.Join(t.TempDir(), "old"), filepath.Join(t.TempDir(), "new")
	keys.CreateFile(oldFile)
	next, _ := keys.CreateFile(newFile)
	files := t.TempDir()
	install := func(node int, file string) {
		link := filepath.Join(files, opts[node].Address)
		os.Remove(link)
		must(os.Symlink(file, link))
		var err error
		opts[node].Controller.OperatorKeys, err = keys.OpenSource(t.Context(), link, "")
		must(err)
	}
	for node := range opts {
		install(node, oldFile)
	}
	stores := openAll(t, network, opts)
	restart := func(node int) (err error) {
		stopNode(stores[node])
		if stores[node], err = openNode(t, network, opts[node]); err != nil {
			return err
		}
		return stores[node].RequireKey(t.Context())
	}
	// A busy machine changes the leader at any time, so each attempt is repeated.
	rotate := func(want string) {
		testkit.Eventually(t, "the result "+want, func() bool {
			err := stores[1].RotateKey(t.Context(), metadata.KeyRotation{OperatorKey: next.String()})
			return (err == nil && want == "") || (err != nil && want != "" && strings.Contains(err.Error(), want))
		})
	}

	install(0, newFile)
	install(1, newFile)
	rotate("that of node 3")
	stopNode(stores[2])
	rotate("node 3 are not known: it does not respond")
	must(restart(2))
	install(2, newFile)
	rotate("")

	testkit.Eventually(t, "the status of all nodes", func() bool {
		status, _ := stores[0].KeyStatus(t.Context())
		id, _ := status.NextKey()
		return id == next.String()
	})

	// The node can check logins before it has heard of any leader.
	stopNode(stores[2])
	alone, err := openNode(t, &memoryNetwork{}, opts[2])
	must(err)
	must(alone.Image().CheckUnlocked())
	stopNode(alone)
	must(restart(2))
	install(2, oldFile)
	rejected("the cluster is encrypted with the key "+next.String(), restart(2))
}
