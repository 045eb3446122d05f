package peers

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

const (
	flinkRegistry   = "2.3.0" // contains Confluent's Java client 7.5.3
	confluentNode   = "1.10.1"
	kafkaJSRegistry = "4.1.0"
	pythonRegistry  = "2.6.1"
)

// JavaSchemaClient compiles a Java program of the repository against Confluent's client of schema registries, and returns the
// class path to run it with.
func (c *Cache) JavaSchemaClient(source string) (classPath string, err error) {
	libs, err := c.maven("java-schema-client-"+flinkRegistry, "schema-client.xml", flinkRegistry)
	if err != nil {
		return "", err
	}
	return c.javaProgram(libs, flinkRegistry, source)
}

// NodeSchemaClients returns a folder whose node_modules holds the serializers of Confluent and of KafkaJS.
func (c *Cache) NodeSchemaClients() (string, error) {
	return c.npm("node-schema-clients", "@confluentinc/schemaregistry@"+confluentNode, "@kafkajs/confluent-schema-registry@"+kafkaJSRegistry)
}

// PythonRegistryClient returns a folder for PYTHONPATH that holds python-schema-registry-client.
func (c *Cache) PythonRegistryClient() (string, error) {
	return c.pip("python-schema-registry-client-"+pythonRegistry, "", nil, "python-schema-registry-client=="+pythonRegistry)
}

// Karapace is an installed Karapace: a Python of 3.12 or later that can import it. tests/compat/schemas/install-karapace.sh makes one.
type Karapace struct{ Python string }

// StartRegistry starts Karapace's schema registry for a broker, and returns when it listens on a port of 127.0.0.1.
func (k Karapace) StartRegistry(b *Broker, port int) (*Process, error) {
	return k.start(b, port, "karapace", "KARAPACE_KARAPACE_REGISTRY=true", "KARAPACE_WAITING_TIME_BEFORE_ACTING_AS_MASTER_MS=100")
}

// StartProxy does the same for its REST proxy, which uses the registry at another port.
func (k Karapace) StartProxy(b *Broker, port, registryPort int) (*Process, error) {
	return k.start(b, port, "karapace.kafka_rest_apis", "KARAPACE_KARAPACE_REST=true",
		"KARAPACE_REGISTRY_HOST=127.0.0.1", "KARAPACE_REGISTRY_PORT="+strconv.Itoa(registryPort))
}

func (k Karapace) start(b *Broker, port int, module string, env ...string) (*Process, error) {
	env = append(env, "KARAPACE_BOOTSTRAP_URI="+b.Addr, "KARAPACE_PORT="+strconv.Itoa(port),
		"KARAPACE_ADVERTISED_HOSTNAME=127.0.0.1", "KARAPACE_LOG_LEVEL=WARNING")
	p, err := startProcess(filepath.Join(b.Options.Dir, module+".log"), b.Options.Dir, env, k.Python, "-m", module)
	if err != nil {
		return nil, err
	}
	if err := p.waitForPort("127.0.0.1:"+strconv.Itoa(port), 10*time.Minute); err != nil {
		p.Kill()
		return nil, err
	}
	return p, nil
}

// ErrOldPython means that Karapace cannot be installed.
var ErrOldPython = errors.New("installing Karapace needs Python 3.12 or micromamba")

// Karapace clones Karapace from GitHub, and installs it with the script install-karapace.sh at the given path.
func (c *Cache) Karapace(script string) (Karapace, error) {
	text, err := os.ReadFile(script)
	if err != nil {
		return Karapace{}, err
	}
	dir, err := c.install("karapace", string(text), func(dir string) error {
		python := "python3"
		if run(dir, python, "-c", "import sys; assert sys.version_info >= (3, 12)") != nil {
			if !tools.HaveMicromamba() {
				return ErrOldPython
			}
			prefix := filepath.Join(dir, "python")
			python = filepath.Join(prefix, "bin", "python")
			err := run(dir, "micromamba", "create", "--quiet", "--yes", "--prefix", prefix, "--override-channels", "--channel", "conda-forge", "python=3.12")
			if err != nil {
				return err
			}
		}
		clone := filepath.Join(dir, "clone")
		if err := run(dir, "git", "clone", "--quiet", "--bare", "https://github.com/Aiven-Open/karapace", clone); err != nil {
			return err
		}
		return run(".", "env", "PYTHON="+python, "bash", script, clone, filepath.Join(dir, "venv"))
	})
	return Karapace{Python: filepath.Join(dir, "venv", "bin", "python")}, err
}
