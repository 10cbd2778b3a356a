package backend

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	remedyTransit = "check the network and any proxy in front of the store"
	remedyPaging  = "use a store and proxy that support ListObjectsV2 continuation tokens"
)

func (b *bucket) classify(err error) *store.Error {
	if response, ok := errors.AsType[minio.ErrorResponse](err); ok {
		e := &store.Error{}
		if e.Remedy, e.Class = classifyResponse(response); e.Class != store.ErrNotFound && e.Class != store.ErrExists {
			// A proxy's message can be a whole HTML page.
			e.Err = fmt.Errorf("%s: %.200s", response.Code, strings.Join(strings.Fields(response.Message), " "))
		}
		return e
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return &store.Error{
			Class:  store.ErrRejected,
			Err:    err,
			Remedy: "check the endpoint's host name, and set object.storage.ca.file to the CA of its certificate",
		}
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return &store.Error{Class: store.ErrRejected, Err: err}
	}
	return &store.Error{Class: store.ErrUnavailable, Err: err}
}

// classifyResponse returns the class of an S3 error, and a remedy if the class's own does not fit.
func classifyResponse(r minio.ErrorResponse) (remedy string, class error) {
	switch r.Code {
	case "NoSuchKey":
		return "", store.ErrNotFound
	case "NoSuchBucket":
		return "", store.ErrNoBucket
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken":
		return "", store.ErrCredentials
	case "SlowDown", "SlowDownRead", "SlowDownWrite", "Throttling", "ThrottlingException", "RequestLimitExceeded":
		return "", store.ErrThrottled
	case "BadDigest", "InvalidDigest", "IncompleteBody", "RequestTimeout":
		return remedyTransit, store.ErrUnavailable
	case "ConditionalRequestConflict", "OperationAborted": // a concurrent write is undecided
		return "", store.ErrUnavailable
	case "RequestTimeTooSkewed":
		return "synchronize this node's clock", store.ErrRejected
	case "InvalidObjectState":
		return "restore the object from its archive storage class, and remove the lifecycle rule that moved it", store.ErrRejected
	case "QuotaExceeded", "XMinioStorageFull":
		return remedyFull, store.ErrRejected
	case "NotImplemented":
		return "use a store that supports conditional writes (If-None-Match), ListObjectsV2 continuation tokens and the configured encryption", store.ErrRejected
	case "PermanentRedirect", "AuthorizationHeaderMalformed", "InvalidRegion":
		if r.Region != "" {
			return "set region=" + r.Region + " in object.storage.url", store.ErrRejected
		}
	}
	return "", classifyStatus(r.StatusCode)
}

func classifyStatus(status int) error {
	switch status {
	case http.StatusUnauthorized:
		return store.ErrCredentials
	case http.StatusForbidden:
		return store.ErrDenied
	case http.StatusPreconditionFailed:
		return store.ErrExists
	case http.StatusRequestedRangeNotSatisfiable:
		return store.ErrCorrupt
	case http.StatusTooManyRequests:
		return store.ErrThrottled
	}
	if status >= 500 || status == http.StatusRequestTimeout {
		return store.ErrUnavailable
	}
	return store.ErrRejected
}
