//go:build deploy

package packaging

import "testing"

// TestSystemd follows "Packages" in the installation guide, beginning with the previous release.
func TestSystemd(t *testing.T) {
	const (
		ready   = "curl -sSf 'localhost:8080/readyz?insync'"
		consume = "kcat -b localhost -C -t orders -e -q"
		mainPID = "systemctl show --value -p MainPID barnabas"
	)
	g := newGuest(t, newHost(t), `cp "$OLD"/*_amd64.deb old.deb; cp "$NEW"/*_amd64.deb new.deb`)
	g.run(t, "apt-get install -y /mnt/old.deb; systemctl enable --now barnabas; barnabas cluster init")
	g.run(t, "echo one | barnabas produce --topic orders; echo num.partitions=2 >>/etc/barnabas/server.properties")

	t.Log("An upgrade keeps the configuration, and leaves the restart to the operator.")
	pid := g.run(t, mainPID)
	g.run(t, "apt-get install -y -o Dpkg::Options::=--force-confdef /mnt/new.deb")
	g.prints(t, mainPID, pid)
	g.prints(t, "readlink /proc/"+pid+"/exe", "/usr/bin/barnabas (deleted)")
	g.prints(t, "tail -n1 /etc/barnabas/server.properties", "num.partitions=2")
	g.run(t, `mkdir /etc/systemd/system/barnabas.service.d
		printf '[Service]\nAmbientCapabilities=CAP_NET_BIND_SERVICE\nCapabilityBoundingSet=CAP_NET_BIND_SERVICE\n' >/etc/systemd/system/barnabas.service.d/override.conf
		echo zookeeper.port=181 >>/etc/barnabas/server.properties
		systemctl daemon-reload; systemctl restart barnabas`)
	g.await(t, ready)
	g.mentions(t, "barnabas zk ls /brokers/topics --zookeeper localhost:181", "orders")

	t.Log("No signal leaves the broker down.")
	for _, signal := range []string{"KILL", "HUP"} {
		g.run(t, "systemctl kill -s "+signal+" barnabas; sleep 2")
		g.await(t, ready)
	}
	g.run(t, "echo two | kcat -b localhost -P -t orders")

	t.Log("The broker stops cleanly at a reboot, and returns with its records.")
	g.reboot(t)
	g.await(t, ready)
	g.prints(t, consume, "one\ntwo")
	g.mentions(t, "journalctl -b -1 -u barnabas -o cat -n 5", "Deactivated successfully")

	t.Log("Removal keeps the data for a new installation.")
	g.run(t, "dpkg --purge barnabas")
	g.fails(t, "systemctl is-active barnabas", "inactive")
	g.run(t, "apt-get install -y /mnt/new.deb; systemctl enable --now barnabas")
	g.await(t, ready)
	g.prints(t, consume, "one\ntwo")
	g.prints(t, "stat -c '%U:%G %a' /etc/barnabas/server.properties /var/lib/barnabas", "root:barnabas 640\nbarnabas:barnabas 750")

	t.Log("Kafka's default directory is reported, but keeps its data across a stop.")
	g.run(t, "echo log.dirs=/tmp/kafka-logs >/etc/barnabas/server.properties; systemctl restart barnabas; barnabas cluster init")
	g.mentions(t, "journalctl -I -u barnabas -o cat | grep -E 'WARN|ERROR'", "/tmp/kafka-logs")
	g.mentions(t, "barnabas cluster doctor || true", "/tmp/kafka-logs")
	g.run(t, "echo three | barnabas produce --topic orders; systemctl stop barnabas; systemctl start barnabas")
	g.await(t, ready)
	g.prints(t, consume, "three")
}
