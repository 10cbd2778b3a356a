package console

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/server/admin"
)

// Every change has three steps: a form, a preview with the equivalent CLI command, and the result.
// The console sends the same Kafka requests as the CLI, and brokers authorize them as for any
// client.
//
// A preview can be confirmed twice, or long after it was shown. A repeat gets the remembered outcome of the first
// confirmation (change_once.go). If the facts that the plan rests on, its basis, have changed, the preview is
// stale, and the visitor gets a new one (change_basis.go).

// The values of the form field "step", which change.html sends. A GET request has none.
const (
	stepPreview = "plan"
	stepApply   = "do"
	stepBack    = "back" // from the preview to the form
)

// change defines one administrative operation.
type change struct {
	name  string // last element of the URL path
	title string
	up    func(formValues) pageLink // parent page
	// form returns the form's inputs, which may depend on the values entered so far.
	form func(*visit, formValues) ([]input, error)
	// plan prepares the operation. Errors other than a pageError are shown above the form.
	plan func(*visit, formValues) (*plan, error)
}

var changes = []change{
	createTopic, setTopic, addPartitions, deleteTopic, undeleteTopic, writeRecord, resetOffsets,
	deleteGroup, setBroker, setUser, deleteUser, addACL,
	deleteACL, setQuota, abortTransaction,
}

func toTopic(s formValues) pageLink { return pageLink{s.get("topic"), link("topics", s.get("topic"))} }
func toGroup(s formValues) pageLink { return pageLink{s.get("group"), link("groups", s.get("group"))} }

// formValues holds the submitted form fields and query parameters, by input name.
type formValues url.Values

func (s formValues) get(name string) string { return url.Values(s).Get(name) }

// trim trims spaces from typed values. Values from a link are kept, since resource names may
// contain spaces.
func (s formValues) trim(inputs []input) {
	for _, i := range inputs {
		if !i.Given && !i.Password && !i.Exact {
			url.Values(s).Set(i.Name, strings.TrimSpace(s.get(i.Name)))
		}
	}
}

// input is a form field.
type input struct {
	Name, Label, Help string
	Value             string
	Choices           []choice // nil for free text
	Hints             []hint   // one for each of the Choices; the form shows that of the chosen one
	Given             bool     // fixed by the link; identifies the target
	Optional          bool
	Password          bool // entered in the last step, so it is never rendered
	Wide              bool
	Exact             bool // surrounding spaces are significant
	Rows              int  // height of a multi-line input; 0 for a single line
	Checkbox          bool
}

// hint describes a setting that can be chosen.
type hint struct {
	choice
	Current string // its value
}

// plan is a prepared change: its preview and the function that applies it.
type plan struct {
	Does     string // preview sentence
	Details  *list[detail]
	Warnings []string // risks, shown before the visitor confirms
	Notes    []note   // other facts for the preview
	Destroys bool
	Command  command
	Button   string
	Done     string   // success message
	Next     pageLink // page that shows the result
	// Afterwards accompanies Done, mostly with the way back. do may add to it.
	Afterwards []note

	basis  []any // the facts that must still hold at the confirmation
	do     func() error
	dryRun func() error // nil if the API has no validate-only mode
}

// withDryRun sets do and dryRun from a request function with a validate-only flag.
func (p *plan) withDryRun(ask func(trial bool) error) *plan {
	p.dryRun = func() error { return ask(true) }
	p.do = func() error { return ask(false) }
	return p
}

// detail is a row of the preview table.
type detail struct{ What, Now, Then string }

type pageLink struct{ Title, Path string }

// command is the CLI equivalent of a change.
type command struct {
	line          shell.Command
	before, after string // shell text that supplies standard input
}

func (c command) String() string { return c.before + c.line.String() + c.after }

// changeBody is the template data for the form, the preview or the result.
type changeBody struct {
	Title  string
	Path   string
	Up     pageLink
	Inputs []input
	Wrong  string // validation error
	Plan   *plan  // nil: the form is not filled in
	Token  string // identifies this preview, so that it is applied only once
	Stale  bool   // the visitor confirmed an outdated preview, so Plan is a new one

	Result   *result // nil until the plan is applied
	Repeated bool    // an earlier request applied it
}

