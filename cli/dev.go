package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/devcluster"
	"github.com/barnabas-mq/barnabas/cli/output"
)

const devHelp = `Run a local cluster of one or three brokers until Ctrl-C.

All data is kept in one directory and reused at the next start. Node n listens on 127.0.0.1, on each base port plus n-1:
Kafka 9092, ZooKeeper 2181, admin (console, health and metrics) 8080, cluster 7946. A node that exits is not restarted;
restart it with "barnabas server --config DIR/<n>/barnabas.properties", and stop it yourself at the end. Once all nodes are
ready, and until they stop, DIR/cluster.json lists their addresses for scripts.

A new cluster uses DIR/objects for tiered topics and for a backup of the last hour, which takes the space of one more replica.

For clients in containers or on other machines, use --listen 0.0.0.0 and set --advertise to a name by which they reach this
machine. The ports have no authentication. A start without these flags returns to 127.0.0.1.

Set any key of "barnabas server --list-keys" for all nodes with --set or an environment variable. To keep a setting across
restarts, add it to each node's barnabas.properties.`

func (a *app) devCommand() *cobra.Command {
	var c devcluster.Config
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster",
		Long:  devHelp,
		Args:  cobra.NoArgs,
		Example: "  barnabas dev\n" +
			"  barnabas dev --nodes 3 --dir /tmp/three --kafka-port 19092\n" +
			"  barnabas dev --set num.partitions=6\n" +
			"  barnabas dev --listen 0.0.0.0 --advertise devbox.example.com",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("nodes") && c.Nodes == 0 {
				return usagef("--nodes 0: a local cluster has 1 or 3 nodes")
			}
			if err := errors.Join(devcluster.CheckSettings(c.Set), devcluster.CheckHosts(c.Listen, c.Advertise)); err != nil {
				return Usage(err)
			}
			c.Log = slog.New(&lineHandler{w: a.out.Stderr})
			fmt.Fprintf(a.out.Stderr, "starting in %s ...\n", c.Dir)
			return devcluster.Run(cmd.Context(), c, func(cl devcluster.Cluster) { printDev(a.out, c.Dir, cl) })
		},
	}
	f := cmd.Flags()
	f.IntVarP(&c.Nodes, "nodes", "n", 0, "number of brokers, 1 or 3 (default: 1, or the size of the existing cluster)")
	f.StringVarP(&c.Dir, "dir", "d", "barnabas-dev", "data directory of the cluster")
	f.StringVar(&c.Listen, "listen", "", "address to bind the Kafka, ZooKeeper and admin ports to (default 127.0.0.1)")
	f.StringVar(&c.Advertise, "advertise", "", "host that clients are told to connect to (default: --listen, or 127.0.0.1 for 0.0.0.0)")
	f.IntVar(&c.KafkaPort, "kafka-port", 0, "first Kafka port (default 9092)")
	f.IntVar(&c.ZooKeeperPort, "zk-port", 0, "first ZooKeeper port (default 2181)")
	f.IntVar(&c.AdminPort, "admin-port", 0, "first admin port (default 8080)")
	f.IntVar(&c.PeerPort, "cluster-port", 0, "first cluster port (default 7946)")
	f.BoolVar(&c.NoObjectStore, "no-object-store", false, "create the cluster without backups and tiered topics")
	f.StringArrayVar(&c.Set, "set", nil, "key=value for all nodes; may be repeated")
	return cmd
}

func printDev(out *output.Printer, dir string, cl devcluster.Cluster) {
	if out.IsJSON() {
		_ = out.JSON(cl) // a closed terminal is no reason to stop the brokers
		return
	}
	rows := [][]string{{"NODE", "PID", "KAFKA", "ZOOKEEPER", "ADMIN", "CONFIGURATION"}}
	var kafka, zoo []string
	for _, n := range cl.Nodes {
		rows = append(rows, []string{strconv.Itoa(n.ID), strconv.Itoa(n.PID), n.Kafka, n.ZooKeeper, "http://" + n.Admin, n.Config})
		kafka, zoo = append(kafka, n.Kafka), append(zoo, n.ZooKeeper)
	}
	_ = out.Table(rows)
	fmt.Fprintf(out.Stdout, "\nready: --bootstrap-server %s, --zookeeper %s; Ctrl-C stops all nodes\n",
		strings.Join(kafka, ","), strings.Join(zoo, ","))
}

// lineHandler is a slog.Handler that prints each record as one plain line.
type lineHandler struct {
	w interface{ Write([]byte) (int, error) }
}

func (h *lineHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }
func (h *lineHandler) WithAttrs([]slog.Attr) slog.Handler           { return h }
func (h *lineHandler) WithGroup(string) slog.Handler                { return h }
func (h *lineHandler) Handle(_ context.Context, r slog.Record) error {
	line := r.Message
	r.Attrs(func(at slog.Attr) bool { line += fmt.Sprintf(" (%s %v)", at.Key, at.Value); return true })
	_, err := fmt.Fprintln(h.w, line)
	return err
}
