package devcluster

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

const (
	loopback     = "127.0.0.1"
	manifestName = "dev.json"
	devLock      = "dev.lock"
	clusterName  = "cluster.json"
	clusterLock  = "cluster.lock"
	configName   = "barnabas.properties"
	logName      = "barnabas.log"
)

// manifest is the content of dev.json, whose presence identifies a dev cluster's directory.
type manifest struct {
	Format    int            `json:"format"` // 1
	Dir       string         `json:"dir"`    // last known path; log.dirs is rewritten if it changes
	ClusterID string         `json:"clusterId"`
	Secret    string         `json:"secret,omitempty"` // nodes derive their certificates from it; older builds wrote none
	Nodes     []nodeManifest `json:"nodes"`
	Hosts     hosts          `json:"hosts,omitzero"` // as in the nodes' configuration files
	// ObjectStore is set if the cluster was created with a store in its directory.
	ObjectStore bool `json:"objectStore,omitempty"`
}

type nodeManifest struct {
	ID          int    `json:"id"`
	DirectoryID string `json:"directoryId"`
	Kafka       int    `json:"kafka"`
	ZooKeeper   int    `json:"zookeeper"`
	Admin       int    `json:"admin"`
	Peer        int    `json:"cluster"`
}

type namedPort struct {
	name string
	port int
}

func (n nodeManifest) ports() []namedPort {
	return []namedPort{{"Kafka", n.Kafka}, {"ZooKeeper", n.ZooKeeper}, {"admin", n.Admin}, {"cluster", n.Peer}}
}

// directory is an opened and locked cluster directory.
type directory struct {
	path     string
	manifest manifest
	unlock   func()
}

func (d *directory) close()              { d.unlock() }
func (d *directory) clusterFile() string { return filepath.Join(d.path, clusterName) }
func (d *directory) node(id int, name string) string {
	return filepath.Join(d.path, strconv.Itoa(id), name)
}

// open creates or reopens the cluster directory, locks it and writes the nodes' configuration.
func open(c Config) (*directory, error) {
	d := &directory{path: c.Dir}
	_, err := os.Stat(filepath.Join(c.Dir, manifestName))
	fresh := errors.Is(err, fs.ErrNotExist)
	if err != nil && !fresh {
		return nil, err
	}
	if fresh {
		if err := emptyOrNew(c.Dir); err != nil {
			return nil, err
		}
	}
	if d.unlock, err = lock(filepath.Join(c.Dir, devLock), false); err != nil {
		if errors.Is(err, platform.ErrLocked) {
			err = fmt.Errorf("%s is in use by another `barnabas dev`: stop that one, or choose another --dir", c.Dir)
		}
		return nil, err
	}
	if fresh {
		err = d.make(c)
	} else {
		err = d.resume(c)
	}
	if err == nil {
		err = d.writeConfigs(hosts{c.Listen, c.Advertise})
	}
	if err != nil {
		d.unlock()
		return nil, err
	}
	return d, nil
}

// emptyOrNew creates dir if needed, and fails if it holds anything but the remains of an interrupted
// first start.
func emptyOrNew(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() != devLock && !strings.HasPrefix(e.Name(), manifestName) {
			return fmt.Errorf("%s is not empty and was not created by `barnabas dev` (it contains %s and no %s): choose another --dir",
				dir, e.Name(), manifestName)
		}
	}
	return nil
}

// make chooses ids and ports and writes the manifest, in one atomic step.
func (d *directory) make(c Config) error {
	first := func(port, otherwise int) int {
		if port == 0 {
			return otherwise
		}
		return port
	}
	d.manifest = manifest{Format: 1, Dir: c.Dir, ClusterID: newID(), Secret: rand.Text(), ObjectStore: !c.NoObjectStore}
	for i := range max(c.Nodes, 1) {
		d.manifest.Nodes = append(d.manifest.Nodes, nodeManifest{
			ID: i + 1, DirectoryID: newID(), Kafka: first(c.KafkaPort, 9092) + i, ZooKeeper: first(c.ZooKeeperPort, 2181) + i,
			Admin: first(c.AdminPort, 8080) + i, Peer: first(c.PeerPort, 7946) + i,
		})
	}
	used := map[int]string{}
	for _, n := range d.manifest.Nodes {
		for _, p := range n.ports() {
			use := fmt.Sprintf("%s of node %d", p.name, n.ID)
			if other, twice := used[p.port]; twice {
				return fmt.Errorf("port %d would be both %s and %s: change one of them", p.port, other, use)
			}
			used[p.port] = use
		}
	}
	return replace(filepath.Join(d.path, manifestName), d.manifest, 0o600)
}

