package peers

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
)

const knownIPsInterval = 2 * time.Second

// LoadKnownIPs returns what SaveKnownIPs wrote. The addresses are only hints, so it ignores a missing
// or corrupt file.
func LoadKnownIPs(d *datadir.Dir) (ips map[string]string) {
	text, err := vfs.ReadFile(d.FS, d.KnownIPsFile())
	if err != nil || !datadir.ChecksumValid(text) || json.NewDecoder(bytes.NewReader(text)).Decode(&ips) != nil {
		return nil
	}
	return ips
}

// SaveKnownIPs stores the IP addresses of the members whenever they change, so that the node finds
// them if it restarts while DNS is down.
func (nw *Network) SaveKnownIPs(ctx context.Context, c clock.Clock) error {
	saved := LoadKnownIPs(nw.Dir)
	for clock.Sleep(ctx, clock.UntilBeat(c, knownIPsInterval)) {
		ips := nw.Cluster.KnownIPs()
		if len(ips) == 0 || maps.Equal(ips, saved) {
			continue
		}
		text, _ := json.Marshal(ips) // cannot fail
		if err := vfs.WriteFileAtomic(nw.Dir.FS, nw.Dir.KnownIPsFile(), datadir.WithChecksum(append(text, '\n'))); err != nil {
			nw.Log.Debug("failed to save the IP addresses of the other nodes; retrying", "error", err) // disk faults are reported elsewhere
			continue
		}
		saved = ips
	}
	return nil
}
