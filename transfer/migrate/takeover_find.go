package migrate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// This file finds the running Kafka or ZooKeeper process of a configuration file, so that the node can take over its
// arguments and system properties. A Site is a host's directories with the stored state of their migration (site.go).

// Search describes the server that a migrate command is meant for.
type Search struct {
	File string
	// Named has the directories that File and the command's flags name. Prepared has those of an
	// earlier step, and otherwise equals Named.
	Named, Prepared *Site
	// Explicit means that a flag or a variable has named the directories.
	Explicit bool
	// ZooKeeperAddr is the client port, if File is a zoo.cfg.
	ZooKeeperAddr string
}

// Sighting is the result of a Search: the running server, or the reason why none was inspected.
type Sighting struct {
	JVM     takeover.JVM
	Failure error
}

// Run finds the server. It fails only if several qualify.
func (s Search) Run(ctx context.Context) (Sighting, error) {
	if s.Named.ZooKeeperOnly {
		return s.Prepared.sight(func() (*process.Process, error) { return process.Listening(ctx, s.ZooKeeperAddr) }), nil
	}
	found := s.Named.sightKafka()
	// The search by command line below is only for a host on which neither a flag nor a migration in progress
	// identifies the directories.
	switch {
	case found.JVM.Known() || s.Explicit:
		return found, nil
	case s.Prepared.Begun() && s.Prepared.record.Phase != rolledBack:
		return s.Prepared.sightKafka(), nil
	}
	// The file does not name the directories if they are relative, or if an argument overrides them.
	isKafka := func(args []string) bool {
		return takeover.IsJava(args) && slices.ContainsFunc(args, takeover.IsKafkaClass)
	}
	for _, p := range process.Matching(isKafka) {
		j, _ := jvmOf(p)
		if !sameFile(j.File, s.File) {
			continue
		}
		if found.JVM.Known() {
			return Sighting{}, fmt.Errorf("both process %d and process %d run Kafka with %s: "+
				"choose one with --override log.dirs=DIRECTORIES",
				found.JVM.PID, j.PID, s.File)
		}
		found = Sighting{JVM: j}
	}
	return found, nil
}

func (s *Site) sightKafka() Sighting {
	return s.sight(func() (*process.Process, error) { return process.Locking(filepath.Join(s.disks[0].source, lockFile)) })
}

// sight ignores a server that runs after the node has replaced it.
func (s *Site) sight(find func() (*process.Process, error)) Sighting {
	if len(s.disks) == 0 || s.formed() || s.rollingBack() {
		return Sighting{Failure: process.ErrNone}
	}
	p, err := find()
	if err != nil {
		return Sighting{Failure: err}
	}
	j, isJava := jvmOf(p)
	if !isJava {
		return Sighting{Failure: fmt.Errorf("%w of Java was found, only %s", process.ErrNone, p.Path)}
	}
	return Sighting{JVM: j}
}

func jvmOf(p *process.Process) (j takeover.JVM, isJava bool) {
	j, isJava = takeover.ParseJVM(p.Args, p.Env, strings.TrimSuffix(p.Dir, " (deleted)"))
	j.PID = p.PID
	j.Started, j.OpenFiles = p.Runtime()
	return j, isJava
}

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errors.Join(errA, errB) == nil && os.SameFile(infoA, infoB)
}
