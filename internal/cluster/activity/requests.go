package activity

import "time"

// Kafka reports each Fetch twice: under its own name, and under that of its kind of client.
const (
	Fetch         = "Fetch"
	FetchConsumer = "FetchConsumer"
	FetchFollower = "FetchFollower"
)

// Phase is a part of a request's time.
type Phase int

const (
	Total         Phase = iota // the sum of the phases up to ResponseSend
	Local                      // processing on this node
	Remote                     // waiting for followers, records or group members
	RequestQueue               // waiting to be processed
	ResponseQueue              // waiting for the write to begin
	ResponseSend               // writing
	Throttle                   // imposed by a quota afterwards
	numPhases
)

// MeasuredFor reports whether requests of an API have the phase. Followers use the cluster port,
// which has no measurements of its own.
func (p Phase) MeasuredFor(api string) bool { return api != FetchFollower || p <= Remote }

// Request describes a completed request.
type Request struct {
	API            string // as package kmsg names it, or FetchFollower
	Version, Error int16
	Times          [numPhases]time.Duration // without Total
}

// API holds the measurements of one kind of request. Times are in milliseconds.
type API struct {
	Requests         Meter
	Versions, Errors Table[int16, Meter]
	Times            [numPhases]Histogram
}

// Completed records a request.
func (r *Recorder) Completed(req Request) {
	if r == nil {
		return
	}
	for _, took := range req.Times[Local:Throttle] {
		req.Times[Total] += took
	}
	now := time.Since(r.started)
	name := req.API
	switch name {
	case Fetch:
		r.APIs.Get(FetchConsumer).add(&req, now)
	case FetchFollower:
		r.APIs.Get(FetchFollower).add(&req, now)
		name = Fetch
	}
	api := r.APIs.Get(name)
	api.add(&req, now)
	api.Errors.Get(req.Error).Add(1)
}

func (a *API) add(req *Request, now time.Duration) {
	a.Requests.Add(1)
	a.Versions.Get(req.Version).Add(1)
	for phase := range numPhases {
		if phase.MeasuredFor(req.API) {
			a.Times[phase].observeMillis(req.Times[phase], now)
		}
	}
}

func (a *API) tick(interval time.Duration) {
	a.Requests.tick(interval)
	for _, m := range a.Versions.All {
		m.tick(interval)
	}
	for _, m := range a.Errors.All {
		m.tick(interval)
	}
}
