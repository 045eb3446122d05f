package peers

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// Versions of everything that is not Apache Kafka. A new one is one line here.
const (
	kafkaPythonNewest = "3.0.12"
	kafkaPythonOld    = "0.9.4"
	kafkaJS           = "2.2.4"
	aiokafka          = "0.15.0"
	platformatic      = "1.35.0"
	pythonGSSAPI      = "1.12.0"
	confluentKafka    = "2.16.2" // contains librdkafka
	pytest            = "8.4.2"
)

// Jars returns the folder with Apache Kafka's broker and tools of a version, as jars.
func (c *Cache) Jars(version string) (string, error) {
	return c.maven("kafka-"+version, "broker.xml", version)
}

// ClientJars returns the folder with Apache's Java client of a version, as jars.
func (c *Cache) ClientJars(version string) (string, error) {
	pom := "client.xml"
	if strings.HasPrefix(version, "0.10.") {
		pom = "client-0.10.xml"
	}
	return c.maven("java-client-"+version, pom, version)
}

func (c *Cache) maven(name, pom, version string) (string, error) {
	if err := c.need("java"); err != nil {
		return "", err
	}
	data, key, err := c.source(filepath.Join("internal/testkit/peers/maven", pom))
	if err != nil {
		return "", err
	}
	if !c.installed(name, key+" "+version) {
		if err := c.need("mvn"); err != nil {
			return "", err
		}
	}
	dir, err := c.install(name, key+" "+version, func(dir string) error {
		if err := os.WriteFile(filepath.Join(dir, "pom.xml"), data, 0o644); err != nil {
			return err
		}
		return run(dir, "mvn", "-q", "-B", "-Dpeer.version="+version, "dependency:copy-dependencies",
			"-DincludeScope=runtime", "-DoutputDirectory=libs")
	})
	return filepath.Join(dir, "libs"), err
}

// JavaAdapter compiles the Java adapter against one client version and returns the class
// path to run it with.
func (c *Cache) JavaAdapter(version string) (classPath string, err error) {
	libs, err := c.ClientJars(version)
	if err != nil {
		return "", err
	}
	if err := c.need("javac"); err != nil {
		return "", err
	}
	sources := []string{"Adapter.java", "Producing.java", "Consuming.java"}
	if version == "0.8.2.2" {
		// Its consumer is an unfinished sketch of another interface.
		sources = []string{"Adapter.java", "Producing.java"}
	}
	if major, _, _ := strings.Cut(version, "."); major >= "3" {
		sources = append(sources, "Transforming.java", "Application.java")
	}
	keys := version
	args := []string{"-nowarn", "-Xlint:none", "-cp", filepath.Join(libs, "*"), "-d", "."}
	for _, s := range sources {
		path := filepath.Join("tests/compat/interop/adapters/java", s)
		_, key, err := c.source(path)
		if err != nil {
			return "", err
		}
		keys += " " + key
		args = append(args, filepath.Join(c.Root, path))
	}
	dir, err := c.install("java-adapter-"+version, keys, func(dir string) error {
		return run(dir, "javac", args...)
	})
	return dir + ":" + filepath.Join(libs, "*"), err
}

// JavaStreams compiles a Java program of the repository against Kafka Streams of a version, which brings
// the clients and a logger that writes to standard error, and returns the class path to run it with.
func (c *Cache) JavaStreams(version, source string) (classPath string, err error) {
	libs, err := c.maven("java-streams-"+version, "streams.xml", version)
	if err != nil {
		return "", err
	}
	return c.javaProgram(libs, version, source)
}

// JavaSpring is [Cache.JavaStreams] with Spring for Apache Kafka too.
func (c *Cache) JavaSpring(version, source string) (classPath string, err error) {
	libs, err := c.maven("java-spring-"+version, "spring.xml", version)
	if err != nil {
		return "", err
	}
	return c.javaProgram(libs, version, source)
}

// JavaWithBroker compiles a Java program of the repository against the jars of Apache Kafka's broker, and returns the class
// path to run it with.
func (c *Cache) JavaWithBroker(version, source string) (classPath string, err error) {
	libs, err := c.Jars(version)
	if err != nil {
		return "", err
	}
	return c.javaProgram(libs, version, source)
}

