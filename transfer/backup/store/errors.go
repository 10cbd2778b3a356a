package store

import (
	"context"
	"errors"
	"fmt"
)

// The classes of failure, for errors.Is.
var (
	ErrNotFound      = errors.New("the object does not exist")
	ErrExists        = errors.New("the object already exists")
	ErrCorrupt       = errors.New("the object is corrupt")
	ErrCredentials   = errors.New("the credentials are missing or wrong")
	ErrDenied        = errors.New("access is denied")
	ErrNoBucket      = errors.New("the bucket does not exist")
	ErrRejected      = errors.New("the request was rejected")
	ErrUnconditional = errors.New("the store does not enforce conditional writes")
	ErrThrottled     = errors.New("the store is throttling requests")
	ErrTimeout       = errors.New("the request timed out")
	ErrUnavailable   = errors.New("the store is unavailable")
)

var remedies = map[error]string{
	ErrNotFound:      "check that no lifecycle rule or other program deletes objects, and run `barnabas backup verify`",
	ErrCorrupt:       "run `barnabas backup verify` to find what is affected",
	ErrCredentials:   "check object.storage.credentials, object.storage.access.key.id and object.storage.secret.access.key",
	ErrDenied:        "grant the credentials s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject on the prefix",
	ErrNoBucket:      "create the bucket, or correct object.storage.url",
	ErrRejected:      "check the endpoint and region in object.storage.url, and object.storage.encryption",
	ErrUnconditional: "use a store that supports If-None-Match on PUT, which keeps two clusters from sharing a prefix",
	ErrThrottled:     "raise the store's request limit, or raise backup.interval.ms",
	ErrTimeout:       "check the store and the network, or raise object.storage.timeout.ms",
	ErrUnavailable:   "check that the store in object.storage.url is running and reachable from this node",
}

// Error is a failed request. Its message gives the cause and the remedy, and is meant for users.
type Error struct {
	Op     Op
	URL    string // of the object, or of the prefix of a listing
	Class  error  // one of this package's Err variables
	Err    error  // the underlying error, if any
	Remedy string // replaces the default remedy of the class
}

func (e *Error) Error() string {
	text := e.Class.Error()
	if e.Op != "" {
		text = fmt.Sprintf("%s %s: %s", e.Op, e.URL, text)
	}
	if e.Err != nil {
		text += fmt.Sprintf(" (%v)", e.Err)
	}
	for _, remedy := range []string{e.Remedy, remedies[e.Class]} {
		if remedy != "" {
			return text + ": " + remedy
		}
	}
	return text
}

// Unwrap returns only the class, so that a directory store's I/O errors cannot be mistaken for
// faults of the broker's own disk.
func (e *Error) Unwrap() error { return e.Class }

// Is matches context.DeadlineExceeded if the caller's deadline ended the request.
func (e *Error) Is(target error) bool { return target == context.DeadlineExceeded && e.Err == target }

// Transient reports whether repeating the request may succeed without an operator's action.
func Transient(err error) bool {
	return errors.Is(err, ErrThrottled) || errors.Is(err, ErrTimeout) || errors.Is(err, ErrUnavailable)
}
