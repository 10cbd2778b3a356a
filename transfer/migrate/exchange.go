package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

const (
	pollInterval = 20 * time.Millisecond
	chunkBytes   = 4 << 20
	chunkTimeout = time.Minute
)

// exchange makes brokers agree on one value while Raft is not running. Each broker submits its
// local state as an offer. The broker with the lowest ID decides once all are present, and stores
// the decision before anyone sees it. The others copy it from any broker that has it.
//
// A token identifies the data behind an offer. The decision lists the tokens that it was made from, and
// a broker accepts it only with its own, so no broker acts on a decision about data that it no longer has.
// A broker has settled once it no longer needs the coordinator, which lingers until all have.
type exchange[Offer, Value any] struct {
	name  string // prefix of the RPC methods
	port  *peer.Cluster
	self  id.BrokerID
	peers map[id.BrokerID]string // includes self
	// followers are peers that cannot decide, whatever their IDs.
	followers []id.BrokerID
	file      string // of the decision; empty if it need not outlive the process

	decide  func(ctx context.Context, offer func(id.BrokerID) (*Offer, error)) (*Value, error)
	waiting func(reason string)
	remedy  string // for absent brokers
	// version is that of this binary, if all peers need the same. It explains a problem that another release reports.
	version string
	// persistent makes a failure of decide a reason to wait for a changed offer, instead of an error.
	persistent bool

	// mu guards the fields below, and the writing of file. A broker passes through these states:
	//
	//	not ready  token is empty. The others wait for it.
	//	offering   agree is running, and offer is set.
	//	decided    file exists, or decision is set. The broker serves it to the others.
	mu       sync.Mutex
	token    string // identifies the data behind offer
	offer    []byte
	decision []byte               // packed, if there is no file
	problem  string               // why decide failed
	settled  map[id.BrokerID]bool // peers that have the decision or know the problem
}

// decision is the agreed value, with the token of each offer that it was made from.
type decision[Value any] struct {
	Tokens map[id.BrokerID]string
	Value  *Value
}

// peerStatus is a broker's response to a poll.
type peerStatus struct {
	Broker         id.BrokerID
	Participants   []id.BrokerID
	Token, Problem string
	Decided        bool
	Version        string `json:",omitempty"`
}

var (
	errNotIncluded = errors.New("the other brokers have proceeded without this broker's current data")
	errTransfer    = errors.New("transfer failed")
)

func (x *exchange[O, V]) participants() []id.BrokerID { return slices.Sorted(maps.Keys(x.peers)) }

func (x *exchange[O, V]) coordinator() id.BrokerID {
	return slices.DeleteFunc(x.participants(), func(b id.BrokerID) bool { return slices.Contains(x.followers, b) })[0]
}

// register serves the other brokers. A node may have been stopped for longer than its certificate lasts.
func (x *exchange[O, V]) register() {
	x.settled = map[id.BrokerID]bool{x.self: true}
	handle := func(method string, f func(argument int) ([]byte, error)) {
		handleNumber(x.port, x.name+method, func(argument int) ([]byte, error) {
			x.mu.Lock()
			defer x.mu.Unlock()
			return f(argument)
		})
	}
	handle(".status", func(int) ([]byte, error) {
		return json.Marshal(peerStatus{
			Broker:       x.self,
			Participants: x.participants(),
			Token:        x.token,
			Problem:      x.problem,
			Decided:      x.decision != nil || exists(x.file),
			Version:      x.version,
		})
	})
	handle(".offer", func(offset int) ([]byte, error) { return chunk(x.offer, offset), nil })
	handle(".decision", func(offset int) ([]byte, error) {
		if x.file == "" {
			return chunk(x.decision, offset), nil
		}
		data, err := os.ReadFile(x.file)
		return chunk(data, offset), err
	})
	handle(".settled", func(broker int) ([]byte, error) {
		x.settled[id.BrokerID(broker)] = true
		return nil, nil
	})
}

