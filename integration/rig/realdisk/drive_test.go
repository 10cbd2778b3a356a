package realdisk

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// sectors returns one sector for each letter, filled with it.
func sectors(letters string) (data []byte) {
	for _, letter := range []byte(letters) {
		data = append(data, bytes.Repeat([]byte{letter}, sectorSize)...)
	}
	return data
}

func newDrive(t *testing.T, letters string) *drive {
	f, err := os.Create(filepath.Join(t.TempDir(), "image"))
	must(t, err)
	t.Cleanup(func() { f.Close() })
	n, err := f.Write(sectors(letters))
	must(t, err)
	return &drive{medium: f, size: int64(n)}
}

// content is the inverse of sectors.
func content(t *testing.T, d *drive) (letters string) {
	sector := make([]byte, sectorSize)
	for at := int64(0); at < d.size; at += sectorSize {
		must(t, d.read(sector, at))
		if !bytes.Equal(sector, sectors(string(sector[:1]))) {
			t.Errorf("the sector at %d is torn", at)
		}
		letters += string(sector[:1])
	}
	return letters
}

func TestOnlyCompletedFlushesAreDurable(t *testing.T) {
	for keep, want := range map[float64]string{0: "aa..", 1: "abb."} {
		synctest.Test(t, func(t *testing.T) {
			d := newDrive(t, "....")
			must(t, d.write(sectors("aa"), 0), d.flush(), d.write(sectors("bb"), sectorSize))
			d.holdFlushes()
			flushed := make(chan error, 1)
			go func() { flushed <- d.flush() }()
			if synctest.Wait(); len(flushed) > 0 {
				t.Error("a held flush has completed")
			}
			must(t, d.powerOff(keep, rand.New(rand.NewPCG(1, 0))), <-flushed, d.write(sectors("cc"), 2*sectorSize), d.flush())
			if got := content(t, d); got != "abcc" {
				t.Errorf("the unmount reads %q, want abcc", got)
			}
			d.powerOn()
			if got := content(t, d); got != want {
				t.Errorf("keep %v: %q survived, want %q", keep, got, want)
			}
		})
	}
}

func TestPowerCutTearsWritesOutOfOrder(t *testing.T) {
	d := newDrive(t, strings.Repeat(".", 100))
	must(t, d.write(sectors(strings.Repeat("a", 100)), 0), d.powerOff(0.5, rand.New(rand.NewPCG(testtool.Seed(t), 0))))
	d.powerOn()
	if got := content(t, d); !strings.Contains(got, ".a") {
		t.Errorf("no sector survived behind a lost one: %s", got)
	}
}

func TestRuleRejectsOnlyMatchingWrites(t *testing.T) {
	d := newDrive(t, "...")
	d.reject(Rule{Containing: "b", Times: 1})
	must(t, d.write(sectors("a"), 0))
	if err := d.write(sectors("b"), sectorSize); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
	must(t, d.write(sectors("b"), 2*sectorSize), d.flush())
	if got := content(t, d); got != "a.b" || d.rejectedWrites() != 1 {
		t.Errorf("got %q after %d rejections, want a.b after 1", got, d.rejectedWrites())
	}
}
