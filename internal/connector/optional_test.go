package connector

import (
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/operator"
)

// public lists the interfaces of package operator that have optional methods of connectors.
var public = []reflect.Type{
	reflect.TypeFor[operator.Wrapper](), reflect.TypeFor[operator.SourceInfo](), reflect.TypeFor[operator.ReaderInfo](),
	reflect.TypeFor[operator.SplitReader](), reflect.TypeFor[operator.SplitNamer](), reflect.TypeFor[operator.SplitPauser](),
	reflect.TypeFor[operator.EventTimeEnumerator](), reflect.TypeFor[operator.Preparer](), reflect.TypeFor[operator.Committer](),
	reflect.TypeFor[operator.TableSource](), reflect.TypeFor[operator.TableLoader](),
	reflect.TypeFor[operator.PhasedEnumerator](), reflect.TypeFor[operator.PhasedReader](),
	reflect.TypeFor[operator.ChangeSource](), reflect.TypeFor[operator.ChangeReader](), reflect.TypeFor[operator.TransactionWriter](),
	reflect.TypeFor[operator.Opener](), reflect.TypeFor[operator.Flusher](), reflect.TypeFor[operator.Snapshotter](),
	reflect.TypeFor[operator.Ender](), reflect.TypeFor[operator.StepEnder](), reflect.TypeFor[operator.Closer](),
	reflect.TypeFor[operator.WatermarkResumer](), reflect.TypeFor[operator.WatermarkListener](), reflect.TypeFor[operator.RecoveryWriter](),
}

// A connector that asserts a group has the signatures that the runtime looks for.
var (
	_ Bounder            = operator.SourceInfo(nil)
	_ Namer              = operator.SourceInfo(nil)
	_ BatchSizer         = operator.ReaderInfo(nil)
	_ EndReporter        = operator.ReaderInfo(nil)
	_ ReadOnlyReporter   = operator.ReaderInfo(nil)
	_ splitPauser        = operator.SplitPauser(nil)
	_ UnassignedReporter = operator.EventTimeEnumerator(nil)
	_ ClockFollower      = operator.EventTimeEnumerator(nil)
	_ Loader             = operator.TableSource(nil)
	_ Reloader           = operator.TableSource(nil)
	_ LoadReporter       = operator.TableLoader(nil)
	_ Repeater           = operator.TableLoader(nil)
	_ phaseAssigner      = operator.PhasedEnumerator(nil)
	_ phaseOpener        = operator.PhasedEnumerator(nil)
	_ phaseFinisher      = operator.PhasedReader(nil)
	_ phaseFollower      = operator.PhasedReader(nil)
	_ CommitSource       = operator.ChangeSource(nil)
	_ SlotReader         = operator.ChangeSource(nil)
	_ TargetChecker      = operator.RecoveryWriter(nil)
	_ DrillHandler       = operator.RecoveryWriter(nil)
)

// TestPublicInterfaces checks that each optional method belongs to an interface of package operator,
// and that the manual names that interface in the method's row.
func TestPublicInterfaces(t *testing.T) {
	code, err := os.ReadFile("methods.go")
	if err != nil {
		t.Fatal(err)
	}
	manual, err := os.ReadFile("../../docs/connectors/writing.md")
	if err != nil {
		t.Fatal(err)
	}
	withoutInterface := map[string]bool{}
	for _, m := range regexp.MustCompile(`MethodByName\("(\w+)"\)`).FindAllSubmatch(code, -1) {
		withoutInterface[string(m[1])] = true
	}
	for _, group := range public {
		if len(namesakes(group)) != group.NumMethod() {
			t.Errorf("%v has a method that the runtime does not look for", group)
		}
		for m := range group.Methods() {
			delete(withoutInterface, m.Name)
			row := regexp.MustCompile("(?m)^\\|.*`" + group.Name() + "`.*`" + m.Name + `\(`)
			if !row.Match(manual) {
				t.Errorf("writing.md has no row with %s and %s", group.Name(), m.Name)
			}
		}
	}
	// Only Weir's own connectors may have these methods, so their interfaces stay in this package.
	if got, want := strings.Join(slices.Sorted(maps.Keys(withoutInterface)), " "), "Assigned Backlog ProbeWith"; got != want {
		t.Errorf("methods without a public interface: %s, want %s", got, want)
	}
}
