# Shared by the scripts beside it. K8S_DIR keeps the programs, and the cluster's files while it runs.
set -euo pipefail
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
dir=$(realpath -m "${K8S_DIR:-${TMPDIR:-/tmp}/k8s-three}")
state=$dir/state
control_ip=10.89.0.2 outside_ip=10.89.0.3 dns_ip=10.96.0.10 pods=10.244.0.0/16 services=10.96.0.0/16
export K8S_DIR=$dir PATH=$dir/env/bin:$PATH KUBECONFIG=$state/pki/admin.conf

start() { "$@" >> "$logs/$1" 2>&1 & }

own_cgroups() { # mounts the control groups again, with this namespace's group as their root
  local type target options
  findmnt -rnt cgroup,cgroup2 -o FSTYPE,TARGET,FS-OPTIONS | while read -r type target options; do
    options=$(tr , '\n' <<< "$options" | sed -E '/^(rw|xattr|clone_children|release_agent=.*|nsdelegate|memory_recursiveprot)$/d' | paste -sd,)
    umount "$target"
    mount -t "$type" ${options:+-o "${options/#name=/none,name=}"} "$type" "$target"
  done
}

own_files() { # DIR: it gets /var/lib, /var/log and /run of this namespace
  local path
  for path in var/lib var/log run; do mkdir -p "$1/$path"; mount --bind "$1/$path" "/$path"; done
}

# Routes to the pods of all other nodes. The hardware addresses are fixed, so that a dead node is silent, as in a cloud.
route_to_nodes() { # OWN_NUMBER
  local n
  for n in 1 2 3; do
    [ "$n" != "$1" ] || continue
    ip neighbour replace "10.89.0.1$n" lladdr "02:00:00:00:00:1$n" dev eth0 nud permanent
    ip route add "10.244.$n.0/24" via "10.89.0.1$n"
  done
  ip route add $services dev eth0
}
