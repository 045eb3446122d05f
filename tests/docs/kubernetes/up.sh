#!/bin/bash
# Starts a Kubernetes with three nodes in three zones, for tests. Run it as root. The package comment explains it.
. "$(dirname "$0")/common.sh"
version=1.34

install_programs() {
  local missing=() p
  for p in containerd runc containernetworking-plugins nftables busybox-static openssl iproute2; do
    dpkg -s "$p" > /dev/null 2>&1 || missing+=("$p")
  done
  if [ ${#missing[@]} -gt 0 ]; then
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "${missing[@]}" > "$dir/apt.log"
  fi
  [ -x "$dir/env/bin/minio" ] || micromamba create -q -y -p "$dir/env" -c conda-forge \
    "kubernetes-server=$version" "kubernetes-node=$version" "kubernetes-client=$version" kubernetes-helm etcd coredns traefik minio-server > "$dir/conda.log"
}

# certificates and the file with which everything here logs in, as administrator
make_certificates() {
  mkdir -p "$state/pki" && cd "$state/pki"
  openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -subj /CN=test -days 365 2> /dev/null
  local name
  for name in server admin; do
    openssl req -newkey rsa:2048 -nodes -keyout $name.key -out $name.csr -subj "/O=system:masters/CN=$name" 2> /dev/null
    openssl x509 -req -in $name.csr -CA ca.crt -CAkey ca.key -CAcreateserial -out $name.crt -days 365 2> /dev/null \
      -extfile <(echo "subjectAltName=IP:127.0.0.1,IP:$control_ip,IP:10.96.0.1,DNS:localhost,DNS:kubernetes.default.svc")
  done
  openssl genrsa -out accounts.key 2048 2> /dev/null
  openssl rsa -in accounts.key -pubout -out accounts.pub 2> /dev/null
  kubectl config set-cluster test --server=https://$control_ip:6443 --certificate-authority=ca.crt --embed-certs > /dev/null
  kubectl config set-credentials admin --client-certificate=admin.crt --client-key=admin.key --embed-certs > /dev/null
  kubectl config set-context test --cluster=test --user=admin > /dev/null
  kubectl config use-context test > /dev/null
}

# an image with Debian's static busybox: the pause container of each pod, and a client with a shell
make_image() {
  mkdir -p "$state/image/root/bin" && cd "$state/image"
  mkdir -m 1777 root/tmp
  cp "$(command -v busybox)" root/bin/busybox
  local tool
  for tool in $(busybox --list); do [ "$tool" = busybox ] || ln -s busybox "root/bin/$tool"; done
  tar --owner=0 --group=0 -cf layer.tar -C root .
  cat > config.json <<END
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {"Env": ["PATH=/bin"], "Cmd": ["sleep", "1000000000"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -d' ' -f1)"]}}
END
  echo '[{"Config": "config.json", "RepoTags": ["busybox:test"], "Layers": ["layer.tar"]}]' > manifest.json
  mkdir -p ../images
  tar -cf ../images/busybox.tar manifest.json config.json layer.tar
}

write_configuration() {
  cat > "$state/containerd.toml" <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "docker.io/library/busybox:test"
  restrict_oom_score_adj = true
  disable_apparmor = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "/run/cni.d"
END
  cat > "$state/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: false}, webhook: {enabled: false}, x509: {clientCAFile: $state/pki/ca.crt}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
clusterDomain: cluster.local
clusterDNS: [$dns_ip]
resolvConf: ""
failSwapOn: false
oomScoreAdj: 0
enforceNodeAllocatable: []
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: "100Mi", nodefs.available: "0%", nodefs.inodesFree: "0%", imagefs.available: "0%"}
END
  cat > "$state/proxy.yaml" <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
clusterCIDR: $pods
clientConnection: {kubeconfig: $KUBECONFIG}
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
oomScoreAdj: 0
END
  cat > "$state/Corefile" <<END
cluster.local in-addr.arpa ip6.arpa {
  bind $control_ip
  errors
  kubernetes {
    kubeconfig $KUBECONFIG
    pods insecure
    ttl 30
  }
}
. { # nothing outside is known
  bind $control_ip
  template ANY ANY {
    rcode NXDOMAIN
  }
}
END
  printf 'nameserver %s\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n' $dns_ip > "$state/resolv.conf"
  printf '127.0.0.1 localhost\n%s control\n' $control_ip > "$state/hosts"
  echo $control_ip barnabas{,-{0..4}}.kafka.example.com >> "$state/hosts"
  cat > "$dir/enter" <<END
#!/bin/bash
# Runs a command beside the control plane: kubectl, helm, or a client that uses the cluster's names and addresses.
exec nsenter -t "\$(cat '$state/pid')" -m -n -i -u -p -W "\$PWD" -- setpriv --pdeathsig TERM \\
  env PATH='$dir/env/bin':"\$PATH" KUBECONFIG='$KUBECONFIG' K8S_DIR='$dir' K8S_INSIDE=1 "\$@"
END
  chmod +x "$dir/enter"
  cat > "$state/objects.yaml" <<END
apiVersion: v1
kind: Service
metadata: {name: kube-dns, namespace: kube-system}
spec: {clusterIP: $dns_ip, ports: [{name: dns, port: 53, protocol: UDP}, {name: dns-tcp, port: 53, protocol: TCP}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: kube-dns, namespace: kube-system, labels: {kubernetes.io/service-name: kube-dns}}
addressType: IPv4
endpoints: [{addresses: [$control_ip]}]
ports: [{name: dns, port: 53, protocol: UDP}, {name: dns-tcp, port: 53, protocol: TCP}]
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: test/volumes
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true # only the claim changes: a directory has no size
END
}

# What follows runs as the first process of the control plane's namespaces. Those of the nodes are inside them.

hide_kernel_settings() { # The kubelet would set these for the whole machine. node.sh shows it these files instead.
  local setting path
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    path=$state/sysctl/${setting%=*}
    mkdir -p "${path%/*}"; echo "${setting#*=}" > "$path"
  done
}

own_network() { # a bridge for the nodes, with no way out
  ip link set lo up
  ip link add eth0 address 02:00:00:00:00:02 type bridge
  # A machine outside Kubernetes: it reaches the addresses of the nodes and of the control plane, but no pod, Service or DNS.
  ip netns add outside
  ip link add outside master eth0 up type veth peer name eth0 netns outside
  ip -n outside addr add $outside_ip/24 dev eth0
  ip -n outside link set eth0 up
  ip -n outside link set lo up
  ip link set eth0 up
  ip addr add $control_ip/24 dev eth0
  [ ! -e /proc/sys/net/bridge/bridge-nf-call-iptables ] || echo 0 > /proc/sys/net/bridge/bridge-nf-call-iptables
  route_to_nodes 0
}

again() { while :; do "$1" || true; sleep 1; done > "$logs/$1" 2>&1 & } # a watch ends after half an hour

# gives each claim a directory on the node that the scheduler has chosen. It stays until that node is destroyed.
provision_volumes() {
  local phase class namespace name uid size node volume path
  kubectl get pvc -A --watch -o jsonpath='{.status.phase},{.spec.storageClassName},{.metadata.namespace},{.metadata.name},{.metadata.uid},{.spec.resources.requests.storage},{.metadata.annotations.volume\.kubernetes\.io/selected-node},{.spec.volumeName}{"\n"}' |
  while IFS=, read -r phase class namespace name uid size node volume; do
    [[ $phase = Pending && -n $node && -z $volume ]] || continue
    path=$state/$node/volumes/$namespace-$name-${uid%%-*}
    [ ! -e "$path" ] || continue
    mkdir -p "$path"
    kubectl create --validate=false -f - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: pvc-$uid, annotations: {pv.kubernetes.io/provisioned-by: test/volumes}}
spec:
  capacity: {storage: $size}
  accessModes: [ReadWriteOnce]
  storageClassName: $class
  persistentVolumeReclaimPolicy: Retain
  claimRef: {apiVersion: v1, kind: PersistentVolumeClaim, namespace: $namespace, name: $name, uid: $uid}
  local: {path: $path}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$node]}]}]}}
