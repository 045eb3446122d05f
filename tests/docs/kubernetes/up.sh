#!/bin/bash
# Starts a Kubernetes with one node, for tests. All of it runs in namespaces of its own. The package comment explains it.
# Usage: up.sh [DIR]    as root. DIR keeps the programs, and the node's files while it runs; K8S_DIR names it too.
set -euo pipefail
self=$(realpath "${BASH_SOURCE[0]}")
dir=$(realpath -m "${1:-${K8S_DIR:-${TMPDIR:-/tmp}/k8s-test}}")
version=1.34
node_ip=10.89.0.2 outside_ip=10.89.0.3 dns_ip=10.96.0.10 pods=10.244.0.0/16 services=10.96.0.0/16
export PATH=$dir/env/bin:$PATH KUBECONFIG=$dir/node/pki/admin.conf
node=$dir/node

install_programs() {
  local missing=() p
  for p in containerd runc containernetworking-plugins nftables busybox-static openssl iproute2 e2fsprogs; do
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
  mkdir -p "$node/pki" && cd "$node/pki"
  openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -subj /CN=test -days 365 2> /dev/null
  local name
  for name in server admin; do
    openssl req -newkey rsa:2048 -nodes -keyout $name.key -out $name.csr -subj "/O=system:masters/CN=$name" 2> /dev/null
    openssl x509 -req -in $name.csr -CA ca.crt -CAkey ca.key -CAcreateserial -out $name.crt -days 365 2> /dev/null \
      -extfile <(echo "subjectAltName=IP:127.0.0.1,IP:$node_ip,IP:10.96.0.1,DNS:localhost,DNS:kubernetes.default.svc")
  done
  openssl genrsa -out accounts.key 2048 2> /dev/null
  openssl rsa -in accounts.key -pubout -out accounts.pub 2> /dev/null
  kubectl config set-cluster test --server=https://$node_ip:6443 --certificate-authority=ca.crt --embed-certs > /dev/null
  kubectl config set-credentials admin --client-certificate=admin.crt --client-key=admin.key --embed-certs > /dev/null
  kubectl config set-context test --cluster=test --user=admin > /dev/null
  kubectl config use-context test > /dev/null
}

# an image with Debian's static busybox: the pause container of each pod, and a client with a shell
make_image() {
  mkdir -p "$node/image/root/bin" && cd "$node/image"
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
  tar -cf ../busybox.tar manifest.json config.json layer.tar
}

