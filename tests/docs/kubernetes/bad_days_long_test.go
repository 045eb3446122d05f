//go:build long

package kubernetes

import "strings"

// functions are those of all scripts. A client outside reaches the nodes' addresses, and no pod or Service.
const functions = `outside() { nsenter --net=/run/netns/outside barnabas "$@"; }
inside() { kubectl exec barnabas-${broker:-0} -c broker -- barnabas "$@"; }
on_nodes() { echo "10.89.0.11:$1,10.89.0.12:$1,10.89.0.13:$1"; }
upgrade() { helm upgrade barnabas deploy/helm/barnabas --reuse-values "$@"; }

# Helm's default of five minutes is too short on a busy machine. A --timeout of the caller wins.
helm() {
  case $1 in install | upgrade | rollback) command helm "$1" --timeout 20m "${@:2}" ;; *) command helm "$@" ;; esac
}

trap 'jobs -p | xargs -r kill || true' EXIT

# fails TEXT COMMAND...: the command must fail, and print the text.
fails() {
  if "${@:2}" > said 2>&1; then cat said; return 1; fi
  cat said
  grep -q "$1" said
}

# has_brokers N: the cluster is healthy, and knows no further broker.
has_brokers() {
  inside cluster status --brokers "$1" --wait 10m
  test "$(inside cluster brokers | grep -c '^ *[0-9]')" = "$1"
}

# write writes numbers to the topic kept until it is killed, and notes the time of each acknowledgement.
write() {
  set +x
  for ((n = 1; ; n++)); do
    if echo $n | outside produce kept -q --timeout 3s 2> /dev/null; then echo "$(date +%s) $n" >> acknowledged; fi
    sleep 0.1
  done
}

start_writing() {
  : > acknowledged
  write &
  writer=$!
  (set +x; for _ in $(seq 300); do [ "$(wc -l < acknowledged)" -lt 60 ] || exit 0; sleep 1; done; exit 1)
}

# has_records_before TIME: the topic has all records that were acknowledged before that time.
has_records_before() {
  outside consume kept --from-beginning --exit | sort -u > found
  awk -v bound="$(date -d "$1" +%s)" '$1 < bound { print $2 }' acknowledged | sort > wanted
  echo "$(wc -l < acknowledged) acknowledged, $(wc -l < wanted) of them before $1, $(wc -l < found) found"
  test -s wanted
  test -z "$(comm -23 wanted found)"
}

# lose_volumes N...: the pods and their volumes go at the same time.
lose_volumes() {
  kubectl delete pvc "${@/#/data-barnabas-}" --wait=false
  kubectl delete pod "${@/#/barnabas-}" --force --grace-period=0
}
`

// installPlain is a cluster without security that clients outside reach.
const installPlain = "helm install barnabas deploy/helm/barnabas " +
	"--set image.tag=TAG,security.enabled=false,external.type=NodePort,external.nodePort=$port,external.allowInsecure=true --wait"

// rollbackSteps run while clients outside go on. documented is the page's rollback.
func rollbackSteps(documented block) []block {
	return []block{
		outsideSteps[1],
		{"rollback", documented.script + "\nhas_brokers 3"},
		// The job for the declarations waits for the Secret until the upgrade fails. The new brokers get replicas in that time.
		{"failed growth", `fails 'has been rolled back' upgrade --set replicas=5 --rollback-on-failure --timeout 2m \
  --set-json 'declared.users=[{"name": "late", "passwordSecretName": "missing"}]' &
upgrading=$!
inside cluster status --brokers 5 --wait 3m
inside cluster balance --drained --execute --wait 3m --timeout 1m
inside cluster status | awk '$1 == 4 && $(NF-1) > 0' | grep .
wait $upgrading
has_brokers 3`},
		// Helm may see the pod with the wrong setting while the rollback replaces it, and then reports the rollback as failed.
		{"wrong setting", `fails 'has been rolled back\|rolling back the release' \
  upgrade --set 'config.log\.retention\.hours=three' --rollback-on-failure --timeout 2m
has_brokers 3`},
		{"rejections", `fails 'keeps three at least' upgrade --set replicas=1
fails 'security.enabled cannot change' upgrade --set security.enabled=false,external.allowInsecure=true
fails 'recover.node is set' upgrade --set recover.name=a,recover.node=0
has_brokers 3`},
	}
}

// reinstallation removes the cluster by the page's two blocks. Between them, it installs the chart on the kept volumes.
func reinstallation(uninstall, deleteData block) string {
	return `inside config describe cluster | grep 'barnabas.encryption.*true'
helm get values barnabas -o yaml > kept.yaml
install() { helm install barnabas deploy/helm/barnabas -f kept.yaml --wait "$@"; }
` + uninstall.script + `
kubectl wait --for=delete pod --all --timeout 5m
fails 'set replicas=3' install --set replicas=1
helm uninstall barnabas
install
has_brokers 3
inside consume greetings --from-beginning --exit | grep hello
` + joined([]block{uninstall, deleteData}) + `test -z "$(kubectl get pvc -o name)"
kubectl delete job,secret --all`
}

