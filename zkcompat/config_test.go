package zkcompat_test

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/zkcompat"
)

func TestInvalidConfigurationIsRefused(t *testing.T) {
	limits := func(c *zkcompat.Config) []*int {
		return []*int{
			&c.MaxQueuedBytes, &c.MaxBorrowed, &c.MaxPending, &c.MaxOutput, &c.MaxUnsent,
			&c.MaxUnfinished, &c.MaxWatches, &c.MaxWatchBytes, &c.ReadRate, &c.ReadBurst,
		}
	}
	smallest := zkcompat.Config{Backend: newBackend(t), MinTimeout: time.Second, MaxTimeout: time.Second, Chroots: []string{"/kafka"}}
	for _, limit := range limits(&smallest) {
		*limit = 1
	}
	if _, err := zkcompat.New(smallest); err != nil {
		t.Fatal(err)
	}
	spoilers := []func(*zkcompat.Config){
		func(c *zkcompat.Config) { c.Backend = nil },
		func(c *zkcompat.Config) { c.MinTimeout = -1 },
		func(c *zkcompat.Config) { c.MaxTimeout-- },
		func(c *zkcompat.Config) { c.Chroots = []string{"/"} },
		func(c *zkcompat.Config) { c.Chroots = []string{"kafka"} },
	}
	for i := range limits(&smallest) {
		spoilers = append(spoilers, func(c *zkcompat.Config) { *limits(c)[i] = -1 })
	}
	for i, spoil := range spoilers {
		cfg := smallest
		spoil(&cfg)
		if _, err := zkcompat.New(cfg); err == nil {
			t.Errorf("configuration %d was accepted", i)
		}
	}
	node := newFakeLog(t, 1).node(t, 0)
	for _, cfg := range []zkcompat.BackendConfig{{Proposer: node}, {Views: node}} {
		if _, err := zkcompat.NewBackend(cfg); err == nil {
			t.Error("a backend lacks a dependency")
		}
	}
}