// resume reads the manifest and rejects a node count or ports that differ from it.
func (d *directory) resume(c Config) error {
	file := filepath.Join(d.path, manifestName)
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, &d.manifest); err != nil || d.manifest.Format != 1 || len(d.manifest.Nodes) == 0 {
		return fmt.Errorf("%s was not written by this version of `barnabas dev`: choose another --dir", file)
	}
	m := d.manifest
	if c.NoObjectStore && m.ObjectStore {
		return fmt.Errorf("%s was created with an object store: omit --no-object-store or use another --dir", d.path)
	}
	if c.Nodes != 0 && c.Nodes != len(m.Nodes) {
		return fmt.Errorf("%s was created with %d node(s), not %d: use %s or another --dir",
			d.path, len(m.Nodes), c.Nodes, shell.Option("--nodes", len(m.Nodes)))
	}
	for _, p := range []struct {
		flag      string
		want, got int
	}{{"--kafka-port", c.KafkaPort, m.Nodes[0].Kafka}, {"--zk-port", c.ZooKeeperPort, m.Nodes[0].ZooKeeper},
		{"--admin-port", c.AdminPort, m.Nodes[0].Admin}, {"--cluster-port", c.PeerPort, m.Nodes[0].Peer}} {
		if p.want != 0 && p.want != p.got {
			return fmt.Errorf("%s was created with %s %d, not %d: omit the flag or use another --dir", d.path, p.flag, p.got, p.want)
		}
	}
	return nil
}

var logDirsLine = lazyregexp.New(`(?m)^log\.dirs=.*$`)

// writeConfigs creates missing configuration files. Existing files keep manual edits, except for
// paths if the directory was moved, and listener hosts that changed.
func (d *directory) writeConfigs(h hosts) error {
	var voters []string
	for _, n := range d.manifest.Nodes {
		voters = append(voters, n.DirectoryID+"@"+net.JoinHostPort(loopback, strconv.Itoa(n.Peer)))
	}
	// h holds --listen and --advertise of this run, and its zero value means loopback. The manifest has the
	// directory and hosts of the previous run. It is updated last, so the next run repeats an interrupted
	// rewrite.
	moved, rehosted := d.manifest.Dir != d.path, d.manifest.Hosts != h
	for _, n := range d.manifest.Nodes {
		file := d.node(n.ID, configName)
		edited, err := textfile.ReadUnchecked(file)
		text := []byte(edited)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			text = []byte(d.configText(n, voters) + d.objectStoreText())
		case err != nil:
			return err
		case !moved && !rehosted && h == (hosts{}):
			continue
		case moved:
			text = logDirsLine.ReplaceAllLiteral(d.moveObjectStore(text), []byte("log.dirs="+d.node(n.ID, "data")))
		}
		if rehosted || h != (hosts{}) {
			text = []byte(h.apply(string(text)))
		}
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		if err := replaceBytes(file, text, 0o600); err != nil {
			return err
		}
	}
	if !moved && !rehosted {
		return nil
	}
	d.manifest.Dir, d.manifest.Hosts = d.path, h
	return replace(filepath.Join(d.path, manifestName), d.manifest, 0o600)
}

func (d *directory) configText(n nodeManifest, voters []string) string {
	secret := ""
	if d.manifest.Secret != "" {
		secret = "barnabas.cluster.secret=" + d.manifest.Secret + "\n"
	}
	return fmt.Sprintf(`# Node %d of a local cluster, written by barnabas dev. Other keys may be added; do not change the IDs.
node.id=%d
log.dirs=%s
listeners=PLAINTEXT://%s:%d
zookeeper.port=%d
admin.port=%d
cluster.port=%d
barnabas.cluster.id=%s
barnabas.directory.id=%s
barnabas.voters=%s
%s# Time that a new group waits for more members; each join restarts it (default 1000).
group.initial.rebalance.delay.ms=500
`, n.ID, n.ID, d.node(n.ID, "data"), loopback, n.Kafka, n.ZooKeeper, n.Admin, n.Peer, d.manifest.ClusterID, n.DirectoryID,
		strings.Join(voters, ","), secret)
}

// newID returns a random UUID in Kafka's format: 22 base64url characters with no leading dash.
func newID() string {
	for {
		var b [16]byte
		rand.Read(b[:]) // never fails (crypto/rand)
		if s := base64.RawURLEncoding.EncodeToString(b[:]); s[0] != '-' {
			return s
		}
	}
}

// lock takes an advisory lock on a file, which the system releases when the process ends. Without
// wait it fails with platform.ErrLocked when another process has it.
func lock(file string, wait bool) (unlock func(), err error) {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := platform.Lock(f, wait); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", file, err)
	}
	return func() { f.Close() }, nil
}

// replace writes v as JSON over file by an atomic rename.
func replace(file string, v any, mode fs.FileMode) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return replaceBytes(file, append(text, '\n'), mode)
}

func replaceBytes(file string, text []byte, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(file), filepath.Base(file)+".*.tmp")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // gone already when the rename succeeded
	_, err = f.Write(text)
	if err == nil {
		err = f.Chmod(mode)
	}
	if err == nil {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = os.Rename(f.Name(), file)
	}
	return err
}
