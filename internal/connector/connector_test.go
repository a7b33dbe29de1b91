package connector

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/stream/watermark"
)

type (
	plain        struct{ operator.Enumerator }
	loading      struct{ plain }
	misdeclared  struct{ plain }
	byPointer    struct{ plain }
	halfPhased   struct{ plain }
	backlogged   struct{ plain }
	committing   struct{}
	selfWrapping struct{ plain }
	typedWrapper struct{ plain }
	wrapper      struct{ plain }
	overriding   struct{ wrapper }
)

func (loading) Loaded() bool                                { return false }
func (misdeclared) Loaded() (bool, error)                   { return false, nil }
func (*byPointer) Loaded() bool                             { return false }
func (halfPhased) PhaseAssigned() bool                      { return true }
func (halfPhased) PhaseResult() []byte                      { return nil }
func (backlogged) Backlog() (watermark.Backlog, error)      { return watermark.Backlog{Floor: 7}, nil }
func (committing) Commit(stream.CheckpointID) error         { return nil }
func (w selfWrapping) UnwrapConnector() any                 { return w }
func (w typedWrapper) UnwrapConnector() operator.Enumerator { return w.Enumerator }
func (w wrapper) UnwrapConnector() any                      { return w.Enumerator }
func (overriding) Loaded() bool                             { return true }
func (overriding) Unassigned() bool                         { return true }

func wrap(e operator.Enumerator) wrapper { return wrapper{plain{e}} }

func checkWarnings(t *testing.T, warnings []string, want string) {
	t.Helper()
	got := strings.Join(warnings, "\n")
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("the warnings are %q, want %q", got, want)
	}
}

// TestLoaded resolves each value as the enumerator and as the reader of a table.
func TestLoaded(t *testing.T) {
	for name, c := range map[string]struct {
		part    operator.Enumerator
		builtIn []any
		loaded  string
		warning string
	}{
		"declared":         {loading{}, nil, "no", ""},
		"wrapped twice":    {wrap(wrap(loading{})), []any{loading{}}, "no", ""},
		"overridden":       {overriding{wrap(loading{})}, nil, "yes", ""},
		"hidden":           {wrap(plain{}), []any{loading{}}, "no", "connector.plain wraps connector.loading and hides its Loaded"},
		"two are hidden":   {plain{}, []any{loading{}, loading{}}, "observed", "hides its Loaded"},
		"missing":          {plain{}, nil, "observed", "connector.plain has no method Loaded() bool"},
		"other signature":  {wrap(misdeclared{}), nil, "observed", "method Loaded of connector.misdeclared is never called"},
		"pointer receiver": {byPointer{}, nil, "observed", "pass a *connector.byPointer"},
		"typed wrapper":    {typedWrapper{plain{loading{}}}, nil, "observed", "declare it as UnwrapConnector() any"},
		"endless wrapper":  {selfWrapping{}, nil, "observed", "has no method Loaded"},
		"incomplete set":   {halfPhased{}, nil, "observed", "has no effect without NextPhase"},
	} {
		t.Run(name, func(t *testing.T) {
			e := resolveEnumerator(c.part, Source{Loads: true}, &made{parts: c.builtIn}, Uses{Table: true})
			r := resolveReader(c.part, Source{Loads: true}, &made{parts: c.builtIn}, Uses{Table: true})
			checkWarnings(t, e.Warnings, c.warning)
			checkWarnings(t, r.Warnings, c.warning)
			for _, loaded := range []func() bool{e.Loaded, r.Loaded} {
				got := "observed"
				if loaded != nil {
					got = map[bool]string{true: "yes", false: "no"}[loaded()]
				}
				if got != c.loaded {
					t.Errorf("loaded: %s, want %s", got, c.loaded)
				}
			}
		})
	}
}

func TestBacklog(t *testing.T) {
	hidden := &made{parts: []any{backlogged{}}}
	checkWarnings(t, resolveEnumerator(plain{}, Source{Loads: true}, hidden, Uses{}).Warnings, "")
	for _, part := range []operator.Enumerator{plain{}, overriding{}} { // Unassigned can't forward to Backlog
		e := resolveEnumerator(part, Source{}, hidden, Uses{EventTime: true})
		checkWarnings(t, e.Warnings, "hides its Backlog, so records may be dropped as late")
		if !e.HidesBacklog {
			t.Errorf("the backlog of %T counts as known", part)
		}
	}
	for name, c := range map[string]struct {
		part             operator.Enumerator
		bounded, pending bool
		floor            int64
	}{
		"undeclared":            {plain{}, false, false, watermark.Min},
		"undeclared, bounded":   {plain{}, true, true, watermark.Min},
		"wrapped":               {wrap(backlogged{}), true, false, 7},
		"splits of the wrapper": {overriding{wrap(backlogged{})}, false, true, watermark.Min},
	} {
		b, _ := resolveEnumerator(c.part, Source{Bounded: c.bounded}, &made{}, Uses{}).Backlog()
		if b.Pending != c.pending || b.Floor != c.floor {
			t.Errorf("%s: the backlog is %+v", name, b)
		}
	}
}

