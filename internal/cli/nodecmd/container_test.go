package nodecmd

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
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
		volumes := []volume{{in("own"), nil}, {in("confluent/data"), []string{in("confluent/data")}}, {in("bitnami/data"), []string{in("bitnami"), in("bitnami/data")}}}
		for _, dir := range tt.data {
			if err := errors.Join(os.MkdirAll(in(dir), 0o755), os.WriteFile(in(dir+"/meta.properties"), nil, 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		mounts := mountPoints("22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw\n36 22 98:0 /volume " + in(tt.mounted) + " rw - ext4 /dev/vdb rw\n")
		got := containerDataDir(volumes, mounts)
		if got == "" {
			got = in("own")
		}
		if got != in(tt.want) {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
		if unused := unusedDataDirs(volumes, []string{got}); tt.unused == "" && unused != nil || tt.unused != "" && !slices.Equal(unused, []string{in(tt.unused)}) {
			t.Errorf("%s: unused are %v", tt.name, unused)
		}
	}
}

// A directory that was formatted with a node id would keep the broker from drawing one of its own
// from ZooKeeper: all containers of a cluster would be broker 1.
func TestContainersDoNotFormatForZooKeeper(t *testing.T) {
	for connect, want := range map[string]bool{"": true, "zk:2181": false} {
		dir := t.TempDir()
		c, err := config.Load(config.Options{MapEnvironment: true, Environ: []string{"KAFKA_LOG_DIRS=" + dir, "KAFKA_ZOOKEEPER_CONNECT=" + connect}})
		if err != nil {
			t.Fatal(err)
		}
		if err := formatForContainer(c.Broker(), func(string) string { return "5L6g3nShT-eMCtK--X86sw" }); err != nil {
			t.Fatal(err)
		}
		if got := isFile(filepath.Join(dir, "meta.properties")); got != want {
			t.Errorf("zookeeper.connect=%s: formatted is %v", connect, got)
		}
	}
}
