#!/bin/sh
# Runs after the deb or rpm is installed or upgraded.
set -e
if command -v systemd-sysusers >/dev/null; then
	systemd-sysusers barnabas.conf
elif ! getent passwd barnabas >/dev/null; then
	getent group barnabas >/dev/null || groupadd --system barnabas
	useradd --system --gid barnabas --home-dir /var/lib/barnabas --shell /bin/false --comment 'barnabas message broker' barnabas
fi
# systemd creates the unit's StateDirectory only since version 235.
if [ ! -e /var/lib/barnabas ]; then
	install -d -m 0750 -o barnabas -g barnabas /var/lib/barnabas
fi
# The configuration may contain passwords.
chown root:barnabas /etc/barnabas
if [ -e /etc/barnabas/server.properties ]; then # the administrator may have removed it
	chown root:barnabas /etc/barnabas/server.properties
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
