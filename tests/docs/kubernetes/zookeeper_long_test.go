//go:build long

package kubernetes

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// plainZooKeeper runs a single broker without security, whose jobs have the brokers' settings.
func (s *scenario) plainZooKeeper() {
	s.startZooKeeper("2181", "clientPort=2181\n")
	s.run(`helm install barnabas deploy/helm/barnabas --set image.tag=TAG,zookeeper.connect=10.89.0.2:2181/kafka \
  --set-json 'declared.topics=[{"name": "orders"}]' --wait --timeout 10m
inside produce orders hello
fails "cannot be removed" upgrade --set zookeeper.connect=
fails "path in zookeeper.connect" upgrade --set zookeeper.connect=10.89.0.2:2181/other
test "$(kubectl get statefulset barnabas -o jsonpath={.metadata.generation})" = 1
inside consume orders --from-beginning --exit | grep hello
` + removal)
}

// startZooKeeper runs one server beside the control plane, and returns when it listens on the port.
func (s *scenario) startZooKeeper(port, config string, jvm ...string) {
	jars, jarsErr := s.cache.Jars("3.9.2")
	classPath, err := s.cache.ToolClassPath(jars)
	config += "dataDir=zookeeper\ntickTime=2000\nforceSync=no\nadmin.enableServer=false\n"
	if err := errors.Join(jarsErr, err, os.WriteFile(filepath.Join(s.dir, "zoo.cfg"), []byte(config), 0o644)); err != nil {
		s.t.Fatal(err)
	}
	java := []string{"java", "-XX:-UseContainerSupport", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"} // it finds no control group there
	s.startServer(slices.Concat(java, jvm, []string{"-cp", classPath, "org.apache.zookeeper.server.quorum.QuorumPeerMain", "./zoo.cfg"})...)
	s.run("until (: < /dev/tcp/10.89.0.2/" + port + ") 2> /dev/null; do [ $SECONDS -lt 300 ]; sleep 1; done")
}

// startServer runs a program beside the control plane until the scenario ends.
func (s *scenario) startServer(command ...string) {
	server := s.command(command...)
	if err := server.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		server.Process.Signal(syscall.SIGTERM)
		server.Wait()
	})
}
