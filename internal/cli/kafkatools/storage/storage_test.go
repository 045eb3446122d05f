package storage

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/log"
)

func TestFormatWritesTheClusterIDOnce(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "server.properties")
	if err := os.WriteFile(file, []byte("node.id=7\nlog.dirs="+dir+"/a,"+dir+"/b\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) (int, string) {
		var out bytes.Buffer
		code := Run(args, &out, &out)
		return code, strings.TrimSpace(out.String())
	}
	_, id := run("random-uuid")
	if code, out := run("info", "-c", file); code != 1 || !strings.Contains(out, "is not formatted") {
		t.Errorf("info of new directories: exit code %d, %s", code, out)
	}
	if code, out := run("format", "-t", id, "-c", file); code != 0 {
		t.Fatal(out)
	}
	for _, name := range []string{"a", "b"} {
		p, err := log.ReadMetaProperties(log.OS{}, filepath.Join(dir, name))
		if err != nil || p.ClusterID != id || p.NodeID != 7 || p.DirectoryID.IsZero() {
			t.Errorf("%s: %+v, %v", name, p, err)
		}
	}
	if code, out := run("format", "--cluster-id", id, "--config", file); code != 1 || !strings.Contains(out, "already formatted") {
		t.Errorf("second format: exit code %d, %s", code, out)
	}
	_, other := run("random-uuid")
	if code, out := run("format", "--cluster-id="+other, "--config="+file, "--ignore-formatted"); code != 1 || !strings.Contains(out, id) {
		t.Error(out)
	}
	if code, out := run("info", "-c", file); code != 0 || !strings.Contains(out, "cluster.id="+id) {
		t.Errorf("info: exit code %d, %s", code, out)
	}
	if code, _ := run("format", "-t", "no uuid", "-c", file, "-g"); code != 1 {
		t.Error("a cluster id with a space was accepted")
	}
	if err := os.WriteFile(file, []byte("zookeeper.connect=zk:2181\nlog.dirs="+dir+"/c\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if code, _ := run("format", "-t", id, "-c", file); code != 1 {
		t.Error("a directory was formatted for a cluster on ZooKeeper, which gives the ids")
	}
}

// A failed disk takes only itself out of service. In containers directories are formatted at
// every start.
func TestFormatLeavesOutWhatCannotBeUsed(t *testing.T) {
	good, file := filepath.Join(t.TempDir(), "good"), filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	const id = "5L6g3nShT-eMCtK--X86sw"
	for range 2 {
		if _, unusable, err := Format([]string{file, good}, id, 7, Initial{}, true); err != nil || len(unusable) != 1 {
			t.Errorf("%v, %v", unusable, err)
		}
	}
	if p, err := log.ReadMetaProperties(log.OS{}, good); err != nil || p.ClusterID != id {
		t.Errorf("%+v, %v", p, err)
	}
	if _, _, err := Format([]string{file}, id, 7, Initial{}, true); err == nil {
		t.Error("no directory could be formatted, but there is no error")
	}
}
