package node

import (
	"context"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A broker that cannot write its metadata reports that to the program that runs it, and can be closed.
func TestLostMetadataDirectoryIsReported(t *testing.T) {
	meta := t.TempDir()
	c, err := config.Load(config.Options{Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + t.TempDir(), "metadata.log.dir=" + meta, "barnabas.admin.listener="}})
	if err != nil {
		t.Fatal(err)
	}
	ctx := context.Background()
	s, err := Open(ctx, Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(ctx)
	if err := os.RemoveAll(meta); err != nil {
		t.Skip(err)
	}
	// The file that is open takes some MiB more.
	large := strings.Repeat("0:1,", 8000)
	for i := range 700 {
		value := large + strconv.Itoa(i) + ":1"
		out, err := s.store.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
			Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
			Changes:  []metadata.ConfigChange{{Name: "plugin.key", Value: &value}}}}})
		if err != nil {
			break
		}
		if out[0].Err != nil {
			t.Fatal(out[0].Err)
		}
	}
	if err := <-s.Failed(); !strings.Contains(err.Error(), meta) {
		t.Error(err)
	}
	s.Close(ctx)
}

// A broker without any data directory left ends, as Apache's does.
func TestBrokerFailsWithItsLastDataDirectory(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	c, err := config.Load(config.Options{Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + strings.Join(dirs, ","),
		"metadata.log.dir=" + t.TempDir(), "barnabas.admin.listener="}})
	if err != nil {
		t.Fatal(err)
	}
	ctx := context.Background()
	s, err := Open(ctx, Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(ctx)
	s.logs.FailDir(dirs[0], syscall.EIO)
	select {
	case err := <-s.Failed():
		t.Fatalf("ended with one of two directories left: %v", err)
	default:
	}
	s.logs.FailDir(dirs[1], syscall.EIO)
	if err := <-s.Failed(); !strings.Contains(err.Error(), dirs[1]) {
		t.Error(err)
	}
}