// result is what the page shows after a change.
type result struct {
	Done  string
	Notes []note
	Next  pageLink
}

// address returns a URL that can be loaded again in place of this response to a POST request. It leaves out
// records and passwords.
func (b *changeBody) address() string {
	if b.Result != nil {
		return b.Result.Next.Path
	}
	q := url.Values{}
	for _, i := range b.Inputs {
		if !i.Password && !i.Exact {
			q.Set(i.Name, i.Value)
		}
	}
	return b.Path + "?" + q.Encode()
}

// Asked returns the inputs to fill in at this step: passwords in the preview, and all others before it.
func (b *changeBody) Asked() (out []input) {
	for _, i := range b.Inputs {
		if !i.Given && i.Password == (b.Plan != nil) {
			out = append(out, i)
		}
	}
	return out
}

// Kept returns the inputs that are carried along as hidden fields.
func (b *changeBody) Kept() (out []input) {
	for _, i := range b.Inputs {
		if !i.Password && (i.Given || b.Plan != nil) {
			out = append(out, i)
		}
	}
	return out
}

// Open reports whether the change has an editable form to go back to.
func (b *changeBody) Open() bool {
	return slices.ContainsFunc(b.Inputs, func(i input) bool { return !i.Given && !i.Password })
}

// changeTimeout is how long brokers may take for a change.
const changeTimeout = 30 * time.Second

// Changes implements admin.Pages.
func (p *Pages) Changes() map[string]http.HandlerFunc {
	out := map[string]http.HandlerFunc{}
	confirmed := &confirmations{outcomes: map[confirmationKey]*outcome{}}
	for _, c := range changes {
		serve := func(w http.ResponseWriter, r *http.Request) { p.serveChange(&c, confirmed, w, r) }
		out["GET "+c.path()], out["POST "+c.path()] = serve, serve
	}
	return out
}

func (c *change) path() string { return "/change/" + c.name }

// actionLink links to a change of the resource named of. about holds name-value pairs that prefill
// the form.
func actionLink(title string, c change, of string, about ...string) piece {
	q := url.Values{}
	for i := 0; i < len(about); i += 2 {
		q.Set(about[i], about[i+1])
	}
	return piece{Text: title, Link: c.path() + "?" + q.Encode(), Help: title + ": " + of}
}

// actionColumn returns a column of per-row actions, or nil if the console is read-only.
func actionColumn[T any](v *visit, of func(*T) cell) []column[T] {
	if !v.changes {
		return nil
	}
	return []column[T]{{name: "Change", class: "deeds", render: of}}
}

func (p *Pages) serveChange(c *change, confirmed *confirmations, w http.ResponseWriter, r *http.Request) {
	if p.readOnly {
		admin.VisitorOf(r).Refused("the console is read-only (barnabas.console.changes)")
		p.render(w, r, http.StatusForbidden, "refused", "The console is read-only",
			"Changes are disabled on this node: see barnabas.console.changes.")
		return
	}
	// A double click cancels the first request, whose outcome the second one then shows.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), changeTimeout)
	defer cancel()
	v := p.newVisit(ctx, r)
	b, err := p.advanceChange(c, confirmed, v)
	var f frame
	if err != nil {
		f = errorFrame(err)
		f.Address = c.up(formValues(v.Form)).Path
	} else {
		f = frame{code: http.StatusOK, template: "change", Title: b.Title, Body: b, Address: b.address()}
	}
	p.renderFrame(w, r, f)
}

