package migrate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jmxrules"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// This file deals with the monitoring that depends on the old servers' JVMs. The node can serve the port of
// Kafka's Prometheus jmx_exporter, with the same rules. For the rest it warns. An agent here is a Java agent, not
// that of a switch.

const (
	exporterListenerKey = "barnabas.jmx.exporter.listener"
	exporterRulesKey    = "barnabas.jmx.exporter.rules"
	exporterVersionKey  = "barnabas.jmx.exporter.version"
	// exporterRequestVersionsKey splits request counts by API version, as Kafka does since 2.0.
	exporterRequestVersionsKey = "barnabas.jmx.exporter.request.versions"

	metricsRemedy = "its dashboards and alerts go silent, so scrape /metrics on the admin port instead, " +
		"or set " + exporterListenerKey + " and " + exporterRulesKey
)

// exporter returns the jmx_exporter agent that the node replaces, which is Kafka's first, and the
// settings for that. They are nil if there is none.
func (cfg configuration) exporter() (takeover.Agent, map[string]string) {
	j := cfg.Origin.Takeover.JVM
	for _, agent := range j.Agents {
		listener, file, ok := agent.Exporter()
		if ok && !cfg.isZooCfg {
			return agent, map[string]string{exporterListenerKey: listener, exporterRulesKey: j.Path(file)}
		}
	}
	return takeover.Agent{}, nil
}

// planExporter lets the node serve the port of Kafka's jmx_exporter. No failure is a blocker.
func (pl *planner) planExporter(in *inspection) {
	agent, settings := pl.exporter()
	turnedOff := hasKey(pl.Properties, exporterListenerKey) && pl.Properties[exporterListenerKey] == ""
	if settings == nil || turnedOff {
		return
	}
	settings[exporterVersionKey] = cmp.Or(jmxrules.AgentVersion(agent.Path), pl.record.Derived[exporterVersionKey])
	if !in.plan.Release.Before("2.0") {
		settings[exporterRequestVersionsKey] = "true"
	}
	maps.DeleteFunc(settings, func(_, value string) bool { return value == "" })
	_, err := pl.Config.WithDefaults(settings)
	if err != nil {
		in.findings.warn("correct that with --override, or its alerts go silent",
			"the node cannot replace jmx_exporter (%v)", err)
		return
	}
	inForce := func(key string) string { return cmp.Or(pl.Properties[key], settings[key]) }
	if pl.overlapsAdminPort(in.plan, inForce(exporterListenerKey)) {
		in.findings.warn("to keep its metrics, pass --override admin.port=PORT on every host",
			"the node cannot replace jmx_exporter, because %s becomes the admin port", inForce(exporterListenerKey))
		return
	}
	maps.Copy(in.plan.Derived, settings)
	err = jmxrules.Check(inForce(exporterRulesKey), inForce(exporterVersionKey))
	if err != nil {
		in.findings.warn("", "the port of jmx_exporter (%s) will stay closed, so its alerts go silent: %v",
			inForce(exporterListenerKey), err)
	}
}

// overlapsAdminPort reports whether the node's admin port would keep it from listening on addr.
func (pl *planner) overlapsAdminPort(p plan, addr string) bool {
	host, port := splitAddress(addr)
	adminHost, adminPort := splitAddress(pl.Config.AdminListen)
	samePort := strconv.Itoa(port) == cmp.Or(p.Derived["admin.port"], strconv.Itoa(adminPort))
	return samePort && (host == adminHost || isWildcard(host) || isWildcard(adminHost))
}

// checkMonitoring names what ends with the JVMs of this host, and what replaces it.
func (ch *checker) checkMonitoring(in *inspection, f *Findings) {
	const logsRemedy = "the node logs to standard error, which systemd keeps in its journal; " +
		"point log shippers and their alerts there, and see --log-format"
	zooKeeper := in.plan.ZooKeeperPort.JVM
	if zooKeeper.Known() && !in.plan.SharedEnsemble {
		const remedy = "its dashboards and alerts go silent, " +
			"so use the four-letter word mntr or /metrics on a node's admin port instead"
		f.warnOfJMX("ZooKeeper", jmxPort(zooKeeper), remedy)
		for _, agent := range zooKeeper.Agents {
			f.warn(remedy, "ZooKeeper's %s ends with the JVM", describeAgent(agent))
		}
		f.warn(logsRemedy, "ZooKeeper's log files%s end with the JVM", logLocation(zooKeeper, "zookeeper.log.dir"))
	}
	if ch.ZooKeeperOnly {
		return
	}
	kafka := ch.Origin.Takeover.JVM
	f.warnOfJMX("Kafka", cmp.Or(jmxPort(kafka), in.registeredJMXPort()), metricsRemedy)
	replaced, _ := ch.exporter()
	for _, agent := range kafka.Agents {
		if agent != replaced || !hasKey(in.plan.Derived, exporterListenerKey) {
			f.warn(metricsRemedy, "Kafka's %s ends with the JVM", describeAgent(agent))
		}
	}
	if !kafka.Known() {
		f.warn(metricsRemedy, "any Java agent of Kafka's, such as Jolokia or jmx_exporter, ends with the JVM")
	}
	for _, key := range []string{"metric.reporters", "kafka.metrics.reporters"} {
		if ch.Properties[key] != "" {
			f.warn(metricsRemedy, "the metrics reporter in %s (%s) ends with the JVM", key, ch.Properties[key])
		}
	}
	f.warn(logsRemedy, "Kafka's log files%s, such as server.log, controller.log and state-change.log, end with the JVM",
		logLocation(kafka, "kafka.logs.dir"))
}

func (f *Findings) warnOfJMX(server, port, remedy string) {
	if port != "" {
		f.warn(remedy, "%s's remote JMX on port %s ends with the JVM", server, port)
	}
}

func jmxPort(j takeover.JVM) string { return j.System["com.sun.management.jmxremote.port"] }

// registeredJMXPort returns the port in this broker's registration, or "".
func (in *inspection) registeredJMXPort() string {
	var registration struct {
		Port int `json:"jmx_port"`
	}
	err := json.Unmarshal(in.tree.Nodes[fmt.Sprintf("%s/brokers/ids/%d", in.plan.Chroot, in.plan.Node)].Data, &registration)
	if err != nil || registration.Port <= 0 {
		return ""
	}
	return strconv.Itoa(registration.Port)
}

// describeAgent omits the agent's options, which may hold a password.
func describeAgent(a takeover.Agent) string {
	name := filepath.Base(a.Path)
	listener, _, isExporter := a.Exporter()
	switch {
	case isExporter:
		return "jmx_exporter at " + listener
	case strings.Contains(strings.ToLower(a.Path), "jolokia"):
		return "Jolokia agent " + name
	}
	return "agent " + name
}

func logLocation(j takeover.JVM, property string) string {
	if j.System[property] == "" {
		return ""
	}
	return " in " + j.Path(j.System[property])
}
