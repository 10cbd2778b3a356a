package pages

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/console"
)

// Every change goes the same way: a form, what will be done with the command that does the same, and how it ended. Brokers are asked by the requests that the
// command sends, and judge the visitor's rights as they judge those of any client.

// change is one kind of them.
type change struct {
	name  string // in its address
	title string
	up    func(formValues) pageLink // the page from which the visitor comes
	// form asks for what the change needs to know. It may look at what was said already.
	form func(*visit, formValues) ([]input, error)
	// plan makes of it what will be done. An error that is no fault is told above the form.
	plan func(*visit, formValues) (*plan, error)
}

var changes = []change{createTopic, setTopic, deleteTopic, writeRecord, resetOffsets, deleteGroup, setBroker, setUser, deleteUser, addACL, deleteACL, setQuota, abortTransaction}

func toTopic(s formValues) pageLink { return pageLink{s.get("topic"), link("topics", s.get("topic"))} }
func toGroup(s formValues) pageLink { return pageLink{s.get("group"), link("groups", s.get("group"))} }

// said is what the visitor wrote into a form, or what the link to it says, by input.
type formValues url.Values

func (s formValues) get(name string) string { return url.Values(s).Get(name) }

// trim takes the spaces off what he has just written. A link may be about a name that has some.
func (s formValues) trim(inputs []input) {
	for _, i := range inputs {
		if !i.Given && !i.Password && !i.Exact {
			url.Values(s).Set(i.Name, strings.TrimSpace(s.get(i.Name)))
		}
	}
}

// input is one of a form.
type input struct {
	Name, Label, Help string
	Value             string
	Choices           []choice // nil: anything may be written
	Given             bool     // by the link: it is what the change is about
	Optional          bool
	Password          bool // asked for last, so that no page has it
	Wide              bool
	Exact             bool // spaces around it count
	Rows              int  // height of a multi-line input; 0 for a single line
	Checkbox          bool
}

// plan is what a change will do.
type plan struct {
	Does     string // in a sentence
	Details  *list[detail]
	Destroys bool
	Command  command
	Button   string
	Done     string   // how it ended, in a sentence
	Next     pageLink // where the visitor sees it

	do     func() error
	dryRun func() error // finds out whether it can be done; nil: brokers do not tell before
}

// tried is a plan whose request can be tried before.
func (p *plan) withDryRun(ask func(trial bool) error) *plan {
	p.dryRun, p.do = func() error { return ask(true) }, func() error { return ask(false) }
	return p
}

// detail is a line of what a change will do.
type detail struct{ What, Now, Then string }

// place is a page.
type pageLink struct{ Title, Path string }

// command is what does the same in a terminal.
type command struct {
	args          []string
	before, after string // where its input comes from
}

