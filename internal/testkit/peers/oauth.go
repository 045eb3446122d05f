//go:build peers

package peers

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

const (
	strimziOAuth = "0.18.1"
	keycloak     = "26.5.6"
)

func (c *Cache) strimziOAuthJars() (string, error) {
	return c.maven("strimzi-oauth-"+strimziOAuth, "strimzi-oauth.xml", strimziOAuth)
}

// AddStrimziOAuth is like [Cache.ForLongRun] for Apache Kafka 4, and adds Strimzi's OAuth to the class path.
func (c *Cache) AddStrimziOAuth(kind Kind, options *BrokerOptions) error {
	if err := c.ForLongRun(kind, options); err != nil {
		return err
	}
	libs, err := c.strimziOAuthJars()
	options.classPath += ":" + filepath.Join(libs, "*")
	return err
}

// JavaWithStrimziOAuth is like [Cache.JavaWithBroker] for the jars of Strimzi's OAuth.
func (c *Cache) JavaWithStrimziOAuth(source string) (classPath string, err error) {
	libs, err := c.strimziOAuthJars()
	if err != nil {
		return "", err
	}
	return c.javaProgram(libs, strimziOAuth, source)
}

// StartKeycloak starts Keycloak until the test ends, and returns its URL when it listens. Each realm is a JSON document, by its name.
func (c *Cache) StartKeycloak(t testing.TB, certificate, key string, realms map[string]string) string {
	t.Helper()
	libs, err := c.maven("keycloak-"+keycloak, "keycloak.xml", keycloak)
	if err != nil {
		t.Fatal(err)
	}
	jvm := "JAVA_OPTS=" + strings.Join(ToolJVM, " ") + " -Xmx768m"
	built, err := c.install("keycloak-built", keycloak, func(dir string) error {
		if err := run(dir, "tar", "--strip-components=1", "-xf", filepath.Join(libs, "keycloak-quarkus-dist-"+keycloak+".tar.gz")); err != nil {
			return err
		}
		return run(dir, "env", jvm, "bin/kc.sh", "build", "--db=dev-mem")
	})
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	imports := filepath.Join(home, "data", "import")
	err = errors.Join(os.CopyFS(home, os.DirFS(built)), mkdirs(imports))
	for name, realm := range realms {
		err = errors.Join(err, os.WriteFile(filepath.Join(imports, name+"-realm.json"), []byte(realm), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	port := HoldPort(t)
	url := "https://localhost:" + strconv.Itoa(port)
	// kc.sh would fork the JVM, which would then outlive the test.
	serveDuringTest(t, port, "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx768m", "-Dkc.home.dir="+home,
		"-Djava.util.concurrent.ForkJoinPool.common.threadFactory=io.quarkus.bootstrap.forkjoin.QuarkusForkJoinWorkerThreadFactory",
		"-Djava.util.logging.manager=org.jboss.logmanager.LogManager", "-jar", filepath.Join(home, "lib", "quarkus-run.jar"),
		"start", "--optimized", "--import-realm", "--cache=local", "--hostname="+url,
		"--http-host=127.0.0.1", "--https-port="+strconv.Itoa(port), "--https-certificate-file="+certificate, "--https-certificate-key-file="+key)
	return url
}

// StartKubernetesAPI starts etcd and kube-apiserver with RBAC until the test ends, and returns the URL when it listens. The key also
// signs the tokens of service accounts.
func StartKubernetesAPI(t testing.TB, certificate, key, issuer, adminToken string) string {
	t.Helper()
	bin := tools.FromCondaForge(t, "kubernetes-server=1.34", "etcd")
	users := filepath.Join(t.TempDir(), "users.csv")
	if err := os.WriteFile(users, []byte(adminToken+",admin,admin,system:masters\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	etcdPort, port := HoldPort(t), HoldPort(t)
	etcd := "http://" + loopbackAddress(etcdPort)
	serveDuringTest(t, etcdPort, filepath.Join(bin, "etcd"), "--unsafe-no-fsync", "--listen-client-urls="+etcd, "--advertise-client-urls="+etcd,
		"--listen-peer-urls=http://"+HoldAddress(t))
	serveDuringTest(t, port, filepath.Join(bin, "kube-apiserver"), "--etcd-servers="+etcd, "--bind-address=127.0.0.1", "--secure-port="+strconv.Itoa(port),
		"--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--tls-cert-file="+certificate, "--tls-private-key-file="+key,
		"--service-account-issuer="+issuer, "--service-account-key-file="+key, "--service-account-signing-key-file="+key,
		"--token-auth-file="+users, "--authorization-mode=RBAC", "--feature-gates=WatchList=false")
	return "https://localhost:" + strconv.Itoa(port)
}

func serveDuringTest(t testing.TB, port int, program string, args ...string) {
	t.Helper()
	dir := t.TempDir()
	p, err := startProcess(filepath.Join(dir, "log"), dir, nil, program, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	if err := p.waitForPort(loopbackAddress(port), 30*time.Minute); err != nil {
		t.Fatal(err)
	}
}
