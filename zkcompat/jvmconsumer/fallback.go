package jvmconsumer

// Request is what a consumer's node asks of the coordinator.
type Request uint8

const (
	// NoRequest leaves the group as it is.
	NoRequest Request = iota
	// UseSharedView means that the consumer's listener fails in its member view.
	UseSharedView
	// WithdrawSharedView means that it fails in the shared view too, so the member view was not the cause.
	WithdrawSharedView
)

// fallback finds out whether a consumer needs the shared view, by trying it. A listener gets the assignment
// of all members that the consumer sees, and may expect topics or partitions there that a member view hides.
type fallback struct {
	failures int  // of the listener in a member view, in the current rebalance
	onTrial  bool // it has asked for the shared view, and has not been seen to succeed in it
	useless  bool // it has failed in the shared view, and does not ask until the group changes
}

func (f *fallback) beginRebalance() { f.failures = 0 }

func (f *fallback) succeeded() {
	f.onTrial = false
	f.useless = false
}

// listenerFailed returns what to ask of the coordinator after a failure of the listener. inMemberView means that
// the attempt read a member view.
func (f *fallback) listenerFailed(inMemberView, starting bool) Request {
	if !inMemberView {
		asked := f.onTrial
		*f = fallback{useless: true}
		if asked {
			return WithdrawSharedView
		}
		return NoRequest
	}
	f.failures++
	switch {
	case f.useless:
		return NoRequest
	case f.failures == 1 && !starting:
		// A running consumer has worked before. Tolerating one failure leaves two of its four attempts for
		// the shared view.
		return NoRequest
	}
	f.onTrial = true
	return UseSharedView
}
