//go:build long

package kubernetes

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

const (
	javaClient = "4.4.0"
	// gatewayAPI has the definitions of Gateway and TLSRoute.
	gatewayAPI = "sigs.k8s.io/gateway-api@v1.5.1"
)

// wayIn is one value of external.type.
type wayIn struct {
	values    string // added to those of the page
	bootstrap string
	prepare   string // script that runs before Traefik
	provider  string // Traefik's flag; empty: no proxy
}

var waysIn = map[string]wayIn{
	"NodePort": {bootstrap: "10.89.0.2:30092"},
	"TLSRoute": {
		values:    "external.type=TLSRoute,external.domain=kafka.example.com,external.parentRefs[0].name=kafka",
		bootstrap: "barnabas.kafka.example.com:443",
		provider:  "--providers.kubernetesgateway",
		prepare: `kubectl apply --server-side -f gateway-api/config/crd/standard
kubectl wait --for=condition=Established crd --all
kubectl apply -f - <<END
{apiVersion: gateway.networking.k8s.io/v1, kind: GatewayClass, metadata: {name: traefik}, spec: {controllerName: traefik.io/gateway-controller}}
END
kubectl apply -f - <<END
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: kafka}
spec: {gatewayClassName: traefik, listeners: [{name: kafka, port: 443, protocol: TLS, tls: {mode: Passthrough}}]}
END`,
	},
	"Ingress": {
		values:    "external.type=Ingress,external.domain=kafka.example.com,external.ingressClassName=nginx",
		bootstrap: "barnabas.kafka.example.com:443",
		provider:  "--providers.kubernetesingressnginx",
		prepare: `kubectl apply -f - <<END
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: k8s.io/ingress-nginx}}
END`,
	},
}

// openConsole gets the token of the console's login form.
const openConsole = `console=https://barnabas-console.default.svc:9645
browse() { curl -sS -L --cacert ca.crt -b cookies -c cookies "$@"; }
token=$(browse $console | sed -n 's/.*name="token" value="\([^"]*\)".*/\1/p')
`

// webChecks opens the console and the registry through their Services, and looks at the rack.
const webChecks = openConsole + `browse $console/login -d "token=$token&next=/topics&user=shop" --data-urlencode password@password | grep -c shop.orders
test "$(curl -sS --cacert ca.crt -o /dev/null -w '%{http_code}' https://barnabas-http.default.svc:8081/subjects)" = 401
kubectl exec barnabas-0 -- barnabas cluster brokers | grep -c zone-a`

// outsideSteps run while the clients go on. The second one must not restart the brokers that exist.
var outsideSteps = []block{
	{"rolling update", `helm upgrade barnabas deploy/helm/barnabas --reuse-values --set 'config.log\.retention\.hours=48' --wait`},
	{"growth to five", `before=$(kubectl get pod barnabas-2 -o jsonpath={.metadata.uid})
helm upgrade barnabas deploy/helm/barnabas --reuse-values --set replicas=5 --wait
test "$before" = "$(kubectl get pod barnabas-2 -o jsonpath={.metadata.uid})"
kubectl exec barnabas-0 -- barnabas cluster balance --execute --wait 5m
kubectl exec barnabas-0 -- barnabas cluster elect --execute`},
	{"back to three", "helm upgrade barnabas deploy/helm/barnabas --reuse-values --set replicas=3 --wait --timeout 10m"},
}

// outside installs the page's cluster for clients outside, and changes it while a Java and a librdkafka client write and read from
// another network. The blocks after the installation run under that load, and then the steps.
func (n *node) outside(t *testing.T, way wayIn, all, steps []block) {
	jars, jarsErr := n.cache.ClientJars(javaClient)
	python, pythonErr := n.cache.Librdkafka()
	if err := errors.Join(jarsErr, pythonErr); err != nil {
		t.Fatal(err)
	}
	install := all[0].script
	if way.provider != "" {
		n.startTraefik(t, way)
		install = strings.Replace(install, "-f cluster.yaml", "-f cluster.yaml --set '"+way.values+"'", 1)
	}
	n.run(t, install+"\n"+all[1].script+"\n"+webChecks, n.now)
	sources := filepath.Join(n.cache.Root, "tests/docs/kubernetes")
	client := func(command ...string) []string {
		return append(append([]string{"nsenter", "--net=/run/netns/outside"}, command...), way.bootstrap)
	}
	n.underLoad(t, slices.Concat(all[2:], steps),
		client("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", filepath.Join(jars, "*"), filepath.Join(sources, "Outside.java")),
		client("env", "PYTHONPATH="+python, "python3", filepath.Join(sources, "outside.py")))
	n.run(t, removal, "")
}

// startTraefik runs the proxy on the node, where it reads the chart's routes from Kubernetes.
func (n *node) startTraefik(t *testing.T, way wayIn) {
	download := exec.Command("go", "mod", "download", "-json", gatewayAPI)
	download.Dir = n.dir // outside of our module
	out, err := download.Output()
	var module struct{ Dir string }
	if err := errors.Join(err, json.Unmarshal(out, &module)); err != nil {
		t.Fatalf("download %s: %v\n%s", gatewayAPI, err, out)
	}
	if err := os.Symlink(module.Dir, filepath.Join(n.dir, "gateway-api")); err != nil && !errors.Is(err, os.ErrExist) {
		t.Fatal(err)
	}
	n.run(t, way.prepare, "")
	traefik := visible(n.enter, "traefik", "--entrypoints.kafka.address=:443", "--global.checknewversion=false", way.provider)
	if err := traefik.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		traefik.Process.Signal(syscall.SIGTERM)
		traefik.Wait()
	})
}
