// Package redact removes credentials from URLs in errors, logs and output.
package redact

import (
	"errors"
	"net/url"
)

// URL returns an address without its user, password, query and fragment, any of which can be a secret.
func URL(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return "an invalid URL"
	}
	u.User, u.RawQuery, u.ForceQuery, u.Fragment = nil, "", false, ""
	return u.String()
}

// Error redacts the URL in an error that net/http has just returned, which masks only the password.
func Error(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		failed.URL = URL(failed.URL)
	}
	return err
}
