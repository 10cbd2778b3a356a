package znodeload

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/go-zookeeper/zk"
)

// The methods of this file are alternatives to Do, for a Load that was opened for Read.

// next returns the connection for a client's next operation, and counts that operation.
func (l *Load) next(client int) *zk.Conn {
	c := connOf(l.conns, l.done, client)
	l.done[client]++
	return c
}

// Set replaces the data of the parent znode.
func (l *Load) Set(client int) error {
	_, err := l.next(client).Set(l.root, l.data, -1)
	return err
}

// Populate creates a znode with the given number of children.
func (l *Load) Populate(parent string, children int) error {
	creates := []any{&zk.CreateRequest{Path: parent, Acl: openACL}}
	for i := range children {
		creates = append(creates, &zk.CreateRequest{Path: fmt.Sprintf("%s/member-%010d", parent, i), Acl: openACL})
	}
	const perRequest = 25 // fits requestBytes
	for batch := range slices.Chunk(creates, perRequest) {
		_, err := l.conns[0].Multi(batch...)
		if err != nil {
			return err
		}
	}
	return nil
}

// List reads the children of a znode, and fails unless there are as many as expected.
func (l *Load) List(client int, parent string, children int) error {
	names, _, err := l.next(client).Children(parent)
	if err == nil && len(names) != children {
		return fmt.Errorf("%s has %d children, not %d", parent, len(names), children)
	}
	return err
}

// Notify has every client watch the parent znode, changes it, and waits for all events. It must not
// be called concurrently.
func (l *Load) Notify(ctx context.Context) error {
	var watches []<-chan zk.Event
	for _, c := range l.conns {
		_, _, events, err := c.GetW(l.root)
		if err != nil {
			return err
		}
		watches = append(watches, events)
	}
	_, err := l.next(0).Set(l.root, []byte(strconv.Itoa(l.done[0])), -1)
	if err != nil {
		return err
	}
	for _, events := range watches {
		select {
		case event := <-events:
			if event.Type != zk.EventNodeDataChanged {
				return fmt.Errorf("a watch of %s ended with %+v", l.root, event)
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Visit opens a new session at a server, creates an ephemeral znode and closes the session.
func (l *Load) Visit(ctx context.Context, server string) error {
	c, err := Dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Create(l.root+"/visitor-", l.data, zk.FlagEphemeral|zk.FlagSequence, openACL)
	return err
}
