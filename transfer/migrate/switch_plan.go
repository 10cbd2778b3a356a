package migrate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// This file builds the agent's job for a switch: it finds the running servers, and describes how the node is
// started in their place. connectAgents, newJob and clientPorts also serve a managed rollback.
//
// The agent is the background process that replaces Kafka and ZooKeeper with the node on one host (package
// switchover). The plan is what `migrate prepare` has stored about the host, and ZooKeeperOnly marks one without a broker.

// planSwitch describes the switch of a prepared host.
func (h *Host) planSwitch(ctx context.Context, o SwitchOptions) (*switchover.Job, error) {
	p := h.record.plan
	c, err := h.AdoptedConfig()
	if err != nil {
		return nil, err
	}
	job, err := h.inspectServers(ctx, p, c, o)
	if err != nil {
		return nil, err
	}
	connectAgents(job, p.Peers, c, o.Port)
	return job, nil
}

// connectAgents lets the broker with the lowest ID coordinate. brokers has their cluster ports.
func connectAgents(job *switchover.Job, brokers map[id.BrokerID]string, c config.Config, port int) {
	job.Brokers = slices.Sorted(maps.Keys(brokers))
	if c.Certificate != "" {
		job.Certificate = absolute(c.Certificate)
	}
	coordinator, _ := splitAddress(brokers[job.Brokers[0]])
	job.Coordinator = joinAddress(coordinator, port)
	// A participant only calls the coordinator, so its own port need not be reachable.
	job.Listen = "localhost:0"
	if job.Node == job.Brokers[0] {
		bound, _ := splitAddress(c.ClusterListen)
		job.Listen = joinAddress(bound, port)
	}
}

// newJob returns a job without servers.
func (s *Site) newJob(p plan, c config.Config, o SwitchOptions) (*switchover.Job, error) {
	program, err := os.Executable()
	switch {
	case err != nil:
		return nil, err
	case o.Kafka.Start != "" && s.ZooKeeperOnly:
		return nil, errors.New("this host has no broker: leave out --kafka-stop and --kafka-start")
	case o.ZooKeeper.Start != "" && !s.hasZooKeeper(p):
		return nil, errors.New("this host has no ZooKeeper server: leave out --zookeeper-stop and --zookeeper-start")
	}
	return &switchover.Job{
		Node: p.Node, Attempt: rand.Text(),
		ClusterID:    p.ClusterID,
		Secret:       c.Secret,
		Wait:         o.Wait,
		MaxPause:     o.MaxPause,
		ControlFiles: s.controlFiles(),
		Self: process.Command{
			Path: program,
			Args: o.Flags,
			Env:  os.Environ(),
			Dir:  absolute("."),
			UID:  uint32(os.Geteuid()),
		},
	}, nil
}

// hasZooKeeper reports whether the node replaces a ZooKeeper server.
func (s *Site) hasZooKeeper(p plan) bool {
	return s.ZooKeeperOnly || p.Derived[zooKeeperListenerKey] != ""
}

// checkSwitch runs the preconditions of a switch before the host is prepared, and reports whether to
// recommend one. It only warns, because the manual steps remain.
func (h *Host) checkSwitch(ctx context.Context, in *inspection, o SwitchOptions, findings *Findings) bool {
	if h.ConfigError != nil || h.record.Phase == adopted {
		return false
	}
	c := h.Config
	if !h.ZooKeeperOnly && !h.configuration().setsAny("zookeeper.port", "zookeeper.listener") {
		c.ZooKeeperListen = in.plan.Derived["zookeeper.listener"]
	}
	job, err := h.inspectServers(ctx, in.plan, c, o)
	switch {
	case errors.Is(err, switchover.ErrUnknownSupervisor):
		findings.warn("", "%v", err)
	case err != nil:
		findings.warn("", "`migrate switch` would refuse, so the steps below are the manual ones: %v", err)
		return false
	}
	if n := in.cluster.Counts().UnderReplicated; n > 0 {
		findings.warn("let them catch up", "`migrate switch` refuses while replicas are out of sync, as now in %s",
			display.Count(n, "partition"))
	}
	if job.Kafka != nil && job.Kafka.NoHandover {
		findings.warn("", noHandoverWarning)
	}
	return true
}

