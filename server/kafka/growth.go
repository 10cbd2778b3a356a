package kafka

import "sync"

// This file records which clients have recently added to the cluster's metadata.
//
// The metadata attributes its size to applications by the names of their groups and transactional
// IDs. That fails if leaked names have no common pattern, or the same one as another application's.
// A growthLedger tells such applications apart by their connections, and lends a reserve beyond the limit
// (max.metadata.bytes) to those that did not fill it. It belongs to one broker and starts empty.

// Fractions of the limit, as divisors.
const (
	reserveShare = 8   // the reserve; below the quarter at which groups can no longer be joined
	clientShare  = 128 // a client that has added more borrows nothing
	hostShare    = 32  // the most that one host borrows, however many client IDs it uses
)

// maxClients bounds a growthLedger's memory.
const maxClients = 4096

// growthClient identifies an application instance. ID is the pattern of its client ID.
type growthClient struct{ Principal, Host, ID string }

// growthLedger is safe for concurrent use. Its zero value is empty.
type growthLedger struct {
	mu       sync.Mutex
	added    map[growthClient]int // bytes
	borrowed map[string]int       // bytes, by host
	total    int                  // of added
}

// Add records bytes that were admitted without the reserve.
func (l *growthLedger) Add(c growthClient, bytes, limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(c, bytes, limit)
}

// Borrow reports whether c may add bytes although used exceeds the limit, and records them if so.
func (l *growthLedger) Borrow(c growthClient, bytes, used, limit int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	fits := used+bytes <= limit+limit/reserveShare
	addedLittle := l.added[c]+bytes <= limit/clientShare && l.borrowed[c.Host]+bytes <= limit/hostShare
	if !fits || !addedLittle {
		return false
	}
	l.add(c, bytes, limit)
	l.borrowed[c.Host] += bytes
	return true
}

func (l *growthLedger) add(c growthClient, bytes, limit int) {
	if l.added == nil {
		l.added, l.borrowed = map[growthClient]int{}, map[string]int{}
	}
	l.added[c] += bytes
	l.total += bytes
	// Once more was added than fits, some of it has been deleted, so the past counts for less.
	if l.total > limit {
		l.total /= 2
		halve(l.added)
		halve(l.borrowed)
	}
	forgetSmall(l.added, limit)
	forgetSmall(l.borrowed, limit)
}

func halve[K comparable](amounts map[K]int) {
	for k := range amounts {
		amounts[k] /= 2
	}
}

// forgetSmall at least halves a full map, because its amounts add up to at most the limit.
func forgetSmall[K comparable](amounts map[K]int, limit int) {
	if len(amounts) < maxClients {
		return
	}
	for k, bytes := range amounts {
		if bytes <= limit/(maxClients/2) {
			delete(amounts, k)
		}
	}
}
