// Package zkconsumer implements the ZooKeeper-based consumer of Kafka 0.8.2
// (ZookeeperConsumerConnector). Under /consumers/<group>, each Consumer registers in ids, computes
// its own assignment, claims partitions in owners and commits to offsets. All members must use the
// range assignor, the Java default. The package shares no code with barnabas's ZooKeeper port and
// also works with Apache ZooKeeper and Kafka.
//
// It departs from the Java consumer only to avoid known faults. An operation is never retried in a
// later session. An owner znode counts as the member's own only if the current session created it. A
// member disconnected from ZooKeeper stops fetching before its session can expire. A failed
// rebalance is retried until it succeeds. Parameters named gen identify the session in which an
// operation must run; see sessionState.
//
// A stream is a consumer thread of the Java API: partitions are assigned to streams, not to members. A claim
// is an ephemeral znode in owners. ZooKeeper does not fence an offset commit, so the member itself must
// commit only what it claimed in its current session.
//
// Run's goroutine issues all ZooKeeper writes. Another fetches between rebalances, and one waits on
// each watch. Run returns after all have exited.
package zkconsumer

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Config configures a Consumer. Field comments name the Java consumer's setting and its default,
// which a zero value selects.
type Config struct {
	ZooKeeper string         // host:port,...[/chroot]
	Group     string         // group.id
	Topics    map[string]int // topic: number of streams; at least one
	ID        string         // consumer.id; the member is <group>_<ID>. Empty: host, time and random hex

	Protocol string    // security.protocol, PLAINTEXT; selects the brokers' listener
	Security []kgo.Opt // TLS and SASL options for that listener

	Hosts zk.HostProvider // chooses among the ZooKeeper servers; nil: their resolved addresses
	Dial  zk.Dialer       // connects to ZooKeeper servers; nil: in plain text

	SessionTimeout     time.Duration // zookeeper.session.timeout.ms, 6 s; capped at the servers' limit of 40 s
	RebalanceBackoff   time.Duration // rebalance.backoff.ms, 2 s
	RebalanceRetries   int           // rebalance.max.retries, 4: failures until one is logged as an error
	DisableAutoCommit  bool          // auto.commit.enable=false
	AutoCommitInterval time.Duration // auto.commit.interval.ms, 60 s
	FromStart          bool          // auto.offset.reset=smallest; else largest
	FetchMaxBytes      int32         // fetch.message.max.bytes, 1 MiB per partition
	FetchWait          time.Duration // fetch.wait.max.ms, 100 ms

	// Handle is called for each record in partition order, and concurrently for different streams.
	// The record counts as consumed if it returns nil; an error ends Run. Required.
	Handle func(ctx context.Context, stream int, r *kgo.Record) error
	// Flush is called before an offset is committed, for a Handle that buffers its output. An error
	// prevents the commit. Optional.
	Flush func() error
	// Assigned is called with nil before each rebalance and with the new claims after it. Optional.
	Assigned func(claims []Claim)
	Log      *slog.Logger
}

// Claim is one partition that the member owns, and the stream that reads it.
type Claim struct {
	Topic     string
	Partition int32
	Stream    int
}

func (c Claim) String() string { return c.Topic + "-" + strconv.Itoa(int(c.Partition)) }

var (
	errConflict    = errors.New("a partition still has another owner")
	errSessionLost = errors.New("the ZooKeeper session ended")
)

// Consumer is one member of a group. Make it with New, run it once with Run.
type Consumer struct {
	cfg     Config
	servers []string
	root    string // chroot, "" or /a/b
	self    string // member id

	conn     *zk.Conn
	state    *sessionState
	trigger  chan struct{} // holds a pending rebalance request
	failed   chan error    // the first error of Handle
	wg       sync.WaitGroup
	watching watchSet

	// Owned by Run's goroutine.
	registered int                   // session generation that the registration belongs to
	claims     map[Claim]*claimState // what this member created, or may have created, in owners
	reader     *reader
}

// claimState holds the offsets of one claimed partition. A commit is due if position is not negative and
// differs from written. topicCzxid is the creation zxid of the topic's znode at the time of the claim, so it
// no longer matches once the topic has been deleted or recreated.
type claimState struct {
	written    int64 // the offset in the znode, -1 for none
	topicCzxid int64 // identifies the topic that the position belongs to
	position   position
}

// New checks the configuration. Nothing is dialled before Run.
func New(cfg Config) (*Consumer, error) {
	list, root, _ := strings.Cut(cfg.ZooKeeper, "/")
	c := &Consumer{cfg: cfg, trigger: make(chan struct{}, 1), failed: make(chan error, 1), claims: map[Claim]*claimState{}, registered: -1}
	if root = strings.Trim(root, "/"); root != "" {
		c.root = "/" + root
	}
	for s := range strings.SplitSeq(list, ",") {
		if s = strings.TrimSpace(s); s != "" {
			c.servers = append(c.servers, s)
		}
	}
	if err := c.cfg.check(len(c.servers)); err != nil {
		return nil, err
	}
	c.cfg.setDefaults()
	id := cfg.ID
	if id == "" {
		id = randomID()
	}
	c.self = cfg.Group + "_" + id
	return c, nil
}

