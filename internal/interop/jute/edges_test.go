package jute_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

func TestDecoderReturnsNothingAfterItsFirstError(t *testing.T) {
	d := jute.NewDecoder([]byte{0, 0, 0, 1, 1})
	d.Long()
	if d.Int() != 0 || d.Bytes() != nil || !errors.Is(d.Err(), jute.ErrShort) {
		t.Errorf("it continues after %v", d.Err())
	}

	strings := jute.AppendStrings(nil, []string{"first", "second"})
	d = jute.NewDecoder(strings[:len(strings)-1])
	if got := d.Strings(); got != nil {
		t.Errorf("part of a list: %q", got)
	}
	acls := jute.AppendACLs(nil, jute.OpenACL)
	d = jute.NewDecoder(acls[:len(acls)-1])
	if got := d.ACLs(); got != nil {
		t.Errorf("part of a list: %v", got)
	}
}

func TestNullListDiffersFromAnEmptyOne(t *testing.T) {
	null, empty := jute.AppendStrings(nil, nil), jute.AppendStrings(nil, []string{})
	if !bytes.Equal(null, []byte{0xff, 0xff, 0xff, 0xff}) || !bytes.Equal(empty, []byte{0, 0, 0, 0}) {
		t.Errorf("%x and %x", null, empty)
	}
}

func TestCodesHaveZooKeepersNames(t *testing.T) {
	for code, want := range map[jute.Code]string{-101: "NONODE", -999: "code -999"} {
		if code.String() != want {
			t.Errorf("%v, want %s", code, want)
		}
	}
}
