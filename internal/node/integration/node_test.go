package integration

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftimport"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A data directory that cannot be made takes only itself out of service.
func TestADataDirectoryThatCannotBeMadeIsOffline(t *testing.T) {
	good, file := filepath.Join(t.TempDir(), "good"), filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	open := func(dirs string) (*node.Node, error) {
		c, err := config.Load(config.Options{Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + dirs, "barnabas.admin.listener="}})
		if err != nil {
			t.Fatal(err)
		}
		return node.Open(context.Background(), node.Options{Config: c})
	}
	bad := filepath.Join(file, "x")
	s, err := open(good + "," + bad)
	if err != nil {
		t.Fatal(err)
	}
	if !s.Broker().Ready() {
		t.Error("the broker does not serve")
	}
	if err := s.Close(context.Background()); err != nil {
		t.Errorf("the stop is not a clean one: %v", err) // it ends the process with 1
	}
	if s, err := open(bad); err == nil {
		s.Close(context.Background())
		t.Error("a broker was started without any directory")
	} else {
		t.Log(err)
	}
}

// A metadata store in a directory of its own is not bound to the data directories.
func TestAMetadataDirectoryOfItsOwn(t *testing.T) {
	a, b, meta := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b"), t.TempDir()
	run := func(dirs ...string) {
		t.Helper()
		c, err := config.Load(config.Options{Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + strings.Join(dirs, ","),
			"metadata.log.dir=" + meta, "barnabas.admin.listener="}})
		if err != nil {
			t.Fatal(err)
		}
		s, err := node.Open(context.Background(), node.Options{Config: c})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Close(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
	run(a, b)
	run(b, a)
	run(b)
	if err := os.RemoveAll(a); err != nil {
		t.Fatal(err)
	}
	run(a, b)
}

// A first start on a directory of Apache Kafka that ended before the import was stored is
// taken up by the next, however far it had come.
func TestAnInterruptedImportIsTakenUp(t *testing.T) {
	const directoryID = "xQT49qIqFfMcnp38KWpo7w"
	for name, interrupted := range map[string]func(t *testing.T, storeDir string){
		"directory made": func(t *testing.T, storeDir string) {
			if err := os.Mkdir(storeDir, 0o755); err != nil {
				t.Fatal(err)
			}
		},
		"no cluster in the store": func(t *testing.T, storeDir string) {
			id, err := protocol.ParseUUID(directoryID)
			if err != nil {
				t.Fatal(err)
			}
			killed := errors.New("killed")
			s, err := raftstore.Open(context.Background(), raftstore.Options{Dir: storeDir, NodeID: 1, DirectoryID: id,
				Initial: func() ([]metadata.Record, error) { return nil, killed }})
			if !errors.Is(err, killed) {
				s.Close()
				t.Fatal(err)
			}
			if !raftstore.Exists(env.OS{}, storeDir) {
				t.Fatal("there is no store")
			}
		},
	} {
		for _, imports := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/%v", name, imports), func(t *testing.T) {
				dir := t.TempDir()
				meta := "version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=1\ndirectory.id=" + directoryID + "\n"
				if err := os.WriteFile(filepath.Join(dir, "meta.properties"), []byte(meta), 0o644); err != nil {
					t.Fatal(err)
				}
				apache := os.DirFS("../../../metadata/kraftimport/testdata/3.9.2")
				m, err := kraftimport.Read(apache)
				if err != nil {
					t.Fatal(err)
				}
				var partition string
				for _, r := range m.Records {
					if topic, ok := r.(*metadata.TopicRecord); ok {
						partition = filepath.Join(dir, topic.Name+"-0")
						break
					}
				}
				if err := os.Mkdir(partition, 0o755); err != nil {
					t.Fatal(err)
				}
				if imports {
					if err := os.CopyFS(filepath.Join(dir, kraftimport.DirName), apache); err != nil {
						t.Fatal(err)
					}
				}
				interrupted(t, filepath.Join(dir, raftstore.DirName))
				c, err := config.Load(config.Options{Overrides: settingsForApachesData(dir)})
				if err != nil {
					t.Fatal(err)
				}
				s, err := node.Open(context.Background(), node.Options{Config: c, Import: true})
				if err == nil {
					err = s.Close(context.Background())
				} else if imports {
					t.Error(err)
				} else {
					t.Log(err)
				}
				if s == nil == imports {
					t.Errorf("server %v, %v", s, err)
				}
				if _, err := os.Stat(partition); err != nil {
					t.Errorf("the partition was set aside: %v", err)
				}
			})
		}
	}
}

