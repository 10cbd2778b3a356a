package verify

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

const znodeSession = 6 * time.Second

func (l *load) znodeRoot() string { return l.inChroot(l.name) }

func (l *load) inChroot(name string) string {
	_, chroot, _ := strings.Cut(l.o.ZooKeeper, "/")
	return path.Join("/", chroot, name)
}

// session is a ZooKeeper client that counts its connections. Setting dead fails all writes, which
// simulates a crash.
type session struct {
	*zk.Conn
	connect   zk.Dialer
	dialed    atomic.Int32
	rewatched atomic.Int32 // number of the last connection that sent SetWatches
	timeoutMs atomic.Int32 // negotiated session timeout
	dead      atomic.Bool
}

func (l *load) dialZooKeeper() (s *session, err error) {
	s = &session{connect: l.dialTimeout}
	servers, _, _ := strings.Cut(l.o.ZooKeeper, "/")
	s.Conn, _, err = zk.Connect(
		strings.Split(servers, ","),
		znodeSession,
		zk.WithDialer(s.dial),
		zk.WithLogInfo(false),
		zk.WithLogger(quiet{}),
	)
	return s, err
}

func (l *load) dialTimeout(network, address string, limit time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return l.o.Dial(ctx, network, address)
}

// quiet discards the ZooKeeper library's logs of connection failures.
type quiet struct{}

func (quiet) Printf(string, ...any) {}

func (s *session) dial(network, address string, limit time.Duration) (net.Conn, error) {
	conn, err := s.connect(network, address, limit)
	if err != nil {
		return nil, err
	}
	return &wire{Conn: conn, of: s, number: s.dialed.Add(1)}, nil
}

// wire inspects a connection for what the library does not expose: the negotiated timeout and
// SetWatches requests.
type wire struct {
	net.Conn
	of     *session
	number int32
	first  []byte // start of the connect response
}

func (w *wire) Write(frame []byte) (int, error) {
	if w.of.dead.Load() {
		return 0, net.ErrClosed
	}
	const setWatches = 101
	if len(frame) >= 12 && binary.BigEndian.Uint32(frame[4:]) != 0 && binary.BigEndian.Uint32(frame[8:]) == setWatches { // a connect request has no xid
		w.of.rewatched.Store(w.number)
	}
	return w.Conn.Write(frame)
}

func (w *wire) Read(p []byte) (int, error) {
	const head = 12 // length, version, timeout
	n, err := w.Conn.Read(p)
	if len(w.first) < head {
		if w.first = append(w.first, p[:n]...); len(w.first) >= head {
			w.of.timeoutMs.Store(int32(binary.BigEndian.Uint32(w.first[8:])))
		}
	}
	return n, err
}

func (l *load) removeZnodes(roots []string) error {
	if len(roots) == 0 {
		return nil
	}
	conn, err := l.dialZooKeeper()
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := conn.Sync(l.znodeRoot()); err != nil {
		return err
	}
	for _, root := range roots {
		err = errors.Join(err, conn.removeAll(root))
	}
	return err
}

func (s *session) removeAll(root string) error {
	names, _, err := s.Children(root)
	for i := 0; err == nil && i < len(names); i++ {
		err = s.removeAll(root + "/" + names[i])
	}
	if err == nil {
		err = s.Delete(root, -1)
	}
	if errors.Is(err, zk.ErrNoNode) {
		return nil
	}
	return err
}
