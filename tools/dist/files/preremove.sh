#!/bin/sh
# Runs before removal or upgrade. An upgrade does not restart the broker: the operator performs a rolling restart.
set -e
case "$1" in
remove | 0) # the deb, the rpm
	if [ -d /run/systemd/system ]; then
		systemctl --no-reload disable barnabas.service
		systemctl stop barnabas.service
	fi
	;;
esac
