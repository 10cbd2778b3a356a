//go:build compat

package groups

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// standInEnv turns the test binary into a member. Its value is a key of dialects.
const standInEnv = "BARNABAS_STAND_IN"

// dialect describes a library that cannot be installed. Both watch only the member list, order
// partitions by leader, release everything in a rebalance, and read an offset after the claim.
type dialect struct {
	registration             string
	claimDelay, claimBackoff time.Duration
	claimTimeout             time.Duration
	sharesConnections        bool // the client ID is the group's name, and connections outlive a rebalance
	checksOwner              bool // before it deletes an owner znode
	drains                   bool // see fetcher
	// firstOf is where the range of member i of n starts.
	firstOf func(partitions, i, n int) int
}

var dialects = map[string]dialect{
	"wvanbergen": {
		registration: `{"pattern":"static","subscription":{"` + mainTopic + `":1},"timestamp":1,"version":1}`,
		claimDelay:   time.Second, claimBackoff: time.Second, claimTimeout: time.Minute, sharesConnections: true, checksOwner: true,
		firstOf: func(partitions, i, n int) int { return partitions/n*i + min(i, partitions%n) },
	},
	"poseidon": {
		registration: "{}", claimBackoff: 10 * time.Millisecond, claimTimeout: 10 * time.Second, drains: true,
		firstOf: func(partitions, i, n int) int { return min((partitions+n-1)/n*i, partitions) },
	},
}

type standIn struct {
	dialect
	zk        *zk.Conn
	group, id string
	brokers   []string
	pool      *pool
}

// runStandIn follows the protocol described at library.
func runStandIn(d dialect, args []string) error {
	fmt.Println("ready")
	in := bufio.NewReader(os.Stdin)
	if _, err := in.ReadString('\n'); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, in)
		cancel()
	}()
	conn, _, err := zk.Connect(strings.Split(args[1], ","), sessionTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	s := &standIn{dialect: d, zk: conn, brokers: strings.Split(args[0], ","), group: args[2], id: "host:" + args[3]}
	s.pool = newPool(s.group, s.brokers)
	for ctx.Err() == nil {
		if err := s.generation(ctx); err != nil {
			log.Print(err)
			clock.Sleep(ctx, 200*time.Millisecond)
		}
	}
	return nil
}

func (s *standIn) znode(kind string, partition int32) string {
	return fmt.Sprintf("/consumers/%s/%s/%s/%d", s.group, kind, mainTopic, partition)
}

// create creates a znode and its parents.
func (s *standIn) create(name, data string, flags int32) error {
	_, err := s.zk.Create(name, []byte(data), flags, zk.WorldACL(zk.PermAll))
	if errors.Is(err, zk.ErrNoNode) {
		if err = s.create(path.Dir(name), "", 0); err == nil || errors.Is(err, zk.ErrNodeExists) {
			return s.create(name, data, flags)
		}
	}
	return err
}

// generation consumes the member's share until the member list changes or the session expires.
func (s *standIn) generation(ctx context.Context) error {
	dir := path.Join("/consumers", s.group, "ids")
	registered, _, err := s.zk.Exists(dir + "/" + s.id)
	if err == nil && !registered {
		err = s.create(dir+"/"+s.id, s.registration, zk.FlagEphemeral)
	}
	if err != nil {
		return err
	}
	ids, _, changed, err := s.zk.ChildrenW(dir)
	if err != nil {
		return err
	}
	if !s.sharesConnections {
		s.pool = newPool(s.group+"-"+strings.TrimPrefix(s.id, "host:"), s.brokers)
		defer s.pool.close()
	}
	share, err := s.share(ids)
	if err != nil {
		return err
	}
	log.Printf("members %v, share %v", ids, share)
	ctx, cancel := context.WithCancel(ctx)
	f := &fetcher{pool: s.pool, drains: s.drains, next: map[int32]int64{},
		deliver: func(p int32, offset int64) { fmt.Println("record", mainTopic, p, offset) }}
	var wg sync.WaitGroup
	wg.Go(func() { f.run(ctx) })
	wg.Go(func() {
		for clock.Sleep(ctx, commitEvery) {
			s.commit(f.positions())
		}
	})
	failed := sync.OnceFunc(func() { fmt.Println("failed") })
	for _, p := range share {
		wg.Go(func() {
			if offset, err := s.claim(ctx, p); err == nil {
				f.add(p, offset)
			} else if ctx.Err() == nil {
				failed()
			}
		})
	}
	select {
	case <-changed:
	case <-ctx.Done():
	}
	cancel()
	wg.Wait()
	s.commit(f.positions())
	for p := range f.positions() {
		if !s.checksOwner || s.owns(p) {
			err = errors.Join(err, s.zk.Delete(s.znode("owners", p), -1))
		}
	}
	return err
}

func (s *standIn) share(ids []string) ([]int32, error) {
	slices.Sort(ids)
	i := slices.Index(ids, s.id)
	if i < 0 {
		return nil, fmt.Errorf("%s is not among %v", s.id, ids)
	}
	m, err := s.pool.anyMetadata()
	var all []int32
	for p := range m.leaders {
		if p.Topic == mainTopic {
			all = append(all, p.Number)
		}
	}
	slices.SortFunc(all, func(a, b int32) int {
		return cmp.Or(m.leaders[partition{mainTopic, a}]-m.leaders[partition{mainTopic, b}], int(a-b))
	})
	return all[s.firstOf(len(all), i, len(ids)):s.firstOf(len(all), i+1, len(ids))], err
}

func (s *standIn) owns(p int32) bool {
	data, _, err := s.zk.Get(s.znode("owners", p))
	return err == nil && string(data) == s.id
}

// claim returns the committed offset once the member owns the partition.
func (s *standIn) claim(ctx context.Context, p int32) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, s.claimTimeout)
	defer cancel()
	for wait := s.claimDelay; clock.Sleep(ctx, wait); wait = s.claimBackoff {
		if s.create(s.znode("owners", p), s.id, zk.FlagEphemeral) != nil && !s.owns(p) {
			continue
		}
		switch data, _, err := s.zk.Get(s.znode("offsets", p)); {
		case err == nil:
			return strconv.ParseInt(string(data), 10, 64)
		case errors.Is(err, zk.ErrNoNode):
			return 0, nil
		}
	}
	return 0, ctx.Err()
}

func (s *standIn) commit(positions map[int32]int64) {
	for p, offset := range positions {
		_, err := s.zk.Set(s.znode("offsets", p), fmt.Append(nil, offset), -1)
		if errors.Is(err, zk.ErrNoNode) {
			err = s.create(s.znode("offsets", p), fmt.Sprint(offset), 0)
		}
		if err != nil {
			log.Print("commit: ", err)
			return
		}
	}
}
