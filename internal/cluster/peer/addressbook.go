package peer

import (
	"fmt"
	"maps"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// The address book maps directory IDs to addresses, and broker IDs to directory IDs. Package node fills it.

// Target names the node a call goes to: exactly one of its fields is used, in this order.
type Target struct {
	Directory id.DirectoryID
	Broker    id.BrokerID // only when >= 0; made by ToBroker
	Addr      string
	byBroker  bool
}

// ToDirectory targets the node with a data directory ID, through the address book. A different node
// at that address is rejected.
func ToDirectory(d id.DirectoryID) Target { return Target{Directory: d} }

// ToBroker targets the directory that holds that broker id (SetBroker).
func ToBroker(b id.BrokerID) Target { return Target{Broker: b, byBroker: true} }

// ToAddr targets whichever node listens at "host:port", such as a seed.
func ToAddr(addr string) Target { return Target{Addr: addr} }

func (t Target) String() string {
	switch {
	case t.Directory != "":
		return "directory " + string(t.Directory)
	case t.byBroker:
		return "broker " + strconv.Itoa(int(t.Broker))
	default:
		return t.Addr
	}
}

// SetAddress records a node's address, and closes the connections to its previous one.
func (c *Cluster) SetAddress(d id.DirectoryID, addr string) {
	c.mu.Lock()
	old := c.addrs[d]
	c.addrs[d] = addr
	c.mu.Unlock()
	if old != "" && old != addr {
		c.dropPeers(fmt.Errorf("%w: address of %s changed to %s", ErrLost, d, addr),
			func(k peerKey, _ *peerConn) bool { return k.dir == d })
	}
}

// SetBroker maps a broker ID to its data directory.
func (c *Cluster) SetBroker(b id.BrokerID, d id.DirectoryID) {
	c.mu.Lock()
	c.brokers[b] = d
	c.mu.Unlock()
}

// Forget removes a directory from the address book and closes the connections to it.
func (c *Cluster) Forget(d id.DirectoryID) {
	c.mu.Lock()
	delete(c.addrs, d)
	for b, dir := range c.brokers {
		if dir == d {
			delete(c.brokers, b)
		}
	}
	c.mu.Unlock()
	c.dropPeers(fmt.Errorf("%w: %s was removed", ErrLost, d), func(k peerKey, _ *peerConn) bool { return k.dir == d })
}

// Address returns the address recorded by SetAddress.
func (c *Cluster) Address(d id.DirectoryID) (addr string, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	addr, known = c.addrs[d]
	return addr, known
}

// addresses returns a copy of the address book.
func (c *Cluster) addresses() map[id.DirectoryID]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.addrs)
}

// resolve returns the address to dial and the directory that must answer ("" for any). The address is empty
// if the target is this node's own directory.
func (c *Cluster) resolve(t Target) (addr string, dir id.DirectoryID, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	dir = t.Directory
	if dir == "" && t.byBroker {
		dir = c.brokers[t.Broker]
		if dir == "" {
			return "", "", fmt.Errorf("cluster: %s: %w: not in the address book", t, ErrUnreachable)
		}
	}
	if dir == "" {
		return t.Addr, "", nil
	}
	if dir == c.cfg.Directory {
		return "", dir, nil
	}
	addr, ok := c.addrs[dir]
	if !ok {
		return "", "", fmt.Errorf("cluster: %s: %w: not in the address book", t, ErrUnreachable)
	}
	return addr, dir, nil
}
