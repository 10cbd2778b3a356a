package main

import (
	"context"
	"errors"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
)

const (
	barnabas  = "barnabas"
	kafka     = "kafka-1.1.1"
	zookeeper = "zookeeper"
)

var systemNames = []string{barnabas, kafka, zookeeper}

// system is a running cluster with the clients of each operation.
type system struct {
	*launch.Cluster
	name  string
	loads map[string]load // by operation name
}

// start starts a system and connects the clients of a comparison.
func start(ctx context.Context, name, bin string, c comparison) (*system, error) {
	configs := map[string]launch.System{
		barnabas:  launch.Barnabas{Binary: bin, Proxied: true},
		kafka:     launch.OldKafka{Proxied: true},
		zookeeper: launch.ZooKeeper{Proxied: true},
	}
	cluster, err := launch.Start(ctx, configs[name])
	if err != nil {
		return nil, err
	}
	s := &system{Cluster: cluster, name: name, loads: map[string]load{}}
	if err := s.connect(ctx, c); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *system) connect(ctx context.Context, c comparison) error {
	if c.peer == kafka {
		if err := s.CreateTopic(topic, clients); err != nil {
			return err
		}
	}
	for _, op := range c.operations {
		l, err := op.open(ctx, s.Cluster)
		if err != nil {
			return err
		}
		s.loads[op.name] = l
	}
	return nil
}

func (s *system) close() error {
	for _, l := range s.loads {
		l.close()
	}
	return s.Close()
}