const noHandoverWarning = "Kafka's sockets cannot be handed over, which needs root and Linux 5.6. " +
	"Requests that are sent during the pause fail at its end unless their clients retry, " +
	"and those with acks=0 are lost"

var errSharedEnsemble = errors.New("other Kafka clusters or the applications in --leave-znodes use this ZooKeeper ensemble, so it cannot be stopped")

// inspectServers identifies the processes that own this configuration's files and ports, and verifies
// that a switch can control them. If the error is switchover.ErrUnknownSupervisor, the job is still complete.
func (h *Host) inspectServers(ctx context.Context, p plan, c config.Config, o SwitchOptions) (*switchover.Job, error) {
	switch {
	case p.SharedEnsemble:
		return nil, errSharedEnsemble
	case len(p.Without) > 0:
		return nil, fmt.Errorf("a switch needs every broker, but this host was prepared without %v", p.Without)
	}
	job, err := h.newJob(p, c, o)
	if err != nil {
		return nil, err
	}
	if !h.ZooKeeperOnly {
		job.Kafka, err = h.findKafka(c)
		if err != nil {
			return nil, err
		}
		job.Kafka.UseCommands(o.Kafka.Stop, o.Kafka.Start, job.Self)
	}
	if h.hasZooKeeper(p) {
		found, server, err := runningServer(ctx, c.ZooKeeperListen)
		if err != nil {
			return nil, fmt.Errorf("cannot identify ZooKeeper at the node's ZooKeeper port: %w", err)
		}
		if p.Server != nil && !slices.Equal(server.Dirs, p.Server.Dirs) {
			return nil, fmt.Errorf("the ZooKeeper server at %s uses %v, but this host was prepared for %v",
				c.ZooKeeperListen, server.Dirs, p.Server.Dirs)
		}
		job.ZooKeeper = &switchover.Service{Name: "ZooKeeper", Process: *found, Addrs: []string{c.ZooKeeperListen}}
		job.ZooKeeper.UseCommands(o.ZooKeeper.Stop, o.ZooKeeper.Start, job.Self)
		job.Server = server.ID
		job.Ensemble = slices.Concat(server.Voters, server.Observers)
	}
	job.Barnabas = h.newNodeStartup().nodeService(job.Self, cmp.Or(job.Kafka, job.ZooKeeper).Process.Command)
	job.Barnabas.UseCommands(o.Node.Stop, o.Node.Start, job.Self)
	return job, job.Inspect(ctx, o.NoSupervisor)
}

// findKafka identifies the one process that locks all log directories.
func (s *Site) findKafka(c config.Config) (*switchover.Service, error) {
	kafka := &switchover.Service{Name: "Kafka"}
	for _, dir := range s.logDirs() {
		kafka.Lock = absolute(filepath.Join(dir, lockFile))
		p, err := process.Locking(kafka.Lock)
		if err != nil {
			return nil, fmt.Errorf("cannot identify the running Kafka: %w", err)
		} else if kafka.Process.PID != 0 && p.PID != kafka.Process.PID {
			return nil, fmt.Errorf("both process %d and process %d use directories of log.dirs", kafka.Process.PID, p.PID)
		}
		kafka.Process = *p
	}
	kafka.Addrs, kafka.Unadvertised = clientPorts(c)
	return kafka, nil
}

// clientPorts returns the addresses of Kafka's listeners, and of those among them that are not advertised.
func clientPorts(c config.Config) (all, unadvertised []string) {
	for _, bound := range c.BoundListeners() {
		all = append(all, bound.Address())
		hasSameName := func(l config.Listener) bool { return l.Name == bound.Name }
		if !slices.ContainsFunc(c.Advertised, hasSameName) {
			unadvertised = append(unadvertised, bound.Address())
		}
	}
	return all, unadvertised
}