END
  done
}

run_control() {
  hostname control
  own_cgroups
  own_files "$state/control"
  mount --bind "$state/resolv.conf" /etc/resolv.conf
  mount --bind "$state/hosts" /etc/hosts
  hide_kernel_settings
  own_network
  logs=$state/control/log; mkdir -p "$logs"
  start etcd --data-dir "$state/etcd" --unsafe-no-fsync
  local pki=$state/pki
  start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=$control_ip --service-cluster-ip-range=$services \
    --authorization-mode=RBAC --client-ca-file="$pki/ca.crt" --tls-cert-file="$pki/server.crt" --tls-private-key-file="$pki/server.key" \
    --service-account-issuer=https://kubernetes.default.svc --service-account-key-file="$pki/accounts.pub" --service-account-signing-key-file="$pki/accounts.key" \
    --kubelet-client-certificate="$pki/admin.crt" --kubelet-client-key="$pki/admin.key" --kubelet-preferred-address-types=InternalIP \
    --feature-gates=WatchList=false # with an etcd before 3.4.31, that feature fails each watch that names no version
  until kubectl get --raw /readyz > /dev/null 2>&1; do sleep 2; done
  start kube-controller-manager --kubeconfig="$KUBECONFIG" --leader-elect=false --root-ca-file="$pki/ca.crt" --service-account-private-key-file="$pki/accounts.key"
  # The scheduler of 1.34.3 has left a pod Pending although its claim was bound. By default it looks again only after five minutes.
  start kube-scheduler --kubeconfig="$KUBECONFIG" --leader-elect=false --pod-max-in-unschedulable-pods-duration=5s
  kubectl create --validate=false -f "$state/objects.yaml" > "$logs/objects" 2>&1
  start coredns -conf "$state/Corefile"
  for n in 1 2 3; do "$here/node.sh" start $n; done
  start kube-proxy --config="$state/proxy.yaml" --hostname-override=node1 # it wants the name of some node
  again provision_volumes
  wait
}

if [ "${1:-}" = run-control ]; then
  export K8S_INSIDE=1
  run_control
  exit
fi
mkdir -p "$dir"
exec 9> "${TMPDIR:-/tmp}/k8s-three.lock" # open in all that is started here
flock -n 9 || { echo "A cluster runs already. down.sh stops it."; exit 1; }
rm -rf "$state"
install_programs
make_certificates
make_image
write_configuration
cp /proc/self/cgroup "$state/cgroup"
cd /
setsid unshare --mount --net --ipc --uts --pid --cgroup --fork --mount-proc "$here/up.sh" run-control > "$state/start.log" 2>&1 < /dev/null &
starter=$!
until pgrep -P $starter > "$state/pid"; do
  kill -0 $starter 2> /dev/null || { cat "$state/start.log"; exit 1; }
  sleep 0.1
done
for _ in $(seq 200); do
  kill -0 $starter 2> /dev/null || break
  if "$dir/enter" sh -c 'kubectl wait --for=condition=Ready node/node1 node/node2 node/node3 && kubectl get serviceaccount default' > /dev/null 2>&1; then
    echo "Three nodes run. Use them by $dir/enter kubectl get nodes"
    exit
  fi
  sleep 3
done
echo "The nodes are not ready. The logs are in $state/start.log and $state/*/log."
exit 1
