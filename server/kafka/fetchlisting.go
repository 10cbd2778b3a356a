package kafka

import "github.com/barnabas-mq/barnabas/partition"

// A client without a fetch session lists all its partitions in every fetch. Its connection remembers the
// idle ones, so that each costs only a lookup. These listings may fill half of the memory for fetch
// sessions; a connection that gets none has all its partitions read.

// listedWeight estimates the bytes of an idle partition in a listing.
const listedWeight = 320

// fetchListing is the listing of one connection. Only the connection's writer uses it.
type fetchListing struct {
	idle partition.FetchSession
	held int // bytes of memory
}

// listing returns where a fetch of n partitions may keep the idle ones, or nil. l is nil for a request from
// within the process. It resizes the listing's reservation to n partitions, and empties the listing if that
// fails.
func (fs *fetchSessions) listing(l *fetchListing, n int) *partition.FetchSession {
	if l == nil {
		return nil
	}
	if size := n * listedWeight; size != l.held && !fs.resize(l, size) {
		fs.closeListing(l)
		return nil
	}
	return &l.idle
}

func (fs *fetchSessions) closeListing(l *fetchListing) {
	l.idle.Clear()
	fs.resize(l, 0)
}

func (fs *fetchSessions) resize(l *fetchListing, size int) bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	growth := size - l.held
	if growth > 0 && fs.held+growth > fs.maxBytes()/2 {
		return false
	}
	fs.held, l.held = fs.held+growth, size
	return true
}