write_configuration() {
  mkdir -p "$node/cni"
  cat > "$node/cni/test.conflist" <<END
{"cniVersion": "0.4.0", "name": "test", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "ranges": [[{"subnet": "$pods"}]], "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
  cat > "$node/containerd.toml" <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "docker.io/library/busybox:test"
  restrict_oom_score_adj = true
  disable_apparmor = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "$node/cni"
END
  cat > "$node/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: false}, webhook: {enabled: false}, x509: {clientCAFile: $node/pki/ca.crt}}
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
  cat > "$node/proxy.yaml" <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
clusterCIDR: $pods
clientConnection: {kubeconfig: $KUBECONFIG}
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
oomScoreAdj: 0
END
  cat > "$node/Corefile" <<END
cluster.local in-addr.arpa ip6.arpa {
  bind $node_ip
  errors
  kubernetes {
    kubeconfig $KUBECONFIG
    pods insecure
    ttl 30
  }
}
. { # nothing outside is known
  bind $node_ip
  template ANY ANY {
    rcode NXDOMAIN
  }
}
END
  printf 'nameserver %s\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n' $dns_ip > "$node/resolv.conf"
  printf '127.0.0.1 localhost\n%s node\n' $node_ip > "$node/hosts"
  echo $node_ip barnabas{,-{0..4}}.kafka.example.com >> "$node/hosts"
  cat > "$dir/enter" <<END
#!/bin/bash
# Runs a command on the node: kubectl, helm, ctr, or a client that uses the cluster's names and addresses.
exec nsenter -t "\$(cat '$node/pid')" -m -n -i -u -p -W "\$PWD" -- setpriv --pdeathsig TERM \\
  env PATH='$dir/env/bin':"\$PATH" KUBECONFIG='$KUBECONFIG' "\$@"
END
  chmod +x "$dir/enter"
  cat > "$node/objects.yaml" <<END
apiVersion: v1
kind: Service
metadata: {name: kube-dns, namespace: kube-system}
spec: {clusterIP: $dns_ip, ports: [{name: dns, port: 53, protocol: UDP}, {name: dns-tcp, port: 53, protocol: TCP}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: kube-dns, namespace: kube-system, labels: {kubernetes.io/service-name: kube-dns}}
addressType: IPv4
endpoints: [{addresses: [$node_ip]}]
ports: [{name: dns, port: 53, protocol: UDP}, {name: dns-tcp, port: 53, protocol: TCP}]
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: directory, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: test/volumes
allowVolumeExpansion: true # only the claim changes: a directory has no size
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: ext4}
provisioner: test/volumes
END
}

# What follows runs as the first process of the node's namespaces.

own_cgroups() { # the node's root cgroup is the one in which this script was started
  local type target options
  findmnt -rnt cgroup,cgroup2 -o FSTYPE,TARGET,FS-OPTIONS | while read -r type target options; do
    options=$(tr , '\n' <<< "$options" | sed -E '/^(rw|xattr|clone_children|release_agent=.*|nsdelegate|memory_recursiveprot)$/d' | paste -sd,)
    umount "$target"
    mount -t "$type" ${options:+-o "${options/#name=/none,name=}"} "$type" "$target"
  done
}

own_files() {
  local path setting
  for path in var/lib var/log run; do mkdir -p "$node/$path"; mount --bind "$node/$path" "/$path"; done
  mount --bind "$node/resolv.conf" /etc/resolv.conf
  mount --bind "$node/hosts" /etc/hosts
  # The kubelet would set these for the whole machine. It finds them set, and leaves the machine's alone.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    path=$node/sysctl/${setting%=*}
    mkdir -p "${path%/*}"; echo "${setting#*=}" > "$path"
    mount --bind "$path" "/proc/sys/${setting%=*}"
  done
}

own_network() {
  ip link set lo up
  ip link add eth0 type veth peer name peer0
  # A machine outside Kubernetes: it reaches the node's address, and neither pods, Services nor their DNS.
  ip netns add outside
  ip link set peer0 netns outside
  ip -n outside addr add $outside_ip/24 dev peer0
  ip -n outside link set peer0 up
  ip -n outside link set lo up
  ip link set eth0 up
  ip addr add $node_ip/24 dev eth0
  ip route add $services dev eth0
  echo 1 > /proc/sys/net/ipv4/ip_forward
}

start() { "$@" > "$node/log/$1" 2>&1 & }

again() { while :; do "$1" || true; sleep 1; done > "$node/log/$1" 2>&1 & } # a watch ends after half an hour

# gives each claim a volume: a directory, or an ext4 file system of the size that it asks for
provision_volumes() {
  local phase class namespace name uid size volume path
  kubectl get pvc -A --watch -o jsonpath='{.status.phase} {.spec.storageClassName} {.metadata.namespace} {.metadata.name} {.metadata.uid} {.spec.resources.requests.storage} {.spec.volumeName}{"\n"}' |
  while read -r phase class namespace name uid size volume; do
    [[ $phase = Pending && -z $volume && $class =~ ^(directory|ext4)$ ]] || continue
    path=/var/lib/volumes/$namespace-$name-${uid%%-*}
    mkdir -p "$path"
    if [ "$class" = ext4 ] && ! mountpoint -q "$path"; then
      truncate -s "$(numfmt --from=auto "$size")" "$path.img"
      mkfs.ext4 -q "$path.img" && mount -o loop "$path.img" "$path"
    fi
    kubectl apply -f - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: pvc-$uid, annotations: {pv.kubernetes.io/provisioned-by: test/volumes}}
spec:
  capacity: {storage: $size}
  accessModes: [ReadWriteOnce]
  storageClassName: $class
  persistentVolumeReclaimPolicy: Delete
  claimRef: {apiVersion: v1, kind: PersistentVolumeClaim, namespace: $namespace, name: $name, uid: $uid}
  local: {path: $path}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node]}]}]}}