// javaProgram compiles one file of the repository against the jars in a folder, and returns the class path to run it with.
func (c *Cache) javaProgram(libs, version, source string) (classPath string, err error) {
	if err := c.need("javac"); err != nil {
		return "", err
	}
	_, key, err := c.source(source)
	if err != nil {
		return "", err
	}
	name := strings.ToLower(strings.TrimSuffix(filepath.Base(source), ".java"))
	dir, err := c.install("java-"+name+"-"+version, key+" "+version, func(dir string) error {
		return run(dir, "javac", "-nowarn", "-Xlint:none", "-cp", filepath.Join(libs, "*"), "-d", ".", filepath.Join(c.Root, source))
	})
	return dir + ":" + filepath.Join(libs, "*"), err
}

// KafkaPython returns a folder for PYTHONPATH that holds the newest kafka-python and the
// codecs it can use.
func (c *Cache) KafkaPython() (string, error) {
	return c.pip("kafka-python-"+kafkaPythonNewest, "", nil,
		"kafka-python=="+kafkaPythonNewest, "python-snappy", "lz4", "zstandard")
}

// Librdkafka returns a folder for PYTHONPATH that holds librdkafka with its Python client.
func (c *Cache) Librdkafka() (string, error) {
	return c.pip("confluent-kafka-"+confluentKafka, "", nil, "confluent-kafka=="+confluentKafka)
}

// Pytest returns a folder for PYTHONPATH that holds pytest.
func (c *Cache) Pytest() (string, error) {
	return c.pip("pytest-"+pytest, "", nil, "pytest=="+pytest)
}

// SchemaClient returns a folder for PYTHONPATH that holds librdkafka's Python client with the serializers for all formats
// and the client of schema registries that they use.
func (c *Cache) SchemaClient() (string, error) {
	return c.pip("confluent-kafka-schemas-"+confluentKafka, "", nil, "confluent-kafka[avro,json,protobuf,schemaregistry]=="+confluentKafka)
}

// PythonGSSAPI returns a folder for PYTHONPATH that holds what kafka-python needs for
// Kerberos. It is built against MIT's library.
func (c *Cache) PythonGSSAPI() (string, error) {
	name, packages := "python-gssapi-"+pythonGSSAPI, "gssapi=="+pythonGSSAPI
	if !c.installed(name, packages) {
		if err := c.need("gcc", "C headers", "krb5-config", "Python headers"); err != nil {
			return "", err
		}
	}
	return c.pip(name, "", nil, packages)
}

// Kerberos makes sure that MIT's key distribution center and its tools are installed, and
// what librdkafka needs to speak with it.
func (c *Cache) Kerberos() error {
	return c.need("krb5kdc", "kdb5_util", "kadmin.local", "kinit", tools.GSSAPIModule)
}

// KeyTools makes sure that openssl and keytool are installed.
func (c *Cache) KeyTools() error {
	return c.need("openssl", "keytool")
}

// KafkaPythonOld returns a folder for PYTHONPATH that holds kafka-python 0.9.4 of 2015,
// with the two changes that make it load on a Python of today: a parameter named async,
// which has become a keyword, and generators that end by raising StopIteration, which has
// become an error.
func (c *Cache) KafkaPythonOld() (string, error) {
	return c.pip("kafka-python-"+kafkaPythonOld, "2", func(dir string) error {
		for _, name := range []string{"base.py", "simple.py", "keyed.py"} {
			path := filepath.Join(dir, "kafka/producer", name)
			if err := renameAsync(path); err != nil {
				return err
			}
		}
		return replaceInFile(filepath.Join(dir, "kafka/protocol.py"), "raise StopIteration()", "return")
	}, "kafka-python=="+kafkaPythonOld, "six", "python-snappy")
}

func (c *Cache) pip(name, key string, after func(dir string) error, packages ...string) (string, error) {
	key += strings.Join(packages, " ")
	needs := []string{"python3"}
	if !c.installed(name, key) {
		needs = append(needs, "pip")
	}
	if err := c.need(needs...); err != nil {
		return "", err
	}
	return c.install(name, key, func(dir string) error {
		args := append([]string{"-m", "pip", "install", "-q", "--no-warn-script-location", "--target", dir}, packages...)
		if err := run("", "python3", args...); err != nil {
			return err
		}
		if after == nil {
			return nil
		}
		return after(dir)
	})
}

func renameAsync(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	// As a whole word only: async_, _async and is_async are names already.
	var out strings.Builder
	text := string(data)
	for {
		i := strings.Index(text, "async")
		if i < 0 {
			break
		}
		end := i + len("async")
		out.WriteString(text[:end])
		before := i > 0 && isWord(text[i-1])
		after := end < len(text) && isWord(text[end])
		if !before && !after {
			out.WriteString("_")
		}
		text = text[end:]
	}
	out.WriteString(text)
	return os.WriteFile(path, []byte(out.String()), 0o644)
}

