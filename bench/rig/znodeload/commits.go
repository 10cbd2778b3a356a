package znodeload

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/go-zookeeper/zk"
)

// Commits is a set of consumer groups, spread over the servers, that store offsets under /consumers.
type Commits struct {
	offsets [][]string // the paths of each group
	conns   []*zk.Conn
	done    []int // commits per group
}

// OpenCommits connects a client for each group, and creates the offsets that do not exist yet.
func OpenCommits(ctx context.Context, servers []string, groups, partitions int) (*Commits, error) {
	conns, err := dialAll(ctx, servers, groups, 0)
	if err != nil {
		return nil, err
	}
	l := &Commits{conns: conns, done: make([]int, groups)}
	for group := range groups {
		paths, err := createOffsets(conns[group], fmt.Sprint("bench-", group), partitions)
		if err != nil {
			l.Close()
			return nil, err
		}
		l.offsets = append(l.offsets, paths)
	}
	return l, nil
}

// createOffsets returns the paths of a group's offsets.
func createOffsets(c *zk.Conn, group string, partitions int) (paths []string, err error) {
	create := func(path string, data []byte) error {
		_, err := c.Create(path, data, 0, openACL)
		if errors.Is(err, zk.ErrNodeExists) {
			return nil
		}
		return err
	}
	parent := ""
	for _, name := range []string{"consumers", group, "offsets", "bench"} {
		parent += "/" + name
		err = create(parent, nil)
		if err != nil {
			return nil, err
		}
	}
	for partition := range partitions {
		path := fmt.Sprint(parent, "/", partition)
		err = create(path, []byte("0"))
		if err != nil {
			return nil, err
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// Do commits a group's next offset. Different groups may call it concurrently.
func (l *Commits) Do(group int) error {
	n := l.done[group]
	paths := l.offsets[group]
	_, err := connOf(l.conns, l.done, group).Set(paths[n%len(paths)], []byte(strconv.Itoa(n)), -1)
	if err == nil {
		l.done[group]++
	}
	return err
}

// Close ends the sessions.
func (l *Commits) Close() { closeAll(l.conns) }
