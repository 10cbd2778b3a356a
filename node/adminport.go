package node

import (
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/console/pages"
	"github.com/barnabas-mq/barnabas/console/schemas"
)

// assembleMetrics builds the registries of node-level and per-partition metrics.
func (n *node) assembleMetrics() (registry, ofPartitions metricsRegistry) {
	registry, ofPartitions = newMetricsRegistry(), newMetricsRegistry()
	ofPartitions.MustRegister(console.PartitionMetrics{View: n.raft.View, Controls: n.isController, Logs: n.leaderOffsets})
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		console.StateMetrics{View: n.raft.View, Controls: n.isController, Ends: n.logEnds, Unserved: n.unserved, Counts: n.groupCounts}, clientMetrics{n.kafka.Load})
	n.metrics = newMetrics(registry.Registry)
	n.metrics.general, n.metrics.perPartition = registry, ofPartitions
	n.registerGauges(registry)
	n.countElections(registry)
	registry.MustRegister(memoryMetrics{n}, stallMetrics{n.diskStalls})
	return registry, ofPartitions
}

// assembleAdminPort builds the HTTP server for health checks, metrics and the web console.
func (n *node) assembleAdminPort(registry, ofPartitions metricsRegistry) error {
	cfg, log := n.cfg, n.log
	if cfg.AdminListen != "" {
		adminTLS, err := serverTLS(cfg.AdminTLS, log.With("component", "node", "port", "admin"))
		if err != nil {
			return err
		}
		consoleLog := log.With("component", "console")
		c := console.Config{Listen: cfg.AdminListen, Secure: adminTLS, Access: n.access(), MaxConnections: adminConnections(), Node: n, ZooKeeper: zkCommands{n.zkAtPort}, Metrics: registry, Partitions: ofPartitions, View: n.raft.View, Routes: n.routes(), Log: consoleLog}
		c.Hosts = cfg.ConsoleHosts
		c.Mirrors = n.mirrorAction
		c.PartitionsByDefault = n.partitionMetricsByDefault
		if cfg.Console {
			n.schemas = schemas.New(schemas.Config{Folder: cfg.Schemas, Registry: cfg.SchemaRegistry, FS: n.dir.fs, Clock: n.clock})
			c.Pages = pages.New(consoleNode{n}, !n.changesByConsole(c.Access), consoleLog)
		}
		n.console = console.New(c)
	}
	return nil
}