// handleNumber serves a method whose request is one number.
func handleNumber(port *peer.Cluster, method string, f func(argument int) ([]byte, error)) {
	port.HandleLate(method, func(_ context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
		argument, err := strconv.ParseUint(string(payload), 10, 31)
		if err != nil {
			return nil, err
		}
		return f(int(argument))
	})
}

func chunk(data []byte, offset int) []byte {
	return data[min(offset, len(data)):min(offset+chunkBytes, len(data))]
}

func (x *exchange[O, V]) call(
	ctx context.Context, b id.BrokerID, method string, argument int, timeout time.Duration,
) ([]byte, error) {
	return callNumber(ctx, x.port, x.peers[b], x.name+method, argument, timeout)
}

func callNumber(
	ctx context.Context, port *peer.Cluster, addr, method string, argument int, timeout time.Duration,
) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return port.Call(ctx, peer.ToAddr(addr), method, []byte(strconv.Itoa(argument)))
}

func (x *exchange[O, V]) download(ctx context.Context, b id.BrokerID, method string, into any) error {
	if err := download(ctx, x.port, x.peers[b], x.name+method, into); err != nil {
		return fmt.Errorf("%w from broker %d: %w", errTransfer, b, err)
	}
	return nil
}

// download fetches a packed value in chunks.
func download(ctx context.Context, port *peer.Cluster, addr, method string, into any) error {
	var data []byte
	for {
		chunk, err := callNumber(ctx, port, addr, method, len(data), chunkTimeout)
		if err != nil {
			return err
		}
		data = append(data, chunk...)
		if len(chunk) != chunkBytes { // the last one
			return unpack(data, into)
		}
	}
}

// stored returns the decision that this broker has accepted.
func (x *exchange[O, V]) stored() (*V, error) {
	var d decision[V]
	err := readPacked(x.file, &d)
	return d.Value, err
}

// tokenOffer binds an offer to its token, in case its broker restarts between two calls.
type tokenOffer[Offer any] struct {
	Token string
	Offer *Offer
}

// agree returns the decision once it is stored here. token must be the same after a restart unless
// the broker's data has changed.
func (x *exchange[O, V]) agree(ctx context.Context, offer *O, token string) (*V, error) {
	packed, err := pack(tokenOffer[O]{token, offer})
	if err != nil {
		return nil, err
	}
	x.update(func() {
		x.offer = packed
		x.token = token
	})
	defer x.update(func() { x.offer = nil })
	coordinator := x.coordinator()
	var rejected map[id.BrokerID]string // the tokens of the offers for which decide has failed
	for {
		statuses, absent := x.poll(ctx)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		tokens := map[id.BrokerID]string{x.self: token}
		for b, status := range statuses {
			tokens[b] = status.Token
			d := new(decision[V])
			obtained := status.Decided && x.download(ctx, b, ".decision", d) == nil // or else at the next poll
			if obtained {
				return x.accept(ctx, d)
			}
		}
		// No broker has supplied a decision.
		switch problem := statuses[coordinator].Problem; {
		case problem != "" && !x.persistent: // the coordinator has given up
			x.settle(ctx)
			mixed := switchover.RequireSameVersion(coordinator, statuses[coordinator].Version, x.self, x.version)
			return nil, cmp.Or(mixed, fmt.Errorf("broker %d reports: %s", coordinator, problem))
		case len(absent) > 0:
			rejected = nil // the absent broker may return with a better offer
			x.waiting("waiting for " + strings.Join(absent, ", ") + ": " + x.remedy)
		case problem != "": // the coordinator waits for a changed offer
			x.waiting(problem)
		case x.self != coordinator:
			x.waiting(fmt.Sprintf("waiting for broker %d to reach all brokers and combine their metadata", coordinator))
		case !maps.Equal(tokens, rejected): // this is the coordinator, and all are present with offers that it has not rejected
			d, err := x.coordinate(ctx, offer, tokens)
			if err == nil {
				return x.accept(ctx, d)
			}
			if !errors.Is(err, errTransfer) { // the same offers would fail again
				rejected = tokens
				x.update(func() { x.problem = err.Error() })
				if !x.persistent {
					x.linger(ctx, probeTimeout) // so that the others learn the problem
					return nil, err
				}
			}
			x.waiting(err.Error())
		}
		if !clock.Sleep(ctx, pollInterval) {
			return nil, ctx.Err()
		}
	}
}