// plainWord needs no quotes in a shell.
var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// quoted is a word as a shell takes it. What a terminal would take for a key press is written out: names may come from strangers.
func quoted(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	if strings.ContainsFunc(word, unicode.IsControl) {
		b := []byte("$'")
		for _, c := range []byte(word) {
			if c < ' ' || c > '~' || c == '\'' || c == '\\' {
				b = fmt.Appendf(b, `\x%02x`, c)
			} else {
				b = append(b, c)
			}
		}
		return string(append(b, '\''))
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// verb is the command without its input.
func (c command) commandLine() string {
	out := "barnabas"
	for _, a := range c.args {
		out += " " + quoted(a)
	}
	return out
}

func (c command) String() string { return c.before + c.commandLine() + c.after }

// changeBody is what a page of a change shows: the form, the plan, or how it ended.
type changeBody struct {
	Title  string
	Path   string
	Up     pageLink
	Inputs []input
	Wrong  string // what is wrong with the form
	Plan   *plan  // nil: the form is not filled in
	Ended  bool
}

// Asked are the inputs that the visitor fills in on this page.
func (b *changeBody) Asked() (out []input) {
	for _, i := range b.Inputs {
		if !i.Given && i.Password == (b.Plan != nil) {
			out = append(out, i)
		}
	}
	return out
}

// Kept are those that he has filled in, or need not.
func (b *changeBody) Kept() (out []input) {
	for _, i := range b.Inputs {
		if !i.Password && (i.Given || b.Plan != nil) {
			out = append(out, i)
		}
	}
	return out
}

// Open says that there was a form, to which the visitor can go back.
func (b *changeBody) Open() bool {
	return slices.ContainsFunc(b.Inputs, func(i input) bool { return !i.Given && !i.Password })
}

// changeWait is how long brokers may take for a change.
const changeTimeout = 30 * time.Second

// Changes implements console.Pages.
func (p *Pages) Changes() map[string]http.HandlerFunc {
	out := map[string]http.HandlerFunc{}
	for _, c := range changes {
		serve := func(w http.ResponseWriter, r *http.Request) { p.change(&c, w, r) }
		out["GET "+c.path()], out["POST "+c.path()] = serve, serve
	}
	return out
}

func (c *change) path() string { return "/change/" + c.name }

// deed is a link to a change of something. about fills in the form.
func actionLink(title string, c change, of string, about ...string) piece {
	q := url.Values{}
	for i := 0; i < len(about); i += 2 {
		q.Set(about[i], about[i+1])
	}
	return piece{Text: title, Link: c.path() + "?" + q.Encode(), Help: title + ": " + of}
}

// deeds are a column of what can be done with each row, where the console changes things.
func actionColumn[T any](v *visit, of func(*T) cell) []column[T] {
	if !v.changes {
		return nil
	}
	return []column[T]{{name: "Change", class: "deeds", render: of}}
}

func (p *Pages) change(c *change, w http.ResponseWriter, r *http.Request) {
	if p.readOnly {
		console.VisitorOf(r).Refused("the console is read-only (barnabas.console.changes)")
		p.render(w, r, http.StatusForbidden, "refused", "The console is read-only", "Changes are disabled on this node: see barnabas.console.changes.")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeTimeout)
	defer cancel()
	v := p.visit(ctx, r)
	b, err := p.advanceChange(c, v)
	if err != nil {
		p.renderError(w, r, err)
		return
	}
	p.render(w, r, http.StatusOK, "change", b.Title, b)
}

// follow goes one step: from nothing to the form, from there to the plan, and from the plan to its end.
func (p *Pages) advanceChange(c *change, v *visit) (*changeBody, error) {
	if err := v.ParseForm(); err != nil {
		return nil, &pageError{http.StatusBadRequest, "Invalid form data", err.Error()}
	}
	s, step := formValues(v.Form), v.PostForm.Get("step")
	inputs, err := c.form(v, s)
	if err != nil {
		return nil, err
	}
	if step == "plan" {
		s.trim(inputs)
		if inputs, err = c.form(v, s); err != nil {
			return nil, err
		}
	}
	b := &changeBody{Title: c.title, Path: c.path(), Up: c.up(s), Inputs: inputs}
	if b.Open() && v.Method == http.MethodGet || step == "back" {
		return b, nil
	}
	for _, i := range inputs {
		if i.Value == "" && !i.Optional && (!i.Password || step == "do") {
			b.Wrong = i.Label + " is required."
			return b, nil
		}
	}
	plan, err := c.plan(v, s)
	if err == nil && step == "do" {
		err = plan.do()
		p.logChange(v, plan, err)
		if unheard := (*requestError)(nil); errors.As(err, &unheard) {
			return nil, &pageError{http.StatusServiceUnavailable, "The outcome is unknown", "Check whether the change was applied before you retry: " + err.Error() + "."}
		}
	} else if err == nil && plan.dryRun != nil {
		err = plan.dryRun()
	}
	switch f := (*pageError)(nil); {
	case errors.As(err, &f):
		return nil, err
	case err != nil:
		b.Wrong = asSentence(err.Error())
	default:
		b.Plan, b.Ended = plan, step == "do"
	}
	return b, nil
}

// note has the log say who changed what, or may have.
func (p *Pages) logChange(v *visit, done *plan, err error) {
	about := []any{"principal", v.Principal, "address", v.RemoteAddr, "command", done.Command.commandLine()}
	if err != nil {
		p.log.Warn("console: change failed", append(about, "error", err)...)
		return
	}
	p.log.Info("console: a user changed the cluster", about...)
}

// word is one that is no name.
var word = regexp.MustCompile(`^[a-z]+[ :]`)

// inFull makes a sentence of an error.
func asSentence(text string) string {
	if word.MatchString(text) {
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return strings.TrimSuffix(text, ".") + "."
}

// changeMillis is how long the broker itself may take.
const changeMillis = 15000

// first is the first error that an answer has.
func firstError[T any](of []T, err func(*T) error) error {
	for i := range of {
		if err := err(&of[i]); err != nil {
			return err
		}
	}
	return nil
}

// answered is why a broker did not do it; nil: it did.
func changeError(code int16, why *string) error {
	err := kerr.TypedErrorForCode(code)
	if err == nil {
		return nil
	}
	if strings.HasSuffix(err.Message, "_AUTHORIZATION_FAILED") {
		return &pageError{http.StatusForbidden, "Permission denied", "You are not authorized to do this. The broker's log names the missing permission."}
	}
	if why != nil && *why != "" {
		return errors.New(*why)
	}
	return errors.New(err.Description)
}