// recover grows a single broker to three, which cannot be rolled back. Then two volumes are lost, and no record may be.
func (s *scenario) recover(documented []block) {
	s.run(installPlain + `
export BARNABAS_BOOTSTRAP=$(on_nodes $port)
upgrade --set replicas=3 --wait
fails 'keeps three at least' helm rollback barnabas 1
fails 'another operation' upgrade
helm rollback barnabas 2 --wait
has_brokers 3
inside topic create kept -p 6
start_writing
lose_volumes 0 2
kill $writer
sleep 30 # by then the last broker knows that the quorum is lost. The Service must still lead to it.
kubectl wait --for=condition=Ready pod/barnabas-1 --timeout 5m
` + joined(documented) + `has_brokers 3
has_records_before tomorrow
` + removal)
}

// sites installs two releases of the same name. The second mirrors the first, which is then lost. They share the nodes, so they differ
// in their namespace and their ports.
func (s *scenario) sites(documented []block) {
	s.run(installPlain + ` --set replicas=3,external.nodePort=$((port + 50)) -n east-$namespace --create-namespace
` + installPlain + ` --set replicas=3
export BARNABAS_BOOTSTRAP=$(on_nodes $((port + 50)))
outside topic create kept -p 3
echo security.protocol=PLAINTEXT > east.properties
` + strings.Replace(documented[0].script, "EAST:PORT", "barnabas.east-$namespace:9092", 1) + `
start_writing
kubectl -n east-$namespace delete statefulset barnabas --cascade=orphan
kubectl -n east-$namespace delete pod --all --force --grace-period=0
kill $writer
kubectl delete namespace east-$namespace
` + documented[1].script + ` 2>&1 | tee failed-over
bound=$(sed -n 's/.*records after \([^ ]*\) may be missing.*/\1/p' failed-over | tail -n 1)
test -n "$bound"
export BARNABAS_BOOTSTRAP=$(on_nodes $port)
echo later | outside produce kept
has_records_before "$bound"
grep later found
` + removal)
}

// rescue keeps the volumes of a secure cluster, and loses all its Secrets.
func (s *scenario) rescue(documented []block) {
	s.run(`echo '{replicas: 3, security: {enabled: true}, declared: {users: [{name: shop}], topics: [{name: kept}]}}' > cluster.yaml
install() { helm install barnabas deploy/helm/barnabas --set image.tag=TAG -f cluster.yaml --wait; }
install
seq 100 | kubectl exec -i barnabas-0 -- barnabas produce kept
` + removal + `
kubectl wait --for=delete pod --all --timeout 5m
kubectl delete secret -l barnabas/cluster=barnabas
fails 'The Secrets are lost' install
test -z "$(kubectl get secret -l barnabas/cluster=barnabas -o name)"
sleep() { [ $SECONDS -lt 1800 ]; command sleep "$@"; }
` + joined(documented) + `has_brokers 3
test "$(inside consume kept --from-beginning --exit | wc -l)" = 100
test -z "$(inside user list | grep rescue)"
` + removal)
}

// applied changes the declarations of rendered manifests, and changes them back. documented waits for the job.
func (s *scenario) applied(documented block) {
	s.run(`apply() { # TOPICS USERS
  helm template barnabas deploy/helm/barnabas --set image.tag=TAG,security.enabled=true --set-json \
    'declared={"prune": ["shop."], "users": ['"${2:-}"'], "acls": [{"principal": "User:shop.app", "preset": "producer", "topics": ['"$1"']}]}' |
    kubectl apply -f -
}
grants() {
  ` + documented.script + `
  test "$(inside acl list | grep -o 'shop\.[op][a-z]*' | sort -u | xargs)" = "$1"
}
apply '"shop.orders"'
grants shop.orders
apply '"shop.orders", "shop.payments"' '{"name": "billing"}'
grants 'shop.orders shop.payments'
apply '"shop.orders"'
grants shop.orders

# This job waits for its Secret until it is out of date.
apply '"shop.payments"' '{"name": "late", "passwordSecretName": "late"}'
apply '"shop.orders"'
kubectl create secret generic late --from-literal=password=$(openssl rand -hex 16)
sleep 30
grants shop.orders

kubectl delete secret -l barnabas/cluster=barnabas
kubectl delete job --all
job=$(apply '"shop.orders"' | grep -o 'job.batch/barnabas-secrets-[0-9a-f]*')
kubectl wait --for=condition=Failed $job --timeout 10m
test -z "$(kubectl get secret -l barnabas/cluster=barnabas -o name)"`)
}

// forgottenValues turns the security of one broker on. An upgrade without the values must not turn it off.
const forgottenValues = `helm install barnabas deploy/helm/barnabas --set image.tag=TAG,security.enabled=false --wait
upgrade --set security.enabled=true --wait
fails 'security.enabled has no default' helm upgrade barnabas deploy/helm/barnabas --set image.tag=TAG
fails 'values were probably not passed.*less protection' helm upgrade barnabas deploy/helm/barnabas --set image.tag=TAG,security.enabled=false
has_brokers 1
` + removal
