#!/bin/sh
# Runs after removal. The data and the barnabas user are kept.
set -e
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
