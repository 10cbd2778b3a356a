package state

// Releases up to 0.10.0 put these levels into their commands, so stored logs have them.
const (
	CounterLevel    = 2
	DirsLevel       = 2
	JudgedLevel     = 2
	MultiLevel      = 2
	ReassignLevel   = 2
	TransientLevel  = 2
	UnregisterLevel = 2
)