// nodeService gives the node the user, environment, directory and limits of the server that it replaces.
func (ns *nodeStartup) nodeService(self, replaced process.Command) switchover.Service {
	node := replaced
	node.Path = self.Path
	node.Args = append([]string{self.Path}, ns.serverArguments()...)
	node.Env = ns.nodeEnvironment(self.Env, replaced.Env)
	// A relative path is the operator's, because those of the old server were made absolute.
	if hasRelativePath(ns.servicePaths()) {
		node.Dir = self.Dir
	}
	// The node must run as the owner of Kafka's files, who also owns the imported logs.
	if owner, _ := ownerOf(ns.disks[0].source); uint32(owner.UID) != node.UID {
		node.UID = uint32(owner.UID)
		node.GID = uint32(owner.GID)
		node.Groups = nil
	}
	return switchover.Service{
		Name:    "barnabas",
		Process: process.Process{Command: node},
		Unit:    ns.Unit,
		Lock:    absolute(ns.disks[0].data(lockFile)),
	}
}

// nodeVariable matches the variables that configure barnabas but not a JVM.
var nodeVariable = lazyregexp.New(`^(KAFKA_\w+|BARNABAS_\w+|CLUSTER_ID|NOTIFY_SOCKET|GO(GC|MEMLIMIT|MAXPROCS|DEBUG|TRACEBACK)|` +
	`AWS_\w+|(?i:(https?|no)_proxy)|SSL_CERT_(FILE|DIR)|KRB5_CONFIG)=`)

// nodeEnvironment takes each nodeVariable from the operator, so that the node has the settings that were
// rehearsed. A start script's KAFKA_LOG_DIR, for example, does not mean log.dir. The operator's value also
// wins for a variable that a config provider reads.
func (ns *nodeStartup) nodeEnvironment(operator, replaced []string) []string {
	env := slices.DeleteFunc(slices.Clone(replaced), nodeVariable.MatchString)
	for _, pair := range operator {
		name, _, _ := strings.Cut(pair, "=")
		if nodeVariable.MatchString(pair) || ns.refersToVariable(name) {
			env = slices.DeleteFunc(env, func(other string) bool { return strings.HasPrefix(other, name+"=") })
			env = append(env, pair)
		}
	}
	return env
}

// refersToVariable reports whether a setting contains a reference such as ${env:name}.
func (ns *nodeStartup) refersToVariable(name string) bool {
	sources := []map[string]string{ns.Origin.FileValues, ns.Origin.Takeover.Overrides, ns.record.Overrides, ns.Overrides}
	for _, settings := range sources {
		for _, value := range settings {
			if strings.Contains(value, ":"+name+"}") {
				return true
			}
		}
	}
	return false
}

func describeSwitch(job *switchover.Job, agentDir switchover.AgentDir) string {
	var steps []string
	commit := "serve the waiting clients"
	notes := ""
	if k := job.Kafka; k != nil {
		commit = "kill Kafka and " + commit
		if k.Commands != nil {
			commit += fmt.Sprintf(", then run `%s`", k.Commands.Stop)
		}
		if k.NoHandover {
			steps = append(steps, fmt.Sprintf("freeze %v", k))
			notes = noHandoverWarning + ".\n"
		} else {
			steps = append(steps, fmt.Sprintf("freeze %v and reset its connections", k))
		}
	}
	if z := job.ZooKeeper; z != nil {
		if z.Commands != nil {
			steps = append(steps, fmt.Sprintf("stop %v with `%s` and hold its port", z, z.Commands.Stop))
		} else {
			steps = append(steps, fmt.Sprintf("kill %v and hold its port", z))
		}
		if z.Unit == "" {
			notes += "After the switch, make sure that a reboot starts barnabas and not ZooKeeper, which would take its port.\n"
		}
	}
	switch node := &job.Barnabas; {
	case node.Commands != nil:
		steps = append(steps, fmt.Sprintf("start barnabas with `%s`", node.Commands.Start))
	case node.Unit != "":
		steps = append(steps, "start "+node.Unit)
		commit += ", then enable the new unit and disable the old ones"
	default:
		steps = append(steps, "start barnabas without a supervisor, with its log in "+agentDir.LogOf(node))
	}
	steps = append(steps, fmt.Sprintf("if all nodes are ready within %v, %s",
		job.MaxPause, commit), "otherwise, return to Kafka and ZooKeeper")
	return "\nWhen all hosts have confirmed, this one will:\n  - " + strings.Join(steps, "\n  - ") + "\n" + notes
}
