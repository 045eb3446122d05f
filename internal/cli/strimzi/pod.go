package strimzi

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/properties"
	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools/storage"
	"github.com/barnabas-broker/barnabas/internal/cli/strimzi/secrets"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
)

// The files that the operator writes for each node.
const (
	settingsFile  = "server.config"
	clusterIDFile = "cluster.id"
	releaseFile   = "metadata.version"
)

// Pod is what surrounds a node under Strimzi.
type Pod struct {
	Home     string // has the scripts, and the operator's files in custom-config
	StoreDir string // where the operator expects the trust stores that the start script makes
	Environ  []string
	Account  secrets.Account

	ReadyAddress   string // serves the readiness probe
	StateAddress   string // serves the node's state to the operator
	MetricsAddress string // is opened if the resource asks for metrics
}

// ThisPod returns the pod that has called a script.
func ThisPod(script string) Pod {
	return Pod{Home: filepath.Dir(script), StoreDir: "/tmp/kafka", Environ: os.Environ(), Account: secrets.ThisAccount(),
		ReadyAddress: "127.0.0.1:8080", StateAddress: ":8443", MetricsAddress: ":9404"}
}

func (p Pod) file(name string) string { return filepath.Join(p.Home, "custom-config", name) }

func (p Pod) getenv(name string) string {
	for _, variable := range slices.Backward(p.Environ) {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return value
		}
	}
	return ""
}

// nodeEnviron adds the variables that Strimzi's start script sets. Settings may refer to the id, and the system properties may
// hold a restriction that the configuration has to reject.
func (p Pod) nodeEnviron() []string {
	name := p.getenv("HOSTNAME")
	// The operator names this variable as the password of the trust stores for OAuth. Ours are PEM and ignore it, but a reference to
	// a variable that is not set would stop the start.
	storePassword := []string{"CERTS_STORE_PASSWORD=" + rand.Text()}
	return append(slices.Concat(storePassword, p.Environ), "STRIMZI_BROKER_ID="+name[strings.LastIndex(name, "-")+1:],
		"KAFKA_OPTS="+p.getenv("KAFKA_OPTS")+" "+p.getenv("STRIMZI_JAVA_SYSTEM_PROPERTIES"))
}

// prepare loads the configuration and formats new volumes. It writes nothing before all its checks have passed.
func (p Pod) prepare(stdout io.Writer) (*config.Config, error) {
	if err := p.checkOperatorVersion(); err != nil {
		return nil, err
	}
	if p.getenv("STRIMZI_JMX_ENABLED") == "true" {
		return nil, errors.New("spec.kafka.jmxOptions asks for JMX, which Barnabas does not have: remove it, and use spec.kafka.metricsConfig")
	}
	c, err := config.Load(config.Options{File: p.file(settingsFile), Environ: p.nodeEnviron(), SecureListeners: true, Providers: p.Account.Providers()})
	if err == nil {
		err = c.CheckSecrets()
	}
	if problems, ok := errors.AsType[config.Problems](err); ok {
		return nil, problems[0] // a plugin or a Secret is named by several settings
	} else if err != nil {
		return nil, err
	}
	if p.hasApache() && !c.Broker().Metadata.NoController {
		return nil, fmt.Errorf("this node is a controller, and with this image controllers stay Apache Kafka: set %s only for pools whose one role is broker",
			enabledVariable)
	}
	if err := checkVolumes(c); err != nil {
		return nil, err
	}
	clusterID, err := p.readWord(clusterIDFile)
	if err != nil {
		return nil, err
	}
	release, err := p.readWord(releaseFile)
	if err != nil {
		return nil, err
	}
	if err := p.writeIssuerTrustStores(c); err != nil {
		return nil, err
	}
	return c, storage.FormatNew(c.Broker(), clusterID, release, stdout)
}

// checkOperatorVersion recognizes an old operator by the stores that it gives to the nodes' own listeners. Up to 0.48, its start
// script makes them. 0.49 names the certificates by a pattern.
func (p Pod) checkOperatorVersion() error {
	properties, err := p.readProperties()
	if err != nil {
		return err
	}
	for _, s := range properties {
		isOfNodes := strings.HasPrefix(s.Name, "listener.name.control") || strings.HasPrefix(s.Name, "listener.name.replication-9091.")
		isOld := strings.HasPrefix(s.Value, "/tmp/kafka/cluster.") || strings.HasSuffix(s.Value, ":*.crt}")
		if isOfNodes && isOld {
			return errors.New("the operator is too old: Barnabas needs Strimzi 0.50.1 or newer. Nothing was changed; upgrade the operator first")
		}
	}
	return nil
}

// readProperties returns the operator's settings as they are written.
func (p Pod) readProperties() ([]config.Property, error) {
	return properties.Read(p.file(settingsFile))
}

func (p Pod) readWord(name string) (string, error) {
	content, err := os.ReadFile(p.file(name))
	word := strings.TrimSpace(string(content))
	if err == nil && word == "" {
		err = fmt.Errorf("%s is empty", p.file(name))
	}
	return word, err
}

// checkVolumes makes the node's own checks of its metadata before the format, and gives advice that works under Strimzi.
func checkVolumes(c *config.Config) error {
	dir, err := node.MetadataDir(env.OS{}, c)
	if err == nil && !c.Broker().Metadata.NoController { // a broker can run under Apache Kafka's controllers
		err = node.CheckApacheDirs(env.OS{}, c.Broker(), dir)
	}
	if apache, ok := errors.AsType[*node.ApacheDirError](err); ok {
		return fmt.Errorf("%s belongs to a controller of Apache Kafka, which Barnabas does not replace under Strimzi: "+
			"nothing was changed, so set spec.kafka.image back", apache.Dir)
	}
	missing, ok := errors.AsType[*node.MissingStoreError](err)
	switch {
	case !ok:
		return err
	case missing.IsThere:
		return fmt.Errorf("the metadata of this node is in %s, and Barnabas does not move it to %s: set kraftMetadata: shared on the volume that has it",
			missing.Dir, c.Broker().MetadataLogDir)
	}
	return fmt.Errorf("the metadata of this node was in %s, and is gone: bring that volume back; "+
		"replace all volumes of this node only if the other nodes have a quorum and all its records", missing.Dir)
}