func (x *exchange[O, V]) update(change func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	change()
}

// poll returns the status of the peers that are ready, and describes the others.
func (x *exchange[O, V]) poll(ctx context.Context) (statuses map[id.BrokerID]peerStatus, absent []string) {
	statuses = map[id.BrokerID]peerStatus{}
	var wg sync.WaitGroup
	for b, addr := range x.peers {
		if b == x.self {
			continue
		}
		wg.Go(func() {
			status, err := x.status(ctx, b)
			x.update(func() {
				if err != nil {
					absent = append(absent, fmt.Sprintf("broker %d at %s (%v)", b, addr, err))
				} else {
					statuses[b] = status
				}
			})
		})
	}
	wg.Wait()
	slices.Sort(absent)
	return statuses, absent
}

// status polls one broker. The error says, for the operator, why that one cannot take part yet.
func (x *exchange[O, V]) status(ctx context.Context, b id.BrokerID) (status peerStatus, err error) {
	reply, err := x.call(ctx, b, ".status", 0, probeTimeout)
	if err == nil {
		err = json.Unmarshal(reply, &status)
	}
	switch {
	case errors.Is(err, peer.ErrRefused):
		err = errors.New("not running")
	case errors.Is(err, peer.ErrOtherCluster), errors.Is(err, trust.ErrUntrusted):
		err = errors.New("it was adopted with another secret or from another ZooKeeper ensemble")
	case peer.CodeOf(err) == peer.CodeNoMethod:
		err = errors.New("it is running another barnabas command")
	case err != nil || status.Decided: // accept verifies a decision, whoever supplies it
	case status.Broker != b:
		err = fmt.Errorf("broker %d responds there; correct --nodes", status.Broker)
	case !slices.Equal(status.Participants, x.participants()):
		err = fmt.Errorf("it expects brokers %v instead of %v; use the same --without and --nodes on all hosts",
			status.Participants, x.participants())
	case status.Token == "":
		err = errors.New("not ready yet")
	}
	return status, err
}

// coordinate runs decide. It replaces the token of each offer that decide reads with the one that came with it.
func (x *exchange[O, V]) coordinate(ctx context.Context, own *O, tokens map[id.BrokerID]string) (*decision[V], error) {
	value, err := x.decide(ctx, func(b id.BrokerID) (*O, error) {
		if b == x.self {
			return own, nil
		}
		var got tokenOffer[O]
		err := x.download(ctx, b, ".offer", &got)
		tokens[b] = got.Token
		return got.Offer, err
	})
	return &decision[V]{tokens, value}, err
}

// accept stores a decision, unless it was made without this broker's current data.
func (x *exchange[O, V]) accept(ctx context.Context, d *decision[V]) (*V, error) {
	if d.Tokens[x.self] != x.token {
		return nil, errNotIncluded
	}
	var err error
	x.update(func() { // locked, so that no peer reads it before it is durable
		if x.file == "" {
			x.decision, err = pack(d)
		} else {
			err = writePacked(x.file, d)
		}
	})
	if err != nil {
		return nil, err
	}
	x.settle(ctx)
	return d.Value, nil
}

// settle lets the coordinator exit. If the call is lost, it lingers until its limit.
func (x *exchange[O, V]) settle(ctx context.Context) {
	if coordinator := x.coordinator(); coordinator != x.self {
		_, _ = x.call(ctx, coordinator, ".settled", int(x.self), probeTimeout)
	}
}

// linger keeps serving until all peers have settled, or for at most limit.
func (x *exchange[O, V]) linger(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for done := false; ctx.Err() == nil; time.Sleep(pollInterval) {
		x.update(func() { done = len(x.settled) >= len(x.peers) })
		if done {
			return
		}
	}
}
