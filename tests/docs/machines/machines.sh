# Makes five machines and runs the steps of docs/guides/cluster.md and operations.md on them. The test starts it in new namespaces, in a directory
# that has a script for each step and the program load.
# Usage: machines.sh EARLIER_PROGRAM PROGRAM STEP...
set -euo pipefail
export MACHINES=$PWD
earlier=$1 program=$2
shift 2
chmod 755 .

# overlay DIR PLACE keeps changes of DIR in PLACE, for this mount namespace.
overlay() {
	mkdir -p "$2/upper" "$2/work"
	mount -t overlay overlay -o "lowerdir=$1,upperdir=$2/upper,workdir=$2/work" "$1"
}

# stand_in NAME writes a program from its standard input.
stand_in() {
	{ echo '#!/bin/bash -e'; cat; } > "bin/$1"
	chmod +x "bin/$1"
}

mkdir bin admin
PATH=$MACHINES/bin:/usr/sbin:/usr/bin:/sbin:/bin
stand_in ssh <<'END'
home=$MACHINES/$1
shift
exec nsenter -t "$(cat "$home/machine.pid")" -m -n -u env -C "$home" -u BARNABAS_BOOTSTRAP -u BARNABAS_COMMAND_CONFIG HOME="$home" bash -c "$*"
END
stand_in scp <<'END'
target=${*: -1}
cp "${@:1:$#-1}" "$MACHINES/${target%%:*}/${target#*:}"
END
stand_in sudo <<'END'
[ "$1" != -u ] || exec setpriv --reuid "$2" --regid "$2" --clear-groups "${@:3}"
exec "$@"
END
# As with Type=notify, a start returns when the broker serves, and fails if the broker exits before that.
stand_in systemctl <<'END'
case $1 in stop | restart | disable)
	if [ -e ~/broker.pid ] && kill "$(cat ~/broker.pid)" 2> /dev/null; then
		while kill -0 "$(cat ~/broker.pid)" 2> /dev/null; do sleep 0.1; done
	fi
esac
case $1 in start | restart)
	sudo -u barnabas /usr/bin/barnabas start /etc/barnabas/server.properties >> ~/broker.log 2>&1 < /dev/null &
	echo $! > ~/broker.pid
	until [ "$2" = --no-block ] || curl -fs --noproxy '*' -o /dev/null http://127.0.0.1:9644/readyz; do
		kill -0 $! 2> /dev/null || { echo "Job for barnabas.service failed."; exit 1; }
		sleep 0.1
	done
esac
END

overlay /etc "$MACHINES/etc"
mount -t tmpfs none /var/lib
mkdir -p /etc/barnabas /var/lib/barnabas
id barnabas > /dev/null 2>&1 || { echo barnabas:x:49092:49092::/var/lib/barnabas:/bin/false >> /etc/passwd; echo barnabas:x:49092: >> /etc/group; }
ip link set lo up
ip link add machines type bridge
ip addr add 10.78.0.254/24 dev machines
ip link set machines up
for n in 1 2 3 4 5; do
	home=$MACHINES/kafka-$n
	echo "10.78.0.$n kafka-$n" >> /etc/hosts
	mkdir "$home"
	install -d -o barnabas -g barnabas "$home/etc" "$home/data"
	unshare --mount --net --uts sleep infinity &
	echo $! > "$home/machine.pid"
	until [ "$(cat /proc/$!/comm)" = sleep ]; do sleep 0.05; done
	ip link add "veth$n" type veth peer name eth0 netns $!
	ip link set "veth$n" master machines up
	installed=$earlier
	[ $n -le 3 ] || installed=$program # machines that come later get the new version
	ssh "kafka-$n" "set -e; $(declare -f overlay); hostname kafka-$n; ip addr add 10.78.0.$n/24 dev eth0; ip link set eth0 up; ip link set lo up
		mount --bind etc /etc/barnabas; mount --bind data /var/lib/barnabas; overlay /usr/bin ~/usr; install '$installed' /usr/bin/barnabas"
done
overlay /usr/bin "$MACHINES/usr"
install "$earlier" /usr/bin/barnabas # it writes the first plan: a newer one can have settings that the earlier brokers reject
cd admin
cp "$program" barnabas # the new version, as it comes out of a release's archive

# barnabas is the program, and also runs the commands that `cluster plan` prints.
barnabas() {
	if [ "$1 $2" != "cluster plan" ]; then
		command barnabas "$@"
		return
	fi
	command barnabas "$@" | tee plan.txt
	sed -e '/^wrote /d' -e "s/^# On each machine.*/on_new_machines <<'END'/" -e 's/^# Here again.*/END/' plan.txt > plan.sh
	. ./plan.sh
}
on_new_machines() {
	local commands files
	commands=$(cat)
	for files in "$MACHINES"/*/barnabas-files; do ssh "$(basename "${files%/*}")" "set -e; $commands"; done
}

# check_STEP fails if a step has not had its effect.
check_upgrade() {
	for n in 1 2 3; do cmp "$program" "/proc/$(cat "$MACHINES/kafka-$n/broker.pid")/exe"; done
}
check_certificates() {
	local deadline=$((SECONDS + 120)) n port
	for n in 1 2 3; do
		for port in 9092 9094; do # controllers use the secret of the cluster instead
			until [ "$(openssl s_client -connect "kafka-$n:$port" < /dev/null 2> /dev/null | openssl x509 -noout -serial)" = "$(openssl x509 -in "cluster/certs/kafka-$n.pem" -noout -serial)" ]; do
				[ $SECONDS -lt $deadline ] || { echo "kafka-$n:$port still has its old certificate"; return 1; }
				sleep 1
			done
		done
	done
}
check_shrink() {
	barnabas cluster status --wait 1m | tee status.txt
	[ "$(grep -c kafka- status.txt)" = 3 ]
}

trap 'tail -n 15 "$MACHINES"/*/broker.log' EXIT
echo "== install"
. ../install.sh
install "$program" /usr/bin/barnabas
coproc load { ../load "$BARNABAS_BOOTSTRAP" "${BARNABAS_COMMAND_CONFIG:-}"; }
load_pid=$load_PID load_input=${load[1]}
exec {load_output}<&"${load[0]}"
read -r -u "$load_output"
for step in "$@"; do
	echo "== $step, after $SECONDS s"
	echo "$step" >&"$load_input"
	. "../$step.sh"
	! declare -F "check_$step" > /dev/null || "check_$step"
done
trap - EXIT
exec {load_input}>&-
cat <&"$load_output"
wait "$load_pid"
