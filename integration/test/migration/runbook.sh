#!/usr/bin/env bash
# Runs the commands of docs/guide/migration.md and docs/guide/rollback.md as written, on three hosts made of Linux namespaces,
# with Kafka 1.1.1 on its default ports. Each host runs systemd, and only scp is a stand-in. Needs root, systemd and cgroup v2,
# and changes nothing outside a temporary directory and a cgroup of its own.
# Usage: integration/test/migration/runbook.sh bin/barnabas
set -euo pipefail
[ $$ = 1 ] || exec unshare --net --pid --fork --kill-child --mount-proc "$0" "$@"

root=$(cd "$(dirname "$0")/../../.." && pwd)
work=$(mktemp -d)
hosts=(kafka1 kafka2 kafka3)
log_dirs=(/tmp/kafka-logs /home/kafka/logs /usr/local/kafka/logs) # each needs another exception from the unit's sandbox
switch='migrate switch --yes --max-pause 1m' # the machine may be busy
java='java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -XX:-UseContainerSupport -cp /srv/lib:/srv/lib/*'
cgroup=$(mktemp -d -p "$(findmnt -n -t cgroup2 -o TARGET | head -1)$(sed -n 's/^0:://p' /proc/self/cgroup)")
trap 'echo 1 >"$cgroup/cgroup.kill"; sleep 2; find "$cgroup" -depth -type d -delete' EXIT
declare -A machines pids # of each host: the process that keeps its network and disks, and the one whose namespaces commands enter
echo "logs: $work"
chmod 755 "$work"
mkdir "$work/bin"
cp -r "${BARNABAS_TOOLS:-$root/.tools}/kafka-1.1.1/lib" "$work"
cp "$root"/internal/testtool/logging/log4j1/* "$work/lib"
cp "$root/tools/dist/files/barnabas.service" "$work"
cp "$1" "$work/bin/barnabas"
cp "$root/integration/migration/testdata/boot" "$work"
printf '#!/bin/sh\ncp -p "$2" "/srv/${3%%:}"\n' >"$work/bin/scp"
chmod 755 "$work"/bin/*
mount --bind "$work" /srv

on() { nsenter --target "${pids[$1]}" --net --mount --uts --pid timeout 300 bash -ec "cd /srv/$1; $2" </dev/null; }

each() {
	local host running=()
	for host in "${hosts[@]}"; do
		on "$host" "$1" 2>&1 | sed "s/^/  $host: /" &
		running+=($!)
	done
	for host in "${running[@]}"; do wait "$host"; done
}

# boot HOST: starts its systemd, after killing all its processes if it runs.
boot() {
	[ "${pids[$1]}" = "${machines[$1]}" ] || kill -KILL "${pids[$1]}"
	(
		echo $BASHPID >"$(mktemp -d -p "$cgroup")/cgroup.procs"
		exec nsenter --target "${machines[$1]}" --net --mount --uts unshare --pid --fork --mount-proc --cgroup --ipc /srv/boot
	) &
	disown
	until pids[$1]=$(pgrep -P $! -x systemd) && on "$1" 'systemctl -q is-active multi-user.target' 2>/dev/null; do kill -0 $!; sleep 0.2; done
}

# follow GUIDE HEADING...: runs the commands in these sections of a guide.
follow() {
	local guide=$1 heading where command lines
	shift
	for heading; do
		lines=$(cd "$root" && sed -n "/^## $heading/,/^## /p" "docs/guide/${guide}.md" | grep -E '^    \w+\$ ')
		while read -r where command; do
			echo "$where $command"
			command=${command/migrate switch/$switch}
			command=${command/migrate rollback/migrate rollback --yes}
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
	machines[$host]=$! pids[$host]=$!
	until [ -e "/srv/$host/up" ]; do sleep 0.1; done
	ip link add "$host" type veth peer name eth0 netns "${pids[$host]}"
	ip link set "$host" master lan up
	on "$host" "
		hostname $host; ip link set lo up; ip address add 192.0.2.$n/24 dev eth0; ip link set eth0 up
		mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=overlay overlay /etc
		mount -t overlay -o lowerdir=/srv/bin:/usr/bin overlay /usr/bin
		mount --bind lib /var/lib; mount --bind home /home; mount --bind local /usr/local; mount --bind tmp /tmp; chmod 1777 /tmp
		printf '%s\n' '127.0.0.1 localhost' '192.0.2.1 kafka1' '192.0.2.2 kafka2' '192.0.2.3 kafka3' >/etc/hosts
		echo $host >/etc/hostname; echo kafka:x:9092:9092::/:/bin/false >>/etc/passwd; echo kafka:x:9092: >>/etc/group
		echo zookeeper:x:2181:2181::/:/bin/false >>/etc/passwd; echo zookeeper:x:2181: >>/etc/group
		mount -t tmpfs -o mode=755 none /etc/systemd; mkdir -p $logs /etc/kafka /etc/systemd/system/service.d; cp /srv/barnabas.service /etc/systemd/system
		echo $n >/var/lib/zookeeper/myid; chown -R kafka: $logs; chown -R zookeeper: /var/lib/zookeeper
		printf '%s\n' dataDir=/var/lib/zookeeper clientPort=2181 initLimit=10 syncLimit=5 \
			server.1=kafka1:2888:3888 server.2=kafka2:2888:3888 server.3=kafka3:2888:3888 >/etc/kafka/zoo.cfg
		printf '%s\n' broker.id=$n log.dirs=$logs zookeeper.connect=kafka1:2181,kafka2:2181,kafka3:2181 \
			zookeeper.connection.timeout.ms=60000 num.partitions=3 default.replication.factor=3 log.segment.bytes=2000 \
			log.cleaner.dedupe.buffer.size=4194304 >/etc/kafka/server.properties
		cd /etc/systemd/system
		for target in sysinit basic multi-user; do echo '[Unit]' >\$target.target; done
		printf '%s\n' '[Service]' StandardOutput=append:/srv/$host/%N.log >service.d/log.conf
		unit() { printf '%s\n' '[Unit]' \$3 '[Service]' User=\$1 Restart=always \"ExecStart=\$2\" '[Install]' WantedBy=multi-user.target >\$1.service; }
		unit zookeeper '$java org.apache.zookeeper.server.quorum.QuorumPeerMain /etc/kafka/zoo.cfg'
		unit kafka 'sh -c \"$java kafka.Kafka /etc/kafka/server.properties; exit\"' 'Requires=zookeeper.service After=zookeeper.service'"
	boot "$host"
done
await_brokers() { on kafka1 "until kcat -L -b kafka1 >metadata 2>&1 && grep -q '3 brokers' metadata && ! grep isrs metadata | grep -qv 'isrs: .,.,.'; do sleep 1; done"; }
await_agents() { each 'while find /etc/systemd/system -name "*barnabas-switch-*" -o -name "*barnabas-rollback-*" | grep -q .; do sleep 1; done'; }

each 'systemctl enable --now zookeeper; systemctl enable --now kafka'
await_brokers
account
follow migration 1 2 4

echo "== a host reboots during the pause"
kafka_pid() { on kafka1 'systemctl show -p MainPID kafka'; }
before=$(kafka_pid)
on kafka2 'printf "[Service]\nExecStartPre=sleep 600\n" >/etc/systemd/system/barnabas.service.d/slow.conf'
each "barnabas $switch --config /etc/kafka/server.properties" &
on kafka2 'until systemctl is-active barnabas | grep -q activating; do sleep 0.1; done; rm /etc/systemd/system/barnabas.service.d/slow.conf'
boot kafka2
await_agents
each 'grep -q "returned to Kafka" /var/lib/barnabas-switch/*/progress.log'
[ "$(kafka_pid)" = "$before" ]
await_brokers
account

follow migration 5
await_agents
boot kafka3
each 'until systemctl -q is-active barnabas; do sleep 1; done; systemctl start kafka; ! systemctl -q is-active kafka zookeeper'
account

echo "== a host reboots during the pause of a rollback"
on kafka2 'printf "[Service]\nExecStop=sleep 600\n" >/etc/systemd/system/barnabas.service.d/slow.conf; systemctl daemon-reload'
each "barnabas migrate rollback --yes --config /etc/kafka/server.properties" &
on kafka2 'until systemctl is-active barnabas | grep -q deactivating; do sleep 0.1; done; rm /etc/systemd/system/barnabas.service.d/slow.conf'
boot kafka2
await_agents
each 'grep -q "staying on barnabas" /var/lib/barnabas-switch/*-rollback/progress.log'
await_brokers
account

follow rollback 1 2
await_agents
boot kafka3
await_brokers
each 'systemctl -q is-active kafka; ! systemctl -q is-active barnabas'
account
follow migration 2 4 'Switch manually'
follow rollback 'Roll back manually'
await_brokers
account
follow migration 2 4 'Switch manually' 6
account
each 'systemctl disable --now barnabas'
rm -rf "$work"
echo "== the runbook works"
