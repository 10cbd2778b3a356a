package storage

import (
	"log"
	"os"
	"testing"
)

func TestStandardLoggerIsNotRedirected(t *testing.T) {
	if _, isFile := log.Writer().(*os.File); !isFile || log.Flags() != log.LstdFlags {
		t.Errorf("the standard logger writes to a %T with flags %d", log.Writer(), log.Flags())
	}
}
