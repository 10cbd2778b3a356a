package kafka

// A client that awaits each response before it sends the next request leaves its reader idle meanwhile. The reader
// then syncs the client's records itself, which saves waking the log directory's goroutine. For a client that
// pipelines, that would prevent group commits.

// loneRun is the number of consecutive requests that must each have been the only one of their connection.
const loneRun = 16

// loneRequests counts such consecutive requests. Only the reader uses it.
type loneRequests uint64

// next counts a request, and reports whether the reader may sync it. A reader that syncs cannot see the next
// request arrive, so one request of each run is left out to test the client again.
func (n *loneRequests) next(isOnlyRequest bool) bool {
	if !isOnlyRequest {
		*n = 0
		return false
	}
	*n++
	return *n > loneRun && *n%loneRun != 0
}
