package config

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
)

// A container whose configuration names no directory uses the data that it finds in the volume of another image. If there is no data,
// it begins in the volume that is mounted.
func TestContainerFindsTheVolumeOfOtherImages(t *testing.T) {
	for _, tt := range []struct {
		name    string
		data    []string // directories with data
		mounted string
		want    string
		unused  string
	}{
		{"nothing", nil, "", "own", ""},
		{"data in Confluent's volume", []string{"confluent/data"}, "", "confluent/data", ""},
		{"data in Bitnami's volume", []string{"bitnami/data"}, "confluent", "bitnami/data", ""},
		{"new volume", nil, "confluent/data", "confluent/data", ""},
		{"new volume, mounted above", nil, "bitnami", "bitnami/data", ""},
		{"data in two", []string{"own", "confluent/data"}, "confluent/data", "own", "confluent/data"},
	} {
		root := t.TempDir()
		in := func(path string) string { return filepath.Join(root, path) }
		volumes := []volume{{in("own"), nil}, {in("confluent/data"), []string{in("confluent/data")}},
			{in("bitnami/data"), []string{in("bitnami"), in("bitnami/data")}}}
		for _, dir := range tt.data {
			formatDataDir(t, in(dir), 1)
		}
		mounts := mountPoints("22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw\n36 22 98:0 /volume " + in(tt.mounted) + " rw - ext4 /dev/vdb rw\n")
		got := containerDataDir(volumes, mounts)
		if got == "" {
			got = in("own")
		}
		if got != in(tt.want) {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
		if unused := unusedDataDirs(volumes, []string{got}); (tt.unused == "" && unused != nil) ||
			(tt.unused != "" && !slices.Equal(unused, []string{in(tt.unused)})) {
			t.Errorf("%s: unused are %v", tt.name, unused)
		}
	}
}

func TestRecreatedContainerFindsItsDirectory(t *testing.T) {
	for _, tt := range []struct {
		name         string
		data         map[string]int32 // node ids, by the ends of the directories' names
		nodeID, want string
		unused       int
	}{
		{"new volume", nil, "", "node", 0},
		{"earlier host", map[string]int32{"a": 1001}, "", "a", 0},
		{"generated id", map[string]int32{"a": 1001}, "-1", "a", 0},
		{"same host", map[string]int32{"a": 1, "host": 1}, "1", "host", 1},
		{"shared volume", map[string]int32{"a": 1, "b": 2}, "2", "b", 1},
		{"new node on a shared volume", map[string]int32{"a": 1}, "2", "node-2", 1},
		{"ambiguous", map[string]int32{"a": 1, "b": 1}, "1", "node-1", 2},
		{"ambiguous, and recreated", map[string]int32{"a": 1, "b": 1, "node-1": 1}, "1", "node-1", 2},
	} {
		root := t.TempDir()
		for name, id := range tt.data {
			formatDataDir(t, filepath.Join(root, "kafka-logs-"+name), id)
		}
		got := wurstmeisterDir(root, "host", tt.nodeID)
		unused := unusedDataDirs([]volume{{dir: got}}, []string{got}, wurstmeisterDirs(root)...)
		if filepath.Base(got) != "kafka-logs-"+tt.want || len(unused) != tt.unused {
			t.Errorf("%s: %s is used, and %v are not", tt.name, got, unused)
		}
	}
}

func formatDataDir(t *testing.T, dir string, nodeID int32) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := log.WriteMetaProperties(log.OS{}, dir, log.MetaProperties{Version: 1, ClusterID: "shop", NodeID: nodeID}, time.Now()); err != nil {
		t.Fatal(err)
	}
}
