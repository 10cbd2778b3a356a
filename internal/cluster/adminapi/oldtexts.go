package adminapi

import "strings"

// Nodes up to 0.11.0 state some facts only in the wording of a message. This file reads those texts, so never
// reword one.

func oldFailureCode(message string) FailureCode {
	switch {
	case strings.HasPrefix(message, "the cluster's controller is not available"):
		return Unavailable
	case strings.HasSuffix(message, "this data directory belongs to a cluster already"):
		return AlreadyInitialized
	}
	return ""
}

// OldReasonSubject returns the partition or directory of a health check's reason that has no subject field.
func OldReasonSubject(detail string) string {
	subject, _, _ := strings.Cut(detail, ": ")
	return subject
}
