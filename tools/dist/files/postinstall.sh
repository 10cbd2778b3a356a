#!/bin/sh
# Runs after the deb or rpm is installed or upgraded.
set -e
systemd-sysusers barnabas.conf
# The configuration may contain passwords.
chown root:barnabas /etc/barnabas
if [ -e /etc/barnabas/server.properties ]; then # the administrator may have removed it
	chown root:barnabas /etc/barnabas/server.properties
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
