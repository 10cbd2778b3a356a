package textfile

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

// gbk is a Chinese word in GBK.
const gbk = "\xbc\xe0\xbf\xd8"

func readYAML(name string) (string, error) { return ReadLimited(name, 1, DecodeYAML) }

func expectInvalidLine(t *testing.T, content string, err error, line int) {
	t.Helper()
	if !errors.Is(err, ErrNotUTF8) || !strings.Contains(err.Error(), fmt.Sprintf("file: line %d ", line)) {
		t.Errorf("%q: got %v, want an error for line %d", content, err, line)
	}
}

func TestInvalidBytesAreAcceptedOnlyInComments(t *testing.T) {
	comments := lazyregexp.New(`"[^"]*"|(#.*)`)
	got, err := ReadCommented(saved(t, "#\xfc\r\na=\"数据\ufffd\" #\xfc!\r\nb"), comments)
	if want := "#?\na=\"数据\ufffd\" #?!\nb"; got != want || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	for _, content := range []string{"#\xfc\na=\xfc", "#\xfc\na=\"#\xfc\""} {
		_, err := ReadCommented(saved(t, content), comments)
		expectInvalidLine(t, content, err, 2)
	}
	if _, err := ReadCommented(saved(t, "a\x00"), comments); !errors.Is(err, ErrEncoding) {
		t.Errorf("UTF-16 without a byte order mark: %v", err)
	}
}

func TestInvalidBytesInYAMLCommentsChangeNothing(t *testing.T) {
	want := map[string]any{"a": "数据\ufffd", "b": []any{"x # y"}}
	// The last two contain the UTF-8 of a line break and of a control character.
	for _, comment := range []string{gbk, "J\xfcrgen", gbk + "\xc2\x85c: 1", gbk + "\xc2\x81"} {
		content := strings.ReplaceAll("# @\r\na: 数据\ufffd # @\r\nb: #@\r\n  # @\r\n- 'x # y' # @", "@", comment)
		text, err := readYAML(saved(t, content))
		var got map[string]any
		if err := errors.Join(err, yaml.Unmarshal([]byte(text), &got)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
}

func TestInvalidBytesInYAMLScalarsAreReported(t *testing.T) {
	for _, second := range []string{"a: @", "@: a", "a: b#@", "a: 'b # @'", "a: [b, \"c # @\"]\nd: e", "a: |\n  # @", "a: \"@\\\"", "--- 'a # @'"} {
		content := strings.ReplaceAll("z: 1 # @\n"+second, "@", gbk)
		_, err := readYAML(saved(t, content))
		expectInvalidLine(t, content, err, 2)
	}
}
