# The first lines of each script. It runs on the machine kafka-1, and "remote COMMAND" runs a command on kafka-2. What it writes to
# /etc, /run and /var/lib is discarded. NEW is the program of this tree, and SOURCE the repository.
set -eEu
trap 'echo "failed: $BASH_COMMAND"; tail -n 15 ./*.log' ERR
export HOME=$PWD
mkdir bin scratch
ln -s "$NEW" bin/barnabas
PATH=$PWD/bin:$PATH

mount -t tmpfs tmpfs scratch
mkdir scratch/upper scratch/work
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$PWD/scratch/upper,workdir=$PWD/scratch/work" /etc
mount -t tmpfs tmpfs /var/lib
mount -t tmpfs tmpfs /run
rm -rf /etc/hosts /etc/barnabas
mkdir /etc/barnabas
printf '127.0.0.1 localhost\n192.0.2.1 kafka-1\n192.0.2.2 kafka-2\n' > /etc/hosts
hostname kafka-1

# await COMMAND repeats a command until it succeeds.
await() {
	local deadline=$((SECONDS + 120))
	until "$@" > await.log 2>&1; do
		[ $SECONDS -lt $deadline ]
		sleep 0.1
	done
}

# fails TEXT COMMAND runs a command that must fail with this text in its output.
fails() {
	if "${@:2}" > fails.log 2>&1; then false; fi
	grep -q -e "$1" fails.log
}

# lacks TEXT COMMAND runs a command that must succeed without this text in its output.
lacks() {
	"${@:2}" > lacks.log
	if grep -e "$1" lacks.log; then false; fi
}

# start NAME COMMAND starts a node, waits until it serves, and sets pid.
start() {
	: > "$1.log" # the wait must not see the line of an earlier start
	"${@:2}" >> "$1.log" 2>&1 &
	pid=$!
	await grep -q 'Kafka Server started' "$1.log"
}
stop() { kill "$@"; wait "$@"; }

unshare --net sleep infinity &
other=$!
has_left() { [ "$(readlink "/proc/$other/ns/net")" != "$(readlink /proc/self/ns/net)" ]; }
await has_left
remote() { nsenter --target "$other" --net "$@"; }
ip link add here type veth peer name there netns "$other"
ip address add 192.0.2.1/24 dev here
remote ip address add 192.0.2.2/24 dev there
for link in lo here; do ip link set "$link" up; done
for link in lo there; do remote ip link set "$link" up; done

# write and is_read write a record on this machine, and read it on this or the other one. The arguments are flags of barnabas.
write() { barnabas topic create orders "$@"; barnabas produce orders kept "$@"; }
is_read() { barnabas consume orders --from-beginning --exit "$@" | grep -qx kept; }
is_read_remotely() { remote barnabas consume orders --from-beginning --exit "$@" | grep -qx kept; }
is_refused_remotely() { fails 'refused' remote bash -c ": < /dev/tcp/kafka-1/$1"; }
needs_login_remotely() { fails 'SASL' remote barnabas topic list -b "$1"; }

# combined LINE... writes server.properties for a node whose clients need a password, and whose controller listener has no login.
combined() {
	printf '%s\n' node.id=1 process.roles=broker,controller controller.listener.names=CONTROLLER controller.quorum.voters=1@kafka-1:9093 \
		listeners=SASL_PLAINTEXT://:9092,CONTROLLER://:9093 listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT \
		security.inter.broker.protocol=SASL_PLAINTEXT sasl.enabled.mechanisms=PLAIN sasl.mechanism.inter.broker.protocol=PLAIN log.dirs=data-1 \
		'listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \' \
		'username="admin" password="a-long-password" user_admin="a-long-password";' "$@" > server.properties
}
# as_second has the flags that make this file the one of a plain broker on kafka-2.
as_second=(--override node.id=2 --override process.roles=broker --override listeners=SASL_PLAINTEXT://kafka-2:9092 --override log.dirs=data-2)
