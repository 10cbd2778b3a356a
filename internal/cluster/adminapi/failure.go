package adminapi

import "errors"

// Failure is the response to a request that failed.
type Failure struct {
	Error string      `json:"error"`
	Code  FailureCode `json:"code,omitempty"` // read it with Is
}

// FailureCode identifies a failure on which clients act. Most failures have none.
type FailureCode string

const (
	// Unavailable means that the cluster has no controller now, so the request may succeed later.
	Unavailable FailureCode = "unavailable"
	// AlreadyInitialized stands for ErrInitialized.
	AlreadyInitialized FailureCode = "already-initialized"
)

// ErrInitialized is the result of initializing a node that has a cluster.
var ErrInitialized = errors.New("this data directory belongs to a cluster already")

// Is reports whether the failure has a code. It also understands a node of 0.11.0, which sends none.
func (f Failure) Is(code FailureCode) bool {
	if f.Code == "" {
		return oldFailureCode(f.Error) == code
	}
	return f.Code == code
}