END
  done
}

remove_volumes() {
  local phase policy name path
  kubectl get pv --watch -o jsonpath='{.status.phase} {.spec.persistentVolumeReclaimPolicy} {.metadata.name} {.spec.local.path}{"\n"}' |
  while read -r phase policy name path; do
    [[ $phase = Released && $policy = Delete && $path = /var/lib/volumes/* ]] || continue
    kubectl delete pv "$name" --wait=false --ignore-not-found
    ! mountpoint -q "$path" || umount "$path"
    rm -rf "$path" "$path.img"
  done
}

run_node() {
  hostname node
  own_cgroups
  own_files
  own_network
  mkdir -p "$node/log"
  start etcd --data-dir "$node/etcd" --unsafe-no-fsync
  start containerd -c "$node/containerd.toml"
  local pki=$node/pki
  start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=$node_ip --service-cluster-ip-range=$services \
    --authorization-mode=RBAC --client-ca-file="$pki/ca.crt" --tls-cert-file="$pki/server.crt" --tls-private-key-file="$pki/server.key" \
    --service-account-issuer=https://kubernetes.default.svc --service-account-key-file="$pki/accounts.pub" --service-account-signing-key-file="$pki/accounts.key" \
    --kubelet-client-certificate="$pki/admin.crt" --kubelet-client-key="$pki/admin.key" --kubelet-preferred-address-types=InternalIP
  until kubectl get --raw /readyz > /dev/null 2>&1; do sleep 0.5; done
  start kube-controller-manager --kubeconfig="$KUBECONFIG" --leader-elect=false --root-ca-file="$pki/ca.crt" --service-account-private-key-file="$pki/accounts.key"
  # The scheduler of 1.34.3 has left a pod Pending although its claim was bound. By default it looks again only after five minutes.
  start kube-scheduler --kubeconfig="$KUBECONFIG" --leader-elect=false --pod-max-in-unschedulable-pods-duration=5s
  kubectl apply -f "$node/objects.yaml" > "$node/log/objects" 2>&1
  start coredns -conf "$node/Corefile"
  ctr -n k8s.io images import "$node/busybox.tar" > "$node/log/images" 2>&1
  start kubelet --config="$node/kubelet.yaml" --kubeconfig="$KUBECONFIG" --hostname-override=node --node-ip=$node_ip --node-labels=topology.kubernetes.io/zone=zone-a
  start kube-proxy --config="$node/proxy.yaml" --hostname-override=node
  again provision_volumes
  again remove_volumes
  wait
}

if [ "${2:-}" = run-node ]; then
  run_node
  exit
fi
mkdir -p "$dir"
if [ -e "$node/pid" ] && grep -qs run-node "/proc/$(cat "$node/pid")/cmdline"; then
  echo "It runs already. Use it by $dir/enter kubectl get pods -A"
  exit
fi
exec 9> "${TMPDIR:-/tmp}/k8s-test.lock" # open in all that is started here
flock -n 9 || { echo "Another cluster runs on this machine. Stop it first, by down.sh and its directory."; exit 1; }
rm -rf "$node"
install_programs
make_certificates
make_image
write_configuration
cp /proc/self/cgroup "$node/cgroup"
cd /
setsid unshare --mount --net --ipc --uts --pid --cgroup --fork --mount-proc "$self" "$dir" run-node > "$node/start.log" 2>&1 < /dev/null &
starter=$!
until pgrep -P $starter > "$node/pid"; do
  kill -0 $starter 2> /dev/null || { cat "$node/start.log"; exit 1; }
  sleep 0.1
done
for _ in $(seq 120); do
  kill -0 $starter 2> /dev/null || break
  if "$dir/enter" sh -c 'kubectl wait --for=condition=Ready node/node --timeout=1s && kubectl get serviceaccount default' > /dev/null 2>&1; then
    echo "Kubernetes $("$dir/enter" kubectl get node node -o jsonpath='{.status.nodeInfo.kubeletVersion}') runs. Use it by $dir/enter kubectl get pods -A"
    exit
  fi
  sleep 1
done
echo "The node is not ready. The logs are in $node/log."
exit 1
