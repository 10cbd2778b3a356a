package source

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// ReadZooKeeper parses the znodes that wants selects. It must select their ancestors too.
func (c *Cluster) ReadZooKeeper(ctx context.Context, wants func(path string) bool) (*kafkameta.Cluster, error) {
	parsed, err := c.client.readZooKeeper(ctx, wants)
	if err == nil && parsed.ClusterID != "" && c.ID != "" && parsed.ClusterID != c.ID {
		err = fmt.Errorf("it belongs to cluster %s, but the brokers to %s", parsed.ClusterID, c.ID)
	}
	if err != nil {
		return nil, fmt.Errorf("--from-zookeeper %s: %w", c.client.mirror.ZooKeeper, err)
	}
	return parsed, nil
}

func (c *Client) readZooKeeper(ctx context.Context, wants func(path string) bool) (*kafkameta.Cluster, error) {
	c.zooKeeperMu.Lock()
	defer c.zooKeeperMu.Unlock()
	tree, err := c.readTreeLocked(ctx, wants)
	if err != nil {
		return nil, err
	}
	if len(tree.Unreadable) > 0 {
		return nil, fmt.Errorf("the znode %s is not readable without authentication", tree.Unreadable[0])
	}
	if _, ok := tree.Nodes["/brokers/topics"]; !ok {
		return nil, errors.New("no Kafka cluster is there: use the value of the source's zookeeper.connect, with its chroot")
	}
	return kafkameta.Parse(tree, "")
}

// readTreeLocked connects if necessary. zooKeeperMu is held.
func (c *Client) readTreeLocked(ctx context.Context, wants func(path string) bool) (*zkclient.Tree, error) {
	if c.zooKeeper == nil {
		list, chroot, _ := strings.Cut(c.mirror.ZooKeeper, "/")
		addrs, err := ParseAddresses(list)
		if err != nil {
			return nil, err
		}
		c.zooKeeper = zkclient.NewEnsemble(zkclient.Servers{Addrs: addrs, Chroot: strings.TrimRight("/"+chroot, "/"), Dial: c.network.Dial}, 0, nil)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // leaves time for the offsets in Kafka
	defer cancel()
	// The additional znodes show that a Kafka cluster is there, and which one.
	return c.zooKeeper.PartialTree(ctx, func(path string) bool {
		return path == "/brokers" || path == "/brokers/topics" || related(path, "/cluster/id") || wants(path)
	})
}

// related reports whether path is root, one of its ancestors or one of its descendants.
func related(path, root string) bool {
	return strings.HasPrefix(path+"/", root+"/") || strings.HasPrefix(root, path+"/")
}
