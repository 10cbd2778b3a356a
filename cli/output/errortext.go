package output

import (
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

func ErrorText(err error, message string) string {
	var e *kerr.Error
	switch {
	case message == "" || strings.Contains(err.Error(), message):
		return err.Error()
	case errors.As(err, &e): // prefer the broker's message to the generic description
		return e.Message + ": " + message
	}
	return err.Error() + ": " + message
}
