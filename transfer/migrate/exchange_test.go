package migrate

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
)

type byteExchange = exchange[[]byte, []byte]

// startExchanges starts one broker per secret. The decision is the concatenation of the offers.
func startExchanges(t *testing.T, secrets ...string) (all []*byteExchange) {
	peers := map[id.BrokerID]string{}
	for i, secret := range secrets {
		directory := id.DirectoryID(fmt.Sprint("d", i))
		authority, err := trust.SharedAuthority("c", secret)
		noError(t, err)
		keys, err := trust.Found(authority, directory, time.Now())
		noError(t, err)
		port, err := peer.New(peer.Config{Listen: "127.0.0.1:0", Directory: directory, ClusterID: "c", Keys: keys, Incarnation: uint64(i + 1)})
		noError(t, err)
		noError(t, port.Start())
		t.Cleanup(port.Stop)
		x := &byteExchange{name: "test", port: port, self: id.BrokerID(i), peers: peers, file: filepath.Join(t.TempDir(), "decision"), waiting: func(string) {}}
		x.decide = func(_ context.Context, offerOf func(id.BrokerID) (*[]byte, error)) (*[]byte, error) {
			var sum []byte
			for _, b := range x.participants() {
				offer, err := offerOf(b)
				if err != nil {
					return nil, err
				}
				sum = append(sum, *offer...)
			}
			return &sum, nil
		}
		peers[x.self], all = port.Addr().String(), append(all, x)
	}
	for _, x := range all {
		x.register()
	}
	return all
}

func agreeAll(t *testing.T, all []*byteExchange, offers ...string) (values []string, errs []error) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	values, errs = make([]string, len(all)), make([]error, len(all))
	var wg sync.WaitGroup
	for i, x := range all {
		wg.Go(func() {
			value, err := x.agree(ctx, new([]byte(offers[i])), fmt.Sprintf("%x", offers[i][:1]))
			errs[i] = err
			if err == nil {
				values[i] = string(*value)
			}
		})
	}
	wg.Wait()
	return values, errs
}

func expectWaiting(t *testing.T, x *byteExchange, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	last := ""
	x.waiting = func(reason string) {
		last = reason
		if strings.Contains(reason, want) {
			cancel()
		}
	}
	if _, err := x.agree(ctx, new([]byte), "token"); !errors.Is(err, context.Canceled) || exists(x.file) {
		t.Fatalf("got %v after %q; want to wait with %q", err, last, want)
	}
}

func TestDecisionOutlivesTheCoordinator(t *testing.T) {
	all := startExchanges(t, "s", "s", "s")
	values, errs := agreeAll(t, all, "a", "b", "c")
	noError(t, errors.Join(errs...))
	expectEqual(t, values, []string{"abc", "abc", "abc"})

	all[0].port.Stop()
	noError(t, removeAll([]string{all[2].file}))
	_, errs = agreeAll(t, all[2:], "other data")
	if !errors.Is(errs[0], errNotIncluded) || exists(all[2].file) {
		t.Fatalf("a broker with changed data got %v", errs[0])
	}
	values, _ = agreeAll(t, all[2:], "c")
	expectEqual(t, values, []string{"abc"})
}

func TestOfferLargerThanAChunk(t *testing.T) {
	large := make([]byte, chunkBytes+1000)
	rand.Read(large)
	values, errs := agreeAll(t, startExchanges(t, "s", "s"), "a", string(large))
	noError(t, errors.Join(errs...))
	if values[1] != "a"+string(large) {
		t.Fatalf("the decision (%d bytes) differs from the offers", len(values[1]))
	}
}

func TestExchangeNamesAwaitedBrokers(t *testing.T) {
	all := startExchanges(t, "s", "s", "other", "s")
	all[1].port.Stop()
	all[3].update(func() { all[3].peers = map[id.BrokerID]string{0: "", 3: ""} })
	expectWaiting(t, all[0], "broker 1 at "+all[0].peers[1])
	expectWaiting(t, all[0], "broker 2 at "+all[0].peers[2]+" (it was adopted with another secret")
	expectWaiting(t, all[0], "expects brokers [0 3] instead of [0 1 2 3]")
}

func TestFailedDecisionReachesAllBrokers(t *testing.T) {
	all := startExchanges(t, "s", "s")
	all[0].decide = func(context.Context, func(id.BrokerID) (*[]byte, error)) (*[]byte, error) {
		return nil, errors.New("no permission")
	}
	_, errs := agreeAll(t, all, "a", "b")
	for i, err := range errs {
		expectError(t, err, "no permission")
		expectEqual(t, exists(all[i].file), false)
	}
}

func TestUnreadableDecisionIsNotAccepted(t *testing.T) {
	all := startExchanges(t, "s", "s", "s")
	putFile(t, "corrupt", all[1].file)
	expectWaiting(t, all[0], "not ready yet")
}

func TestPersistentExchangeOutlastsAFailedDecision(t *testing.T) {
	all := startExchanges(t, "s", "s")
	all[0].update(func() {
		all[0].token = "token"
		all[0].problem = "an offer is outdated"
	})
	all[1].persistent = true
	expectWaiting(t, all[1], "an offer is outdated")
}

func TestOnlyTheCoordinatorDecides(t *testing.T) {
	all := startExchanges(t, "s", "s")
	all[0].update(func() { all[0].token = "token" })
	expectWaiting(t, all[1], "waiting for broker 0 to reach all brokers")
}
