package mirror

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Fault codes appear in JSON and in metric labels.
const (
	faultUnreachable    = "unreachable"
	faultAuthentication = "authentication"
	faultAuthorization  = "authorization"
	faultDeleted        = "deleted"
	faultRecreated      = "recreated"
	faultDiverged       = "diverged"
	faultRetention      = "retention"
	faultCorrupt        = "corrupt"
	faultUnverified     = "unverified"
	faultLocal          = "local"
)

// fault is why a partition is not being copied. It is retried, and clears when the cause is gone.
type fault struct {
	code, reason string
	transient    bool // it also occurs during an ordinary leader election
}

func (f *fault) Error() string { return f.reason }

func faultf(code, format string, args ...any) *fault {
	return &fault{code, fmt.Sprintf(format, args...), code == faultUnreachable || code == faultLocal}
}

func (s *sink) resyncCommand() string {
	return shell.Barnabas("mirror resume", s.mirror).Flag("--resync").With("--topics", s.replica.ID.Topic).Code()
}

func (s *sink) diverged(evidence string) *fault {
	return faultf(faultDiverged, "the source lost records in an unclean election, or its topic was recreated (%s): fail over to keep this copy, or run %s "+
		"to set the differing records aside and follow the source", evidence, s.resyncCommand())
}

// deletedAtSource is the fault for a source whose log start offset has passed the copy's log end.
func (s *sink) deletedAtSource(end, start id.Offset) *fault {
	return faultf(faultRetention, "the source deleted offsets %d to %d before they were copied: fail over to keep this copy, or run %s "+
		"to set it aside and continue at %d", end, start-1, s.resyncCommand(), start)
}

func (s *sink) corrupt(offset id.Offset, err error) *fault {
	if errors.Is(err, record.ErrInvalidRecord) { // its checksum is valid, so the source's other replicas have it too
		return faultf(faultCorrupt, "the source has a message at offset %d that was written damaged (%v): once the source has deleted it, by retention "+
			"or kafka-delete-records.sh, run %s to set this copy aside and continue after it", offset, err, s.resyncCommand())
	}
	return faultf(faultCorrupt, "the source has an invalid batch at offset %d (%v): move the source partition's leadership to an intact replica",
		offset, err)
}

// localFault wraps an error of this cluster, as opposed to the source, in a fault.
func localFault(err error) *fault {
	return faultf(faultLocal, "cannot write the copy (%v): run `barnabas cluster doctor` on this cluster", err)
}

var (
	errDeleted   = faultf(faultDeleted, "the source no longer has this partition: the copy is kept and may be the only one; fail over to make it writable")
	errRecreated = faultf(faultRecreated, "the source topic was recreated with another topic ID: "+
		"the copy may be the only one of the old records; fail over to keep it, or save its records before deleting it to mirror the new topic")
)

// asFault explains the failure of a request to the source.
func asFault(err error, sources env.MirrorSources) *fault {
	if f, ok := errors.AsType[*fault](err); ok {
		return f
	}
	switch {
	case sources.IsAuthError(err):
		return faultf(faultAuthentication, "authentication at the source failed (%v): if the credentials have changed, replace them with `barnabas mirror alter --from-config`",
			err)
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return faultf(faultAuthorization, "the source denied access: allow the mirror's principal Read and Describe on the topic")
	case errors.Is(err, kerr.CorruptMessage):
		return faultf(faultCorrupt, "the source cannot read its log (%v): move the source partition's leadership to an intact replica",
			err)
	}
	return faultf(faultUnreachable, "cannot fetch from the source (%v): check its brokers, their advertised listeners and the mirror's certificates",
		err)
}
