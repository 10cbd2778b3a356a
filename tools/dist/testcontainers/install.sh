#!/bin/sh
# Creates the files that the start scripts of Testcontainers run or edit.
set -eu

# script FILE COMMAND
script() {
	printf '#!/bin/sh\n%s\n' "$2" >"$1"
	chmod 755 "$1"
}

confluent=/etc/confluent/docker
mkdir -p $confluent /etc/kafka/docker /etc/kafka/secrets /var/lib/barnabas /var/lib/kafka/data
echo 'barnabas:x:7946:0:barnabas:/tmp:/bin/sh' >>/etc/passwd

script /bin/bash 'exec /bin/sh "$@"'
script $confluent/bash-config 'set -e'
script $confluent/configure '# The broker reads the KAFKA_ variables itself.'
script $confluent/ensure '# The broker depends on no other service.'
script $confluent/launch 'exec sh /usr/share/barnabas/launch.sh'
script $confluent/run "$confluent/configure && exec $confluent/launch"
script /etc/kafka/docker/run "exec $confluent/launch"
script /usr/bin/zookeeper-server-start '# The broker serves ZooKeeper clients on port 2181.'
script /usr/bin/kafka-storage '# The broker formats its own storage.
case "$*" in *--add-scram*)
	echo "kafka-storage: --add-scram is not supported: create the user with barnabas user set" >&2
	exit 1
esac'

chown -R 7946:0 $confluent /etc/kafka /var/lib/barnabas /var/lib/kafka
chmod -R g+w $confluent /etc/kafka /var/lib/barnabas /var/lib/kafka
