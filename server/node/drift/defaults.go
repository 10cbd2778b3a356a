package drift

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/peers"
	"github.com/barnabas-mq/barnabas/transfer/kafkadefaults"
)

// ErrNewDefaults makes node.Run start the node again, because its components read their settings once.
var ErrNewDefaults = errors.New("this node has inherited the defaults that the cluster kept from Kafka")

// Defaults are those that a cluster has kept from Kafka, as far as they apply to this node. An adopted
// node has them from its migration. A new node inherits them before it joins, and passes them on.
// Defaults is immutable.
type Defaults struct {
	dir     *datadir.Dir
	own     map[string]string // the settings that the node was given
	adopted bool
	inForce map[string]string
}

// LoadDefaults applies the defaults that the node has inherited to c.
func LoadDefaults(dir *datadir.Dir, c config.Config) (*Defaults, config.Config, error) {
	d := &Defaults{dir: dir, own: map[string]string{}}
	for _, s := range c.Settings {
		if s.Given {
			d.own[s.Name] = s.Value
		}
	}
	// KeptByNode returns nil unless the node's own settings show that it was adopted.
	d.inForce = kafkadefaults.KeptByNode(d.own)
	d.adopted = d.inForce != nil
	if d.adopted {
		return d, c, nil
	}
	stored, err := d.read()
	if err == nil {
		d.inForce = kafkadefaults.Inherit(stored, d.own)
		c, err = c.WithDefaults(d.inForce)
	}
	if err != nil {
		return nil, c, fmt.Errorf("cannot apply %s: %w: "+
			"restore the file, or delete it and set the keys that `barnabas cluster doctor` then reports as different",
			dir.DefaultsFile(), err)
	}
	return d, c, nil
}

func (d *Defaults) read() (stored map[string]string, err error) {
	text, err := vfs.ReadFile(d.dir.FS, d.dir.DefaultsFile())
	switch {
	case errors.Is(err, vfs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case !datadir.ChecksumValid(text):
		return nil, errors.New("wrong checksum")
	}
	err = json.NewDecoder(bytes.NewReader(text)).Decode(&stored)
	return stored, err
}

// inherit stores the cluster's defaults and returns ErrNewDefaults, unless they are in force already.
func (d *Defaults) inherit(kept map[string]string) error {
	wanted := kafkadefaults.Inherit(kept, d.own)
	if d.adopted || maps.Equal(wanted, d.inForce) {
		return nil
	}
	text, _ := json.Marshal(wanted) // cannot fail
	if err := vfs.WriteFileAtomic(d.dir.FS, d.dir.DefaultsFile(), datadir.WithChecksum(append(text, '\n'))); err != nil {
		return fmt.Errorf("cannot store the cluster's defaults: %w", err)
	}
	return fmt.Errorf("%w: %v", ErrNewDefaults, wanted)
}

// keptBy merges the defaults that are in force on the running members. Where they differ, the first
// member decides. The result is not nil.
// Only the brokers count, unless all are down (references).
func (s *Service) keptBy(ctx context.Context, members []Member) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, peers.QueryTimeout)
	defer cancel()
	members = references(members)
	each, errs := make([]map[string]string, len(members)), make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if b, ok := s.View().Broker(m.ID); ok && m.Values != nil {
			wg.Go(func() { each[i], errs[i] = s.keptOn(ctx, b) })
		}
	}
	wg.Wait()
	kept := map[string]string{}
	for _, defaults := range slices.Backward(each) {
		maps.Copy(kept, defaults)
	}
	return kept, errors.Join(errs...)
}

func (s *Service) keptOn(ctx context.Context, b *state.Broker) (kept map[string]string, err error) {
	if b.Directory == s.Cluster.Self().Directory {
		return s.Defaults.inForce, nil
	}
	response, err := s.Cluster.Call(ctx, peer.ToDirectory(b.Directory), methodKept, nil)
	if err == nil {
		err = json.Unmarshal(response, &kept)
	}
	return kept, err
}