// One of several controllers may lack what the others have committed.
func TestOneOfSeveralApacheControllersDoesNotStartAlone(t *testing.T) {
	for voters, reason := range map[string]string{`{"voterId":1},{"voterId":2},{"voterId":3}`: "kept by the nodes [1 2 3]", `{"voterId":1}`: ""} {
		dir := t.TempDir() // the node that starts has metadata of its own there from then on
		apache := filepath.Join(dir, kraftimport.DirName)
		if err := os.CopyFS(apache, os.DirFS("../../../metadata/kraftimport/testdata/3.9.2")); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(apache, "quorum-state"), []byte(`{"currentVoters":[`+voters+`],"data_version":0}`), 0o644); err != nil {
			t.Fatal(err)
		}
		c, err := config.Load(config.Options{Overrides: settingsForApachesData(dir)})
		if err != nil {
			t.Fatal(err)
		}
		s, err := node.Open(context.Background(), node.Options{Config: c, Import: true})
		if err == nil {
			err = s.Close(context.Background())
		}
		if (reason == "" && err != nil) || (reason != "" && (err == nil || !strings.Contains(err.Error(), reason))) {
			t.Errorf("voters %s: %v", voters, err)
		}
	}
}

// A start that was not asked to convert a directory of Apache Kafka leaves it as it is, whether it names ZooKeeper or not. Apache's
// service could have called this program by mistake.
func TestApacheDirectoryIsConvertedOnlyOnDemand(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, kraftimport.DirName), os.DirFS("../../../metadata/kraftimport/testdata/3.9.2")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "meta.properties"), []byte("version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=1\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	content := func() (files []string) {
		err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				var b []byte
				b, err = os.ReadFile(path)
				files = append(files, path+string(b))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return files
	}
	before := content()
	for _, more := range []string{"log.dirs=" + dir, "log.dirs=" + t.TempDir() + "," + dir, "zookeeper.connect=127.0.0.1:1"} {
		s, err := openServer(t, "log.dirs="+dir, more)
		if err == nil {
			s.Close(context.Background())
			t.Fatalf("%s: the broker started", more)
		}
		if !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "--import") {
			t.Errorf("%s: %v", more, err)
		}
		if !slices.Equal(content(), before) {
			t.Errorf("%s: files were changed", more)
		}
	}
	c, err := config.Load(config.Options{Overrides: settingsForApachesData(dir)})
	if err != nil {
		t.Fatal(err)
	}
	for _, imports := range []bool{true, false} { // it is Barnabas' from the first time on
		s, err := node.Open(t.Context(), node.Options{Config: c, Import: imports})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Close(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
}

// A node of Apache Kafka had three data directories, one of which was lost, and was killed before it had reported where the partitions of a new
// topic are. The import goes on with what is there, and so does the next start.
func TestApacheNodeWithALostDirectoryIsTakenOver(t *testing.T) {
	ids := []string{"Fyap8yhnw5g2lwF7QYfS1g", "IzTWgPnXCKPFEHb7I-QNzA", "tLrsqFpK0tsT_Y_0fQ6c5Q"}
	for _, isBack := range []bool{false, true} { // the third directory
		meta, dirs := t.TempDir(), []string{t.TempDir(), t.TempDir(), t.TempDir()}
		write := func(dir, id string) {
			t.Helper()
			properties := "version=1\ncluster.id=bWVzc2VuZ2VyQmFybmFiYX\nnode.id=1\ndirectory.id=" + id + "\n"
			if err := os.WriteFile(filepath.Join(dir, "meta.properties"), []byte(properties), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		write(meta, "NxnrPDUotbisBVdrVEpgMQ")
		if err := os.CopyFS(filepath.Join(meta, kraftimport.DirName), os.DirFS("../../../metadata/kraftimport/testdata/3.9.2-directories")); err != nil {
			t.Fatal(err)
		}
		for i, dir := range dirs {
			write(dir, ids[i])
			if err := os.Mkdir(filepath.Join(dir, fmt.Sprintf("early-%d", i)), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		// The log of this one had been made. The others begin empty, if they cannot be in the directory that is missing.
		if err := os.Mkdir(filepath.Join(dirs[0], "late-1"), 0o755); err != nil {
			t.Fatal(err)
		}
		online := map[string][]bool{"early": {true, true, isBack}, "late": {isBack, true, isBack}}
		if !isBack {
			dirs = dirs[:2]
		}
		c, err := config.Load(config.Options{Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + strings.Join(dirs, ","),
			"metadata.log.dir=" + meta, "barnabas.admin.listener="}})
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			s, err := node.Open(t.Context(), node.Options{Config: c, Import: true})
			if err != nil {
				t.Fatal(err)
			}
			client, err := kgo.NewClient(kgo.SeedBrokers(s.Broker().Addresses()["PLAINTEXT"]), kgo.RequestRetries(0))
			if err != nil {
				t.Fatal(err)
			}
			ends, err := kadm.NewClient(client).ListEndOffsets(t.Context(), "early", "late")
			for topic, want := range online {
				for i := range want {
					if end, ok := ends.Lookup(topic, int32(i)); (ok && end.Err == nil) != want[i] {
						t.Errorf("third directory there: %v: %s-%d: %+v, %v", isBack, topic, i, end, err)
					}
				}
			}
			client.Close()
			if err := s.Close(context.Background()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// settingsForApachesData has an authorizer, because the metadata in testdata has ACLs. A start without one would stop.
func settingsForApachesData(dir string) []string {
	return []string{"listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + dir, "barnabas.admin.listener=",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
}
