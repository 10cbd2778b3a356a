package lazyregexp

import "testing"

func panics(f func()) (did bool) {
	defer func() { did = recover() != nil }()
	f()
	return false
}

func TestExpressionIsCompiledOnFirstUse(t *testing.T) {
	invalid := uncompiled(`(`)
	if !panics(func() { invalid.MatchString("") }) {
		t.Error("an invalid expression was used")
	}
	valid := uncompiled(`b+`)
	first := valid.compiled()
	if valid.FindString("abbc") != "bb" || valid.compiled() != first {
		t.Error("the expression does not match, or is compiled for each use")
	}
}

func TestInvalidExpressionFailsEveryTest(t *testing.T) {
	if !panics(func() { New(`(`) }) {
		t.Error("an invalid expression was accepted")
	}
}
