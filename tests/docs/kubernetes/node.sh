#!/bin/bash
# Starts and breaks the nodes of up.sh. N is 1 to 3. Node N is called nodeN, has the address 10.89.0.1N, and its pods have 10.244.N.*.
#   node.sh start N           boots it, with its disk if it has one. A running node stays as it is
#   node.sh kill N            all its processes end, and no packet tells anyone. Its files lose nothing from the page cache
#   node.sh destroy N         the same, and its disk is gone
#   node.sh disconnect N      its pods reach no pod of another node. They still reach the control plane, and the kubelet runs
#   node.sh reconnect N       they do again
#   node.sh run N COMMAND...  runs a command on it, such as ctr
#   node.sh image FILE        imports an image archive into all nodes, also into those that start later
. "$(dirname "$(realpath "$0")")/common.sh"
[ -n "${K8S_INSIDE:-}" ] || exec "$dir/enter" "$here/node.sh" "$@"
command=$1 n=$2; shift 2
[[ $command = image || $n = [1-3] ]] || { echo "N is 1 to 3"; exit 2; }
node=$state/node$n logs=$state/node$n/log zones=(- zone-a zone-b zone-c)

join_own_cgroups() { # a kubelet removes the groups of all pods that it does not know, so each needs its own root
  local root file
  for root in $(findmnt -rnt cgroup,cgroup2 -o TARGET); do
    mkdir -p "$root/k8s-node$n"
    for file in cpuset.cpus cpuset.mems; do [ ! -e "$root/$file" ] || cat "$root/$file" > "$root/k8s-node$n/$file"; done
    echo $BASHPID > "$root/k8s-node$n/cgroup.procs"
  done
}

boot() { # the first process of the node's namespaces
  local file
  hostname "node$n"
  own_cgroups
  rm -rf "$node/run"
  own_files "$node"
  for file in $(cd "$state/sysctl" && find . -type f); do mount --bind "$state/sysctl/$file" "/proc/sys/$file"; done
  until ip link set eth0 up 2> /dev/null; do sleep 0.1; done
  ip link set lo up
  ip addr add "10.89.0.1$n/24" dev eth0
  route_to_nodes "$n"
  ip route add blackhole "10.244.$n.0/24" # the address of a pod that has gone is silent
  echo 1 > /proc/sys/net/ipv4/ip_forward
  mkdir /run/cni.d
  cat > /run/cni.d/test.conflist <<END
{"cniVersion": "0.4.0", "name": "test", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "ranges": [[{"subnet": "10.244.$n.0/24"}]], "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
  start containerd -c "$state/containerd.toml"
  until ctr version > /dev/null 2>&1; do sleep 1; done
  for file in "$state"/images/*; do [ "$node/imported" -nt "$file" ] || ctr -n k8s.io images import "$file"; done
  touch "$node/imported"
  start kubelet --config="$state/kubelet.yaml" --kubeconfig="$KUBECONFIG" --node-ip="10.89.0.1$n" --housekeeping-interval=60s \
    --node-labels="topology.kubernetes.io/zone=${zones[n]}"
  start kube-proxy --config="$state/proxy.yaml"
  wait
}

kill_node() {
  [ -e "$node/pid" ] || return 0
  local pid; pid=$(cat "$node/pid")
  ip link delete "node$n"
  kill -KILL "$pid"
  while kill -0 "$pid" 2> /dev/null; do sleep 0.2; done
  rm "$node/pid"
}

on_other_nodes() { # COMMAND...
  local file
  for file in "$state"/node?/pid; do [ "$file" = "$node/pid" ] || nsenter -t "$(cat "$file")" -n -- "$@"; done
}

case $command in
  start)
    [ ! -e "$node/pid" ] || exit 0
    mkdir -p "$logs"
    (cd /; join_own_cgroups; exec setsid unshare --mount --net --ipc --uts --pid --cgroup --fork --mount-proc "$here/node.sh" boot "$n") >> "$logs/boot" 2>&1 < /dev/null &
    until pgrep -P $! -f "node.sh boot $n" > "$node/pid"; do kill -0 $!; sleep 0.2; done
    ip link add "node$n" master eth0 up type veth peer name eth0 address "02:00:00:00:00:1$n" netns "$(cat "$node/pid")" ;;
  boot) boot ;;
  kill) kill_node ;;
  destroy) kill_node; rm -rf "$node" ;;
  disconnect) on_other_nodes ip route replace blackhole "10.244.$n.0/24" ;;
  reconnect) on_other_nodes ip route replace "10.244.$n.0/24" via "10.89.0.1$n" ;;
  run) exec nsenter -t "$(cat "$node/pid")" -m -n -i -u -p -- "$@" ;;
  image)
    cp "$n" "$state/images/"
    for file in "$state"/node?/pid; do
      nsenter -t "$(cat "$file")" -m -p ctr -n k8s.io images import "$state/images/${n##*/}"
      touch "${file%/*}/imported"
    done ;;
  *) echo "unknown command $command"; exit 2 ;;
esac