// advanceChange runs the requested step: show the form, preview the plan, or apply it.
func (p *Pages) advanceChange(c *change, confirmed *confirmations, v *visit) (*changeBody, error) {
	if err := v.ParseForm(); err != nil {
		return nil, &pageError{http.StatusBadRequest, "Invalid form data", err.Error()}
	}
	s := formValues(v.Form)
	step := v.PostForm.Get("step")
	ended := &outcome{}
	if step == stepApply {
		ended = confirmed.outcomeOf(v)
		ended.Lock()
		defer ended.Unlock()
	}
	if ended.attempted { // before the form is checked, because the change may have removed its target
		return ended.repeat(c, s)
	}
	b, isComplete, err := fillForm(c, v, step)
	if err != nil || !isComplete {
		return b, err
	}
	plan, err := c.plan(v, s)
	b.Stale = err == nil && step == stepApply && plan.isStale(s)
	switch {
	case err != nil:
	case step == stepApply && !b.Stale:
		b.Result, err = p.apply(v, plan, ended)
	case plan.dryRun != nil:
		err = plan.dryRun()
	}
	switch f := (*pageError)(nil); {
	case errors.As(err, &f):
		return nil, err
	case err != nil:
		b.Wrong = asSentence(err.Error())
	default:
		b.Plan, b.Token = plan, rand.Text()
	}
	return b, nil
}

// fillForm returns the form with the visitor's values. isComplete means that they are ready to be planned.
func fillForm(c *change, v *visit, step string) (b *changeBody, isComplete bool, err error) {
	s := formValues(v.Form)
	inputs, err := c.form(v, s)
	if err != nil {
		return nil, false, err
	}
	if step == stepPreview {
		s.trim(inputs)
		if inputs, err = c.form(v, s); err != nil {
			return nil, false, err
		}
	}
	b = &changeBody{Title: c.title, Path: c.path(), Up: c.up(s), Inputs: inputs}
	opensForm := b.Open() && v.Method == http.MethodGet // a change without a form goes straight to its preview
	if opensForm || step == stepBack {
		return b, false, nil
	}
	for _, i := range inputs {
		wasAsked := !i.Password || step == stepApply
		if i.Value == "" && !i.Optional && wasAsked {
			b.Wrong = i.Label + " is required."
			return b, false, nil
		}
	}
	return b, true, nil
}

// apply carries out a plan, and records what became of it in ended.
func (p *Pages) apply(v *visit, plan *plan, ended *outcome) (*result, error) {
	err := plan.do()
	p.logChange(v, plan, err)
	if _, ok := errors.AsType[*requestError](err); ok {
		err = &pageError{
			http.StatusServiceUnavailable,
			"The outcome is unknown",
			"Check whether the change was applied before you retry: " + err.Error() + ".",
		}
	}
	ended.attempted, ended.err = true, err
	if err != nil {
		return nil, err
	}
	ended.result = result{plan.Done, plan.Afterwards, plan.Next}
	return new(ended.result), nil
}

// logChange writes the audit log entry. Failures are logged too, since they may have taken effect.
func (p *Pages) logChange(v *visit, done *plan, err error) {
	about := []any{"principal", v.Principal, "address", v.RemoteAddr, "command", done.Command.line.String()}
	if err != nil {
		p.log.Warn("console: change failed", append(about, "error", err)...)
		return
	}
	p.log.Info("console: a user changed the cluster", about...)
}

// leadingWord matches a leading plain word, which unlike an identifier may be capitalized.
var leadingWord = lazyregexp.New(`^[a-z]+[ :]`)

// asSentence makes a sentence of an error.
func asSentence(text string) string {
	if leadingWord.MatchString(text) {
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return strings.TrimSuffix(text, ".") + "."
}

// changeMillis is the timeout sent in admin and Produce requests.
const changeMillis = 15000

func firstError[T any](of []T, err func(*T) error) error {
	for i := range of {
		if err := err(&of[i]); err != nil {
			return err
		}
	}
	return nil
}

// changeError converts the error code and message of a write response to an error, or nil.
func changeError(code int16, why *string) error {
	err := kerr.TypedErrorForCode(code)
	if err == nil {
		return nil
	}
	if strings.HasSuffix(err.Message, "_AUTHORIZATION_FAILED") {
		return &pageError{
			http.StatusForbidden,
			"Permission denied",
			"You are not authorized to do this. The broker's log names the missing permission.",
		}
	}
	if why != nil && *why != "" {
		return errors.New(*why)
	}
	return errors.New(err.Description)
}
