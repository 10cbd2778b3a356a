package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"path"
	"time"

	"github.com/go-zookeeper/zk"
)

// padding makes the Raft log fill a 16 MiB segment every four minutes. Without it, a run would end
// before the first segment is due for deletion.
var padding = make([]byte, 128<<10)

// zooKeeperGroup acts as a ZooKeeper-based consumer. Once its session has ended, a second one deletes
// the group, because persistent znodes do not expire.
func (j *job) zooKeeperGroup(ctx context.Context) error {
	quiet, dir := zk.WithLogger(log.New(io.Discard, "", 0)), "/consumers/"+j.name
	member, _, err := zk.Connect(j.cluster.ZooKeeper, sessionTimeout, quiet,
		zk.WithDialer(func(_, addr string, _ time.Duration) (net.Conn, error) { return j.dial(addr) }))
	if err != nil {
		return err
	}
	failure := registerAndCommit(member, dir, j.name+"_member")
	j.exit(member.Close)

	tool, _, err := zk.Connect(j.cluster.ZooKeeper, sessionTimeout, quiet)
	if err != nil {
		return err
	}
	defer tool.Close()
	return errors.Join(failure, cleanUp(ctx, nil, func() error {
		if _, err := tool.Sync("/consumers"); err != nil {
			return err
		}
		if alive, _, _, err := tool.ExistsW(dir + "/alive"); err != nil {
			return err
		} else if alive {
			return errors.New("the session's ephemeral znode still exists")
		}
		return deleteTree(tool, dir)
	}))
}

func registerAndCommit(c *zk.Conn, dir, member string) error {
	registration := fmt.Sprintf(`{"version":1,"subscription":{%q:1},"pattern":"static","timestamp":"1"}`, steadyTopic)
	errs := []error{create(c, dir+"/alive", "", zk.FlagEphemeral), create(c, dir+"/ids/"+member, registration, zk.FlagEphemeral)}
	note := func(err error) { errs = append(errs, err) }
	_, _, _, err := c.ChildrenW(dir + "/ids")
	note(err)
	_, _, _, err = c.ExistsW(dir + "/never-created")
	note(err)
	for p := range partitions {
		note(create(c, fmt.Sprintf("%s/owners/%s/%d", dir, steadyTopic, p), member+"-0", zk.FlagEphemeral))
	}
	offset := dir + "/offsets/" + steadyTopic + "/0"
	note(create(c, offset, "0", 0))
	_, err = c.Set(offset, []byte("1"), -1)
	note(err)
	// One transaction writes and removes the padding, so that no snapshot contains it.
	_, err = c.Multi(&zk.CreateRequest{Path: "/" + member, Data: padding, Acl: zk.WorldACL(zk.PermAll)}, &zk.DeleteRequest{Path: "/" + member, Version: -1})
	note(err)
	return errors.Join(errs...)
}

// create creates a znode and its missing parents.
func create(c *zk.Conn, name, data string, flags int32) error {
	_, err := c.Create(name, []byte(data), flags, zk.WorldACL(zk.PermAll))
	if errors.Is(err, zk.ErrNoNode) {
		if err = create(c, path.Dir(name), "", 0); err == nil || errors.Is(err, zk.ErrNodeExists) {
			_, err = c.Create(name, []byte(data), flags, zk.WorldACL(zk.PermAll))
		}
	}
	return err
}

func deleteTree(c *zk.Conn, name string) error {
	children, _, err := c.Children(name)
	for _, child := range children {
		if err := deleteTree(c, name+"/"+child); err != nil {
			return err
		}
	}
	if err == nil {
		err = c.Delete(name, -1)
	}
	if errors.Is(err, zk.ErrNoNode) {
		return nil
	}
	return err
}
