package console

// note is a sentence that accompanies a change or an error. It may end in a command or a link.
type note struct {
	Text    string
	Command string
	Link    pageLink
}

// notedError is a pageError with notes on what the visitor can do about it.
type notedError struct {
	*pageError
	notes []note
}

func (e *notedError) Unwrap() error { return e.pageError }
