package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// This file finds the ZooKeeper server on this host and parses its zoo.cfg. The planner stores the result in the
// migration's plan, and pl.record has what an earlier migrate command has stored. pl.ZooKeeperOnly means that the
// host has no broker, and pl.Origin.Sighting is the running server that the command's configuration file belongs to.

// zooKeeperServer is one member of the ensemble, as its zoo.cfg describes it.
type zooKeeperServer struct {
	ID        int      `json:"id"`   // 0 for a standalone server
	Dirs      []string `json:"dirs"` // dataDir, and dataLogDir if it differs
	Voters    []int    `json:"voters"`
	Observers []int    `json:"observers,omitempty"`
	// Quorum is a number of Voters among which one has every acknowledged write.
	Quorum int `json:"quorum"`
	// ClientAddress is the host:port at the end of the server's own server.N, or "". It replaces clientPortAddress
	// and clientPort. The host is as written, and empty for all interfaces.
	ClientAddress string `json:"clientAddress,omitempty"`
}

// planServer remembers the files and the settings of the ZooKeeper server on this host, because only its
// running process reveals them.
func (pl *planner) planServer(ctx context.Context, in *inspection) (err error) {
	p := &in.plan
	var running takeover.JVM
	var found *zooKeeperServer
	var searchErr error
	addr := p.Derived[zooKeeperListenerKey]
	if pl.ZooKeeperOnly {
		running = pl.Origin.Sighting.JVM
	} else if addr != "" && in.tree.Live {
		var owner *process.Process
		owner, found, searchErr = runningServer(ctx, addr)
		if owner != nil {
			running, _ = jvmOf(owner) // it has ZooKeeper's main class
		}
	}
	switch {
	case pl.ZooKeeperOnly && pl.ZooConfig != "":
		return errors.New("--zoo-cfg applies only to a broker's host: --config already names a zoo.cfg")
	case pl.ZooKeeperOnly || pl.ZooConfig != "":
		p.Server, err = readServer(absolute(cmp.Or(pl.ZooConfig, pl.File)), pl.zooKeeperWorkDir(running))
	default:
		p.Server = cmp.Or(found, pl.record.Server)
	}
	if err != nil {
		return err
	}
	if searchErr != nil && p.Server == nil && !p.SharedEnsemble {
		in.findings.warn("run this as root, or pass --zoo-cfg to `migrate prepare`",
			"the files of the ZooKeeper server on this host were not found (%v), so its session limits, "+
				"SASL users and other settings are not taken over",
			searchErr)
	}
	pl.planZooKeeperSettings(in, running)
	if in.tree.Live {
		keepOnLoopback(ctx, p)
	}
	return nil
}

// zooKeeperWorkDir returns the directory at which the relative paths of a zoo.cfg start.
func (pl *planner) zooKeeperWorkDir(running takeover.JVM) string {
	return cmp.Or(running.Dir, pl.record.ZooKeeperPort.JVM.Dir, absolute("."))
}

// runningServer identifies the ZooKeeper server that listens at an address of this host.
func runningServer(ctx context.Context, addr string) (*process.Process, *zooKeeperServer, error) {
	p, err := process.Listening(ctx, addr)
	if err != nil {
		return nil, nil, err
	}
	// ZooKeeper's command line ends with its main class and its configuration file.
	n := len(p.Args)
	if n < 2 || !strings.HasPrefix(p.Args[n-2], "org.apache.zookeeper.server.") {
		return nil, nil, fmt.Errorf("process %d listens at %s, but is not a ZooKeeper server that was started with a configuration file",
			p.PID, addr)
	}
	server, err := readServer(p.Args[n-1], p.Dir)
	return p, server, err
}

// readServer parses a zoo.cfg. Relative paths start at workDir.
func readServer(file, workDir string) (*zooKeeperServer, error) {
	locate := func(path string) string {
		if filepath.IsAbs(path) {
			return filepath.Clean(path)
		}
		return filepath.Join(workDir, path)
	}
	values, err := readProperties(locate(file))
	if err != nil {
		return nil, err
	}
	if values["dataDir"] == "" {
		return nil, fmt.Errorf("%s is missing or has no dataDir: pass ZooKeeper's zoo.cfg", file)
	}
	dynamic := values["dynamicConfigFile"]
	if dynamic != "" {
		members, err := readProperties(locate(dynamic))
		if err != nil || len(members) == 0 {
			return nil, errors.Join(fmt.Errorf("cannot read the ensemble's members from %s", dynamic), err)
		}
		maps.Copy(values, members)
	}
	dataDir := locate(values["dataDir"])
	dataLogDir := locate(cmp.Or(values["dataLogDir"], values["dataDir"]))
	s := &zooKeeperServer{Dirs: slices.Compact([]string{dataDir, dataLogDir})}
	hasGroups := s.addMembers(values)
	isStandalone := len(s.Voters)+len(s.Observers) <= 1
	myID, err := readMyID(dataDir)
	switch {
	case isStandalone:
		s.Voters = []int{0}
	case err != nil:
		return nil, err
	default:
		s.ID = myID
	}
	s.ClientAddress = clientAddressOfServer(values[fmt.Sprint("server.", myID)]) // a standalone server obeys it too
	s.Quorum = len(s.Voters)/2 + 1
	if hasGroups { // a hierarchical quorum need not be a majority, so only all voters are certain to meet it
		s.Quorum = len(s.Voters)
	}
	return s, nil
}

// clientAddressOfServer returns the client address in a server.N value such as zk1:2888:3888;2181 or
// zk1:2888:3888:participant;[::1]:2181, or "" if it has none.
func clientAddressOfServer(value string) string {
	_, addr, found := strings.Cut(value, ";")
	addr = strings.TrimSpace(addr)
	if !found {
		return ""
	}
	if !strings.Contains(addr, ":") {
		return ":" + addr
	}
	if host, port := splitAddress(addr); isWildcard(host) {
		return joinAddress("", port)
	}
	return addr
}

// addMembers adds the servers of the keys server.N, and reports whether there is a key group.N.
func (s *zooKeeperServer) addMembers(values map[string]string) (hasGroups bool) {
	for _, key := range slices.Sorted(maps.Keys(values)) {
		kind, number, _ := strings.Cut(key, ".")
		n, err := strconv.Atoi(number)
		switch {
		case err != nil:
		case kind == "group":
			hasGroups = true
		case kind == "server" && strings.Contains(strings.ToLower(values[key]), ":observer"):
			s.Observers = append(s.Observers, n)
		case kind == "server":
			s.Voters = append(s.Voters, n)
		}
	}
	return hasGroups
}

// readMyID returns 0 for a standalone server, which needs no ID.
func readMyID(dataDir string) (int, error) {
	text, err := textfile.Read(filepath.Join(dataDir, "myid"))
	if err != nil {
		return 0, nil
	}
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil {
		return 0, fmt.Errorf("ZooKeeper's myid file is invalid: %w", err)
	}
	return n, nil
}

func (s *zooKeeperServer) readTree() (*zkclient.Tree, error) {
	files, err := zkclient.ReadFiles(s.Dirs...)
	if err != nil {
		return nil, fmt.Errorf("cannot read ZooKeeper's files: %w", err)
	}
	return files.Tree(), nil
}
