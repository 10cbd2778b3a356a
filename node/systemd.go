package node

import "github.com/coreos/go-systemd/v22/daemon"

// systemd reports the node's state through sd_notify, if the process runs under systemd.
type systemd struct{ last string }

// notify sends state if it has changed. Delivery is best effort.
func (s *systemd) notify(state string) {
	if state != s.last {
		s.last = state
		_, _ = daemon.SdNotify(false, state)
	}
}
