package lifecycle

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestOnlyDNSErrorsAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, attempts, other := new(State), 0, errors.New("address in use")
		err := s.RetryDNS(t.Context(), slog.New(slog.DiscardHandler), func() error {
			if attempts++; attempts < 3 {
				return fmt.Errorf("listen: %w", &net.DNSError{Name: "broker-0", IsNotFound: true})
			}
			if !strings.Contains(s.Unresolved.Text(), "broker-0") {
				t.Errorf("health reason %q", s.Unresolved.Text())
			}
			return other
		})
		if !errors.Is(err, other) || attempts != 3 || s.Unresolved.Text() != "" {
			t.Errorf("%v after %d attempts, health reason %q", err, attempts, s.Unresolved.Text())
		}
	})
}
