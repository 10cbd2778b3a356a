#!/usr/bin/env bash
# Runs the commands of docs/guide/migration.md as written, on three hosts made of Linux namespaces, with Kafka 1.1.1 on its
# default ports. Only systemctl and scp are stand-ins. Needs root, and changes nothing outside a temporary directory.
# Usage: integration/migration/runbook.sh bin/barnabas
set -euo pipefail
[ $$ = 1 ] || exec unshare --net --pid --fork --kill-child --mount-proc "$0" "$@"

root=$(cd "$(dirname "$0")/../.." && pwd)
work=$(mktemp -d)
hosts=(kafka1 kafka2 kafka3)
log_dirs=(/tmp/kafka-logs /home/kafka/logs /usr/local/kafka/logs) # each needs another exception from the unit's sandbox
java='java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -cp /srv/lib:/srv/lib/*'
declare -A pids
echo "logs: $work"
chmod 755 "$work"
mkdir "$work/bin"
cp -r "${BARNABAS_TOOLS:-$root/.tools}/kafka-1.1.1/lib" "$work"
cp "$root"/internal/testtool/logging/log4j1/* "$work/lib"
cp "$root/tools/dist/files/barnabas.service" "$work"
cp "$1" "$work/bin/barnabas"
cp "$root/integration/migration/testdata/systemctl" "$work/bin"
printf '#!/bin/sh\ncp -p "$2" "/srv/${3%%:}"\n' >"$work/bin/scp"
chmod 755 "$work"/bin/*
mount --bind "$work" /srv

on() { nsenter --target "${pids[$1]}" --net --mount --uts timeout 120 bash -ec "cd /srv/$1; $2" </dev/null; }

each() {
	local host running=()
	for host in "${hosts[@]}"; do
		on "$host" "$1" 2>&1 | sed "s/^/  $host: /" &
		running+=($!)
	done
	for host in "${running[@]}"; do wait "$host"; done
}

# follow HEADING...: runs the commands in these sections of the guide.
follow() {
	local heading where command lines
	for heading; do
		lines=$(cd "$root" && sed -n "/^## $heading/,/^## /p" docs/guide/migration.md | grep -E '^    \w+\$ ')
		while read -r where command; do
			echo "$where $command"
			if [ "$where" = 'each$' ]; then each "$command"; else on "${where%$}" "$command"; fi
		done <<<"$lines"
	done
}

# account: writes 1,000 more numbers, and checks that a high-level consumer that has run before reads exactly those.
written=0
account() {
	local numbers="seq $((written + 1)) $((written += 1000))"
	on kafka2 "$numbers | kcat -m 60 -P -b kafka1,kafka2,kafka3 -t orders -X enable.idempotence=true -X batch.num.messages=50 -X log_level=0 -E"
	on kafka3 "$java kafka.tools.ConsoleConsumer --zookeeper kafka1,kafka2,kafka3 --topic orders --consumer.config /srv/consumer.properties \
		--max-messages 1000 2>>consumer.log | sort -n | cmp - <($numbers)"
	on kafka1 "kcat -m 60 -C -b kafka1 -t orders -e -q | sort -n | cmp - <(seq $written)"
	echo group.id=readers >/srv/consumer.properties # the tool refuses "smallest" for a group with offsets
	echo "== all $written records are there, and the group continued where it stopped"
}
printf '%s\n' group.id=readers auto.offset.reset=smallest >/srv/consumer.properties

ip link add name lan up type bridge
for n in 1 2 3; do
	host=kafka$n
	logs=${log_dirs[n - 1]}
	mkdir -p "/srv/$host"/{etc,overlay,tmp,home,local,lib/zookeeper}
	unshare --net --mount --uts sh -c "touch /srv/$host/up; exec sleep infinity" &
	pids[$host]=$!
	until [ -e "/srv/$host/up" ]; do sleep 0.1; done
	ip link add "$host" type veth peer name eth0 netns "${pids[$host]}"
	ip link set "$host" master lan up
	on "$host" "
		hostname $host; ip link set lo up; ip address add 192.0.2.$n/24 dev eth0; ip link set eth0 up
		mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=overlay overlay /etc
		mount -t overlay -o lowerdir=/srv/bin:/usr/bin overlay /usr/bin
		mount --bind lib /var/lib; mount --bind home /home; mount --bind local /usr/local; mount --bind tmp /tmp; chmod 1777 /tmp
		printf '%s\n' '127.0.0.1 localhost' '192.0.2.1 kafka1' '192.0.2.2 kafka2' '192.0.2.3 kafka3' >/etc/hosts
		echo kafka:x:9092:9092::/:/bin/false >>/etc/passwd; echo kafka:x:9092: >>/etc/group
		mkdir -p $logs /etc/kafka /etc/systemd/system/{kafka,zookeeper}.service.d; cp /srv/barnabas.service /etc/systemd/system
		echo $n >/var/lib/zookeeper/myid; chown -R kafka: $logs /var/lib/zookeeper
		printf '%s\n' dataDir=/var/lib/zookeeper clientPort=2181 initLimit=10 syncLimit=5 \
			server.1=kafka1:2888:3888 server.2=kafka2:2888:3888 server.3=kafka3:2888:3888 >/etc/kafka/zoo.cfg
		printf '%s\n' broker.id=$n log.dirs=$logs zookeeper.connect=kafka1:2181,kafka2:2181,kafka3:2181 \
			zookeeper.connection.timeout.ms=60000 num.partitions=3 default.replication.factor=3 log.segment.bytes=2000 \
			log.cleaner.dedupe.buffer.size=4194304 >/etc/kafka/server.properties
		unit() { printf '%s\n' User=kafka Group=kafka \"ExecStart=$java \$2\" >/etc/systemd/system/\$1.service.d/unit.conf; }
		unit zookeeper 'org.apache.zookeeper.server.quorum.QuorumPeerMain /etc/kafka/zoo.cfg'
		unit kafka 'kafka.Kafka /etc/kafka/server.properties'"
done
await_brokers() { on kafka1 "until kcat -L -b kafka1 2>&1 | grep -q '3 brokers'; do sleep 1; done"; }

each 'systemctl enable --now zookeeper; systemctl enable --now kafka'
await_brokers
account
follow 1 2 3 4 5 6
account
follow 'Roll back'
await_brokers
account
follow 2 3 4 5 6 7
account
each 'systemctl disable --now barnabas'
rm -rf "$work"
echo "== the runbook works"
