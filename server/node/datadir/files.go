package datadir

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
)

// ContactFile records that a cluster expected a member at the address of this empty node.
func (d *Dir) ContactFile() string { return filepath.Join(d.Path, "expected-by") }

// KeysFile holds the node's certificate and keys for the cluster port.
func (d *Dir) KeysFile() string { return filepath.Join(d.Path, "cluster.pem") }

// SaveKeys atomically writes the keys to a file that only its owner can read.
func (d *Dir) SaveKeys(k *trust.Keys) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("data directory: %w", err)
		}
	}()
	text, err := k.Marshal()
	if err != nil {
		return err
	}
	return vfs.WriteSecret(d.FS, d.KeysFile(), text)
}

// IsBlank reports whether Raft has never run in this directory.
func (d *Dir) IsBlank() (bool, error) {
	names, err := d.FS.ReadDir(d.RaftDir())
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return false, fmt.Errorf("data directory: %w", err)
	}
	return len(names) == 0, nil
}

func (d *Dir) RaftDir() string { return filepath.Join(d.Path, "raft") }

func (d *Dir) PartitionsDir() string { return filepath.Join(d.Path, "partitions") }

func (d *Dir) MetaFile() string { return filepath.Join(d.Path, "meta.properties") }

func (d *Dir) metaCopy() string { return filepath.Join(d.Path, "meta.properties.copy") }

// ClientsFile holds the console's history of clients.
func (d *Dir) ClientsFile() string { return filepath.Join(d.Path, "clients.json") }

// KnownIPsFile holds the last known IP addresses of the members that advertise host names.
func (d *Dir) KnownIPsFile() string { return filepath.Join(d.Path, "peer-addresses") }

// DefaultsFile holds the defaults that the node inherited when it joined an adopted cluster.
func (d *Dir) DefaultsFile() string { return filepath.Join(d.Path, "inherited-defaults") }

// MembershipFile lists the current and former members of the cluster.
func (d *Dir) MembershipFile() string { return filepath.Join(d.Path, "leavers") }