func TestHiddenCommit(t *testing.T) {
	builtIn := []any{committing{}}
	checkWarnings(t, resolveHooks(struct{}{}, builtIn).Warnings, "hides its Commit, so results may be lost")
	checkWarnings(t, resolveReader(struct{}{}, Source{}, &made{parts: builtIn}, Uses{}).Warnings, "hides its Commit")
	checkWarnings(t, resolveHooks(committing{}, builtIn).Warnings, "")
}

type (
	transactional struct{}
	misreporting  struct{}
)

func (transactional) ReportsCommits() bool { return true }
func (transactional) AtSourceCommit() bool { return true }
func (transactional) MarkSourceCommit()    {}
func (misreporting) ReportsCommits()       {}
func (misreporting) AtSourceCommit()       {}
func (misreporting) MarkSourceCommit(bool) {}

// TestSourceCommits resolves each value as a source, as a reader and as a writer.
func TestSourceCommits(t *testing.T) {
	for name, c := range map[string]struct {
		part    any
		found   bool
		warning string
	}{
		"declared":        {transactional{}, true, ""},
		"wrapped":         {ending{transactional{}}, true, ""},
		"missing":         {struct{}{}, false, ""},
		"other signature": {misreporting{}, false, "of connector.misreporting is never called"},
	} {
		t.Run(name, func(t *testing.T) {
			s := ResolveSource(c.part)
			r := resolveReader(c.part, Source{}, &made{}, Uses{})
			w := ResolveHooks(c.part)
			if s.Commits != c.found || (r.AtSourceCommit != nil) != c.found || (w.Marker != nil) != c.found {
				t.Errorf("got the source %+v, the reader %+v and the writer %+v", s, r, w)
			}
			checkWarnings(t, s.warnings, c.warning)
			checkWarnings(t, r.Warnings, c.warning)
			checkWarnings(t, w.Warnings, c.warning)
		})
	}
	checkWarnings(t, resolveHooks(struct{}{}, []any{transactional{}}).Warnings, "hides its MarkSourceCommit, so no result is ever published")
}

type (
	ending        struct{ inner any }
	stepping      struct{ inner any }
	endingInSteps struct{ stepping }
)

func (e ending) UnwrapConnector() any          { return e.inner }
func (ending) EndOfInput() error               { return errors.New("end") }
func (s stepping) UnwrapConnector() any        { return s.inner }
func (stepping) EndOfInputStep() (bool, error) { return true, errors.New("step") }
func (endingInSteps) EndOfInput() error        { return errors.New("end") }

func TestEndOfWrappedWriter(t *testing.T) {
	for want, w := range map[string]any{
		"step end": stepping{ending{}}, "end step": ending{stepping{}}, "end": ending{ending{}}, "step": endingInSteps{},
	} {
		var calls []string
		for _, end := range ResolveHooks(w).End {
			_, err := end()
			calls = append(calls, err.Error())
		}
		if got := strings.Join(calls, " "); got != want {
			t.Errorf("%#v gets the calls %q, want %q", w, got, want)
		}
	}
}

type (
	drilling          bool
	committingWrapper struct {
		committing
		ending
	}
)

func (d drilling) HandlesDrills() bool { return bool(d) }

func TestHandlesDrills(t *testing.T) {
	for w, want := range map[any]bool{
		drilling(true): true, drilling(false): false, committing{}: false, ending{drilling(true)}: true, ending{committing{}}: false,
		committingWrapper{ending: ending{drilling(true)}}: false,
	} {
		if got := ResolveHooks(w).HandlesDrills; got != want {
			t.Errorf("%#v handles drills: %v", w, got)
		}
	}
}

// TestMethodsAreDocumented: each method that the package looks for has its signature checked, and is in the manual.
func TestMethodsAreDocumented(t *testing.T) {
	read := func(pattern string) (text string) {
		names, _ := filepath.Glob(pattern)
		for _, name := range names {
			b, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			text += string(b)
		}
		return text
	}
	code := read("*.go")
	manual := read("../../docs/connectors/writing.md")
	signatures := regexp.MustCompile(`[,=] "(([A-Z]\w+)\([^"]*)"`).FindAllStringSubmatch(code, -1)
	if len(signatures) < 30 {
		t.Fatalf("found only %d signatures", len(signatures))
	}
	for _, m := range signatures {
		if !strings.Contains(manual, "`"+m[1]+"`") {
			t.Errorf("writing.md lacks `%s`", m[1])
		}
		if !strings.Contains(code, `t.MethodByName("`+m[2]+`")`) {
			t.Errorf("namesakes lacks %s", m[2])
		}
	}
}
