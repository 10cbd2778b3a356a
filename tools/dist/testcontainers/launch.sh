#!/bin/sh
# Runs the broker, and prints the lines that Testcontainers waits for once it is ready.
set -eu

# A sole controller would pick a random cluster ID.
if echo "${CLUSTER_ID:-}" | grep -Eqx '[A-Za-z0-9_-]{22}'; then
	export BARNABAS_CLUSTER_ID="${BARNABAS_CLUSTER_ID:-$CLUSTER_ID}"
fi

(
	until barnabas server --health --default-log-dir /var/lib/barnabas >/dev/null 2>&1; do
		kill -0 $$ 2>/dev/null || exit
		sleep 0.2
	done
	id=${KAFKA_NODE_ID:-${KAFKA_BROKER_ID:-1}}
	echo "barnabas is ready: [KafkaServer id=$id] started"
	echo "barnabas is ready: Transitioning from RECOVERY to RUNNING"
	echo "barnabas is ready: Kafka Server started"
) &
exec barnabas server --init --default-log-dir /var/lib/barnabas