func (cfg *Config) check(servers int) error {
	var faults []error
	if servers == 0 {
		faults = append(faults, errors.New("no ZooKeeper server specified"))
	}
	if cfg.Group == "" || strings.ContainsAny(cfg.Group, "/\x00") {
		faults = append(faults, fmt.Errorf("the group %q is empty or contains a slash", cfg.Group))
	}
	if strings.ContainsAny(cfg.ID, "/\x00") {
		faults = append(faults, fmt.Errorf("the consumer id %q contains a slash", cfg.ID))
	}
	if len(cfg.Topics) == 0 {
		faults = append(faults, errors.New("no topic specified"))
	}
	for t, n := range cfg.Topics {
		if t == "" || strings.Contains(t, "/") || n < 1 {
			faults = append(faults, fmt.Errorf("topic %q with %d streams: the name must not contain a slash, and at least one stream is required", t, n))
		}
	}
	if cfg.Handle == nil {
		faults = append(faults, errors.New("no handler specified"))
	}
	return errors.Join(faults...)
}

func (cfg *Config) setDefaults() {
	set := func(d *time.Duration, v time.Duration) {
		if *d <= 0 {
			*d = v
		}
	}
	set(&cfg.SessionTimeout, 6*time.Second)
	cfg.SessionTimeout = min(cfg.SessionTimeout, 40*time.Second) // if the server granted less, fetching could outlast the session
	set(&cfg.RebalanceBackoff, 2*time.Second)
	set(&cfg.AutoCommitInterval, time.Minute)
	set(&cfg.FetchWait, 100*time.Millisecond)
	if cfg.RebalanceRetries <= 0 {
		cfg.RebalanceRetries = 4
	}
	if cfg.FetchMaxBytes <= 0 {
		cfg.FetchMaxBytes = 1 << 20
	}
	if cfg.Dial == nil {
		cfg.Dial = net.DialTimeout
	}
	cfg.Protocol = cmp.Or(cfg.Protocol, "PLAINTEXT")
	if cfg.Assigned == nil {
		cfg.Assigned = func([]Claim) {}
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
}

// randomID is <host>-<milliseconds>-<hex of 32 random bits>.
func randomID() string {
	host, err := os.Hostname()
	if err != nil {
		host = "localhost"
	}
	var b [4]byte
	rand.Read(b[:]) // never fails (crypto/rand)
	return fmt.Sprintf("%s-%d-%s", strings.ReplaceAll(host, "/", "_"), time.Now().UnixMilli(), hex.EncodeToString(b[:]))
}

// ID is the member's name in /consumers/<group>/ids.
func (c *Consumer) ID() string { return c.self }

// Run consumes until ctx ends (it then returns nil after a last commit), Handle fails, or ZooKeeper
// cannot be reached at the start. The session is closed in any case, which takes the member out of
// the group at once.
func (c *Consumer) Run(ctx context.Context) (err error) {
	c.state = newSessionState(c.cfg.SessionTimeout, c.requestRebalance)
	dial := watchesFirst(c.cfg.Dial, c.cfg.SessionTimeout/time.Duration(min(len(c.servers), 3))) // as ZooKeeper's own client, for up to three servers
	hosts := c.cfg.Hosts
	if hosts == nil {
		hosts = zk.NewDNSHostProvider()
	}
	conn, _, err := zk.Connect(
		c.servers,
		c.cfg.SessionTimeout,
		zk.WithEventCallback(c.state.event),
		zk.WithLogInfo(false),
		zk.WithDialer(dial),
		zk.WithHostProvider(hosts),
		zk.WithLogger(zkLog{c.cfg.Log}),
	)
	if err != nil {
		return fmt.Errorf("zookeeper %s: %w", c.cfg.ZooKeeper, err)
	}
	c.conn = conn
	defer func() {
		c.state.close()
		conn.Close() // ends every watch and operation in flight
		c.wg.Wait()
	}()
	if err := c.firstSession(ctx); err != nil {
		return err
	}
	c.requestRebalance()
	err = c.loop(ctx)
	c.stopReading()
	if ferr := c.finalCommit(ctx); err == nil {
		err = ferr
	}
	c.cfg.Assigned(nil)
	return err
}

// requestRebalance never blocks. Requests are coalesced until the next rebalance starts.
func (c *Consumer) requestRebalance() {
	select {
	case c.trigger <- struct{}{}:
	default:
	}
}

func (c *Consumer) firstSession(ctx context.Context) error {
	ctx2, cancel := context.WithTimeout(ctx, max(c.cfg.SessionTimeout, 6*time.Second))
	defer cancel()
	if _, err := c.state.wait(ctx2); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return fmt.Errorf("zookeeper %s: no session within %s", c.cfg.ZooKeeper, max(c.cfg.SessionTimeout, 6*time.Second))
	}
	return nil
}

// loop runs rebalances and periodic commits. It returns nil when ctx ends.
func (c *Consumer) loop(ctx context.Context) error {
	commit := time.NewTicker(c.cfg.AutoCommitInterval)
	defer commit.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-c.failed:
			return err
		case <-commit.C:
			if c.cfg.DisableAutoCommit {
				continue
			}
			if err := c.commit(ctx); err != nil && ctx.Err() == nil {
				c.cfg.Log.Warn("offsets were not committed", "group", c.cfg.Group, "error", err)
			}
		case <-c.trigger:
			if err := c.rebalance(ctx); err != nil {
				if ctx.Err() != nil {
					return nil
				}
				return err
			}
		}
	}
}

func (c *Consumer) finalCommit(ctx context.Context) error {
	if c.cfg.DisableAutoCommit || !c.dirty() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if err := c.commit(ctx); err != nil {
		return fmt.Errorf("the final offset commit failed, so the last records will be redelivered: %w", err)
	}
	return nil
}

func joinHostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// zkLog logs go-zookeeper's messages at debug level.
type zkLog struct{ log *slog.Logger }

func (l zkLog) Printf(format string, args ...any) {
	l.log.Debug("zookeeper: " + fmt.Sprintf(format, args...))
}
