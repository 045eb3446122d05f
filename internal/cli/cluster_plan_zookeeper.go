package cli

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
)

// Files of a plan for ZooKeeper. Each node gets a copy, and the plan keeps one for later nodes.
const (
	zooKeeperCAFile    = "zookeeper-ca.pem"
	zooKeeperLoginFile = "zookeeper.jaas"
	zooKeeperUnitFile  = "zookeeper.conf" // for systemd: it sets zooKeeperLoginVariable
)

const zooKeeperLoginVariable = "KAFKA_OPTS=-Djava.security.auth.login.config=" + configDir + "/" + zooKeeperLoginFile

// plannedEnsemble is the existing ZooKeeper ensemble of a planned cluster. It is zero for a cluster with controllers.
type plannedEnsemble struct {
	connect string
	files   map[string][]byte // by name
}

// readEnsemble checks the flags for ZooKeeper, and reads the files that they name.
func readEnsemble(connect, caPath, loginPath string) (z plannedEnsemble, err error) {
	if connect == "" && caPath+loginPath == "" {
		return z, nil
	}
	// The root of an ensemble is open and may be shared, so a broker can protect only a path that it creates.
	servers, chroot, _ := strings.Cut(connect, "/")
	if servers == "" || chroot == "" || strings.ContainsAny(connect, "\\\n\r ") {
		return z, cmdline.Usagef("--zookeeper needs the servers and a path for this cluster, for example zk-1:2181,zk-2:2181,zk-3:2181/kafka")
	}
	z = plannedEnsemble{connect: connect, files: map[string][]byte{}}
	if caPath != "" {
		if z.files[zooKeeperCAFile], err = textfile.Read(caPath, textfile.MaxBytes, textfile.AsIs); err != nil {
			return z, err
		}
	}
	if loginPath != "" {
		z.files[zooKeeperUnitFile] = []byte("[Service]\nEnvironment=" + zooKeeperLoginVariable + "\n")
		z.files[zooKeeperLoginFile], err = textfile.Read(loginPath, textfile.MaxBytes, textfile.AsIs)
	}
	return z, err
}

func (z *plannedEnsemble) has(file string) bool { return z.files[file] != nil }

// properties returns the settings that all nodes share.
func (z *plannedEnsemble) properties(secure bool) string {
	if z.connect == "" {
		return ""
	}
	text := "zookeeper.connect=" + z.connect + "\npassword.encoder.secret=" + rand.Text() + "\n" +
		"# With consumer in this list, a new cluster begins closed to Apache Kafka. An existing cluster stays as it is.\n" +
		"group.coordinator.rebalance.protocols=classic,consumer,streams\n"
	if secure || z.has(zooKeeperLoginFile) {
		text += "zookeeper.set.acl=true\n"
	}
	trusted := caFile
	if z.has(zooKeeperCAFile) {
		trusted = zooKeeperCAFile
	}
	if secure || z.has(zooKeeperCAFile) {
		text += "zookeeper.ssl.client.enable=true\nzookeeper.ssl.truststore.type=PEM\nzookeeper.ssl.truststore.location=" + configDir + "/" + trusted + "\n"
	}
	if secure {
		text += "zookeeper.ssl.keystore.type=PEM\nzookeeper.ssl.keystore.location=" + configDir + "/" + nodeKeyFile + "\n"
	}
	return text
}

// loadEnsemble takes the ensemble from an existing plan. It rejects flags that differ from the plan.
func (w *planWriter) loadEnsemble() error {
	given := w.ensemble
	_, rest, _ := strings.Cut(w.common, "\nzookeeper.connect=")
	connect, _, _ := strings.Cut(rest, "\n")
	w.ensemble = plannedEnsemble{connect: connect, files: map[string][]byte{}}
	differs := given.connect != "" && given.connect != connect
	for _, name := range []string{zooKeeperCAFile, zooKeeperLoginFile, zooKeeperUnitFile} {
		data, err := textfile.Read(filepath.Join(w.dir, name), textfile.MaxBytes, textfile.AsIs)
		if err == nil {
			w.ensemble.files[name] = data
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		differs = differs || (given.has(name) && !bytes.Equal(given.files[name], data))
	}
	if differs {
		return &session.Failure{What: "the cluster in " + w.shown + " was not planned with these flags for ZooKeeper",
			Advice: "To add nodes, leave these flags out. --out names another directory, for a new cluster."}
	}
	return nil
}
