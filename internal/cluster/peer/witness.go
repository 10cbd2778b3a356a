package peer

import (
	"context"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A firewall or an outdated DNS record can keep this node from dialing a member whose own connections
// work. A third member, the witness, can then say which process it has found at that member's address.

// methodIncarnation takes a directory ID, and returns the incarnation that the callee itself has
// confirmed for it, or 0, as a big-endian uint64.
const methodIncarnation = "cluster.incarnation"

func (in *incarnations) handleQuery(_ context.Context, _ Peer, directory []byte) ([]byte, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return binary.BigEndian.AppendUint64(nil, in.confirmed[id.DirectoryID(directory)]), nil
}

// askWitness accepts a caller that another member has confirmed. Each failed check asks one member
// at random, so the cost does not grow with the cluster.
func (c *Cluster) askWitness(caller Identity) {
	others := c.addresses()
	delete(others, c.cfg.Directory)
	delete(others, caller.Directory)
	if len(others) == 0 {
		return
	}
	witness := slices.Collect(maps.Keys(others))[rand.IntN(len(others))]
	ctx, cancel := context.WithTimeout(c.ctx, 5*c.cfg.DialTimeout) // as long as a handshake may take
	defer cancel()
	response, err := c.Call(ctx, ToDirectory(witness), methodIncarnation, []byte(caller.Directory))
	if err != nil || len(response) != 8 || binary.BigEndian.Uint64(response) != caller.Incarnation {
		return
	}
	if c.incarnations.witness(incarnation{caller.Directory, caller.Incarnation}) {
		c.log.Info("cluster: accepting a process that another member has found at its address",
			"directory", caller.Directory, "witness", witness)
	}
}

// witness records a witness's confirmation, unless this node has meanwhile reached the member itself.
func (in *incarnations) witness(i incarnation) (recorded bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	check := in.checks[i]
	if stillUnreachable := check != nil && CodeOf(check.refusal) == CodeNotMember; !stillUnreachable {
		return false
	}
	in.witnessed[i.directory] = i.number
	return true
}