func isWord(b byte) bool {
	return b == '_' || (b >= '0' && b <= '9') || (b >= 'a' && b <= 'z') || (b >= 'A' && b <= 'Z')
}

func replaceInFile(path, old, new string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if !strings.Contains(string(data), old) {
		return fmt.Errorf("%s: nothing to change: no %q in it", path, old)
	}
	return os.WriteFile(path, []byte(strings.ReplaceAll(string(data), old, new)), 0o644)
}

// KafkaJS returns a folder whose node_modules holds KafkaJS and codecs for it.
func (c *Cache) KafkaJS() (string, error) {
	return c.npm("kafkajs-"+kafkaJS, "kafkajs@"+kafkaJS, "kafkajs-snappy@1.1.0", "lz4js@0.2.0", "@bokuweb/zstd-wasm@0.0.27")
}

func (c *Cache) npm(name string, packages ...string) (string, error) {
	if err := c.need("node"); err != nil {
		return "", err
	}
	key := strings.Join(packages, " ")
	if !c.installed(name, key) {
		if err := c.need("npm"); err != nil {
			return "", err
		}
	}
	return c.install(name, key, func(dir string) error {
		if err := os.WriteFile(filepath.Join(dir, "package.json"), []byte(`{"private":true}`), 0o644); err != nil {
			return err
		}
		return run(dir, "npm", append([]string{"install", "--no-audit", "--no-fund", "--silent"}, packages...)...)
	})
}

// GoClients builds the adapter of the Go clients and returns the program. Go's own build
// cache knows what is up to date.
func (c *Cache) GoClients() (string, error) {
	out := filepath.Join(c.Root, "bin", "goclients-tests") // not in the cache, see Barnabas
	return out, run(filepath.Join(c.Root, "tests/compat/interop/goclients"), "go", "build", "-o", out, ".")
}

// Kcat makes sure that kcat is installed and returns the program.
func (c *Cache) Kcat() (string, error) {
	return "kcat", c.need("kcat")
}

// BarnabasOf builds the broker of an earlier revision of this tree, and returns the program. Revision is what git understands, or the path of
// a program that is built already. An error that wraps [ErrNoRevision] says that the clone does not have it.
func (c *Cache) BarnabasOf(revision string) (string, error) {
	if info, err := os.Stat(revision); err == nil && info.Mode().IsRegular() {
		return filepath.Abs(revision)
	}
	commit, err := c.git("rev-parse", "--verify", "--quiet", revision+"^{commit}")
	if err != nil {
		return "", fmt.Errorf("%w %s", ErrNoRevision, revision)
	}
	dir, err := c.install("barnabas-"+commit, commit, func(dir string) error {
		sources := filepath.Join(dir, "sources")
		if err := os.Mkdir(sources, 0o755); err != nil {
			return err
		}
		if _, err := c.git("archive", "--output", sources+".tar", commit); err != nil {
			return err
		}
		if err := run(sources, "tar", "-xf", sources+".tar"); err != nil {
			return err
		}
		cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-o", filepath.Join(dir, "barnabas"), "./cmd/barnabas")
		cmd.Dir, cmd.Env = sources, append(os.Environ(), "CGO_ENABLED=0")
		msg, err := cmd.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("build ./cmd/barnabas of %s: %w\n%s", revision, err, tail(msg, 4000))
		}
		return errors.Join(err, os.RemoveAll(sources), os.Remove(sources+".tar"))
	})
	return filepath.Join(dir, "barnabas"), err
}

// EarlierRevision is what the tests of upgrades install first. After a release it is the release's tag.
const EarlierRevision = "b6c2d1b16ce142e4f56137828a59d2b852c95846"

// ErrNoRevision says that a revision is not in this clone: it may be a shallow one.
var ErrNoRevision = errors.New("this clone does not have the revision")

// git runs git in this tree, and returns what it prints.
func (c *Cache) git(args ...string) (string, error) {
	cmd := exec.Command("git", args...)
	cmd.Dir = c.Root
	out, err := cmd.Output()
	if err != nil {
		var failed *exec.ExitError
		if errors.As(err, &failed) {
			err = fmt.Errorf("git %s: %w: %s", args[0], err, failed.Stderr)
		}
	}
	return strings.TrimSpace(string(out)), err
}
