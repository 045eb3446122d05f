#!/bin/sh
# After installation and upgrade: the broker's user, its data directory, and the unit.
set -e
if ! getent group barnabas >/dev/null; then
	groupadd --system barnabas
fi
if ! getent passwd barnabas >/dev/null; then
	useradd --system --gid barnabas --home-dir /var/lib/barnabas --no-create-home --shell /usr/sbin/nologin barnabas
fi
# One that is there is left to systemd (StateDirectory=): it gives all that is below to the broker's user if the directory
# is another's, as after the user was deleted and has a new number.
if [ ! -e /var/lib/barnabas ]; then
	install -d -o barnabas -g barnabas -m 0750 /var/lib/barnabas
fi
for path in /etc/barnabas /etc/barnabas/server.properties; do
	if [ -e "$path" ]; then # dpkg does not bring back a file that the administrator has removed
		chown --from=:root :barnabas "$path" # or who else runs the broker can no longer read it
	fi
done
# The file of earlier versions opened the port, and an upgrade replaces a file that was never edited. dpkg passes the version
# before an upgrade, and rpm the number of installed versions. The keys are networkKeys of internal/config.
is_upgrade=
case "$1:$2" in configure:?* | [2-9]:) is_upgrade=true ;; esac
network_keys='(advertised\.)?(listeners|host\.name|port)|controller\.quorum\.(voters|bootstrap\.servers)|zookeeper\.connect'
file=/etc/barnabas/server.properties
if [ -n "$is_upgrade" ] && [ -e "$file" ] && ! grep -Eq "^[[:space:]]*($network_keys)[[:space:]=:]" "$file"; then
	echo "barnabas: the broker serves only this machine. To serve other machines without a login, as earlier versions did,"
	echo "barnabas: add the line listeners=PLAINTEXT://:9092 to $file, and run: systemctl restart barnabas"
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	# An upgrade restarts a broker that runs; a first installation starts nothing. The package is installed
	# also if the broker does not start, or its unit is masked: systemctl says so.
	systemctl try-restart barnabas.service || true
fi
