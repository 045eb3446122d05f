//go:build long

package kubernetes

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

const (
	javaClient = "4.4.0"
	// gatewayAPI has the definitions of Gateway and TLSRoute.
	gatewayAPI = "sigs.k8s.io/gateway-api@v1.5.1"
)

// wayIn is one value of external.type.
type wayIn struct {
	values    string // added to those of the page
	bootstrap string // empty: the node ports
	prepare   string // script that runs before Traefik
	provider  string // Traefik's flag; empty: no proxy
}

var waysIn = map[string]wayIn{
	"NodePort": {values: "external.nodePort=$port"},
	"TLSRoute": {
		values:    "external.type=TLSRoute,external.domain=kafka.example.com,external.parentRefs[0].name=kafka",
		bootstrap: "barnabas.kafka.example.com:443",
		provider:  "--providers.kubernetesgateway",
		prepare: `kubectl apply --server-side -f gateway-api/config/crd/standard
kubectl wait --for=condition=Established crd --all --timeout 5m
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
		values:    "external.type=Ingress,external.domain=kafka.example.com,external.ingressClassName=nginx,external.port=8443",
		bootstrap: "barnabas.kafka.example.com:8443",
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
kubectl exec barnabas-0 -- barnabas cluster brokers | grep -o 'zone-[abc]' | sort -u | wc -l | grep 3`

// outsideSteps run while the clients go on. The second one must not restart the brokers that exist.
var outsideSteps = []block{
	{"rolling update", `helm upgrade barnabas deploy/helm/barnabas --reuse-values --set 'config.log\.retention\.hours=48' --wait`},
	{"growth to five", `before=$(kubectl get pod barnabas-2 -o jsonpath={.metadata.uid})
helm upgrade barnabas deploy/helm/barnabas --reuse-values --set replicas=5 --wait
test "$before" = "$(kubectl get pod barnabas-2 -o jsonpath={.metadata.uid})"
kubectl exec barnabas-0 -- barnabas cluster balance --execute --wait 10m --timeout 1m
kubectl exec barnabas-0 -- barnabas cluster elect --execute --timeout 1m`},
	{"back to three", "helm upgrade barnabas deploy/helm/barnabas --reuse-values --set replicas=3 --wait --timeout 10m"},
}

// outside installs the page's cluster for clients outside, and changes it while a Java and a librdkafka client write and read from
// another network. The blocks after the installation run under that load, and then the steps.
func (s *scenario) outside(way wayIn, all, steps []block) {
	jars, jarsErr := s.cache.ClientJars(javaClient)
	python, pythonErr := s.cache.Librdkafka()
	if err := errors.Join(jarsErr, pythonErr); err != nil {
		s.t.Fatal(err)
	}
	install := strings.Replace(all[0].script, "-f cluster.yaml", `-f cluster.yaml --set "`+way.values+`"`, 1)
	bootstrap := cmp.Or(way.bootstrap, fmt.Sprintf("10.89.0.11:%[1]d,10.89.0.12:%[1]d,10.89.0.13:%[1]d", s.nodePort))
	if way.provider != "" {
		s.startTraefik(way)
	}
	s.run(install + "\n" + all[1].script + "\n" + webChecks)
	sources := filepath.Join(s.cache.Root, "tests/docs/kubernetes")
	client := func(command ...string) []string {
		return append(append([]string{"nsenter", "--net=/run/netns/outside"}, command...), bootstrap)
	}
	s.underLoad(slices.Concat(all[2:], steps),
		client("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", filepath.Join(jars, "*"), filepath.Join(sources, "Outside.java")),
		client("env", "PYTHONPATH="+python, "python3", filepath.Join(sources, "outside.py")))
	s.run(removal)
}

// startTraefik runs the proxy beside the control plane, where it reads the chart's routes from Kubernetes.
func (s *scenario) startTraefik(way wayIn) {
	download := exec.Command("go", "mod", "download", "-json", gatewayAPI)
	download.Dir = s.dir // outside of our module
	out, err := download.Output()
	var module struct{ Dir string }
	if err := errors.Join(err, json.Unmarshal(out, &module)); err != nil {
		s.t.Fatalf("download %s: %v\n%s", gatewayAPI, err, out)
	}
	symlink(s.t, module.Dir, filepath.Join(s.dir, "gateway-api"))
	s.run(way.prepare)
	_, port, _ := strings.Cut(way.bootstrap, ":")
	traefik := s.command("traefik", "--entrypoints.kafka.address=:"+port, "--global.checknewversion=false", way.provider)
	if err := traefik.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		traefik.Process.Signal(syscall.SIGTERM)
		traefik.Wait()
	})
}
