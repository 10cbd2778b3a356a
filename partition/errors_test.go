package partition

import (
	"errors"
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
)

func TestInternalErrorsMatchThePublicOnes(t *testing.T) {
	for _, sentinel := range []error{errcode.ErrNotLeader, ErrNotLeader} {
		err := fmt.Errorf("context: %w", sentinel)
		var public *Error
		if !errors.Is(err, ErrNotLeader) || !errors.Is(err, errcode.ErrNotLeader) || !errors.As(err, &public) || public != ErrNotLeader || Code(err) != 6 {
			t.Errorf("%T is not recognized", sentinel)
		}
		var other *RecordsError
		if errors.Is(err, ErrStorage) || errors.Is(sentinel, err) || errors.As(err, &other) {
			t.Errorf("%T matches another error", sentinel)
		}
	}
}
