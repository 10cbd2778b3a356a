package node

import "github.com/coreos/go-systemd/v22/daemon"

// systemd hears how this node is, if it has started it: `systemctl status` shows that.
type systemd struct{ last string }

// tell says what is new. Nothing depends on whether it arrives.
func (s *systemd) notify(state string) {
	if state != s.last {
		s.last = state
		_, _ = daemon.SdNotify(false, state)
	}
}
