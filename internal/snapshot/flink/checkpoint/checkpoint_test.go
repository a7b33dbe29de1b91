package checkpoint

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend/objstore"
)

// accounts is the state of that operator in all samples. The account of dan was closed, and TIME
// stands for a time of access.
const accounts = `
_timer_state/event_user-timers "ann" 121000
_timer_state/event_user-timers "ann" 61000
_timer_state/event_user-timers "bob" 122000
_timer_state/event_user-timers "bob" 62000
_timer_state/event_user-timers "dan" 64000
_timer_state/event_user-timers "zoë😀" 63000
_timer_state/processing_user-timers "ann" 4102444800000
account "ann" {"balance":15,"note":"hi ann"}
account "bob" {"balance":64,"note":null}
account "zoë😀" {"balance":7,"note":"hi zoë😀"}
amounts "ann" [10,5]
amounts "bob" [20,44]
amounts "zoë😀" [7]
last "ann" {"last-access":TIME,"value":5}
last "bob" {"last-access":TIME,"value":44}
last "zoë😀" {"last-access":TIME,"value":7}
most "ann" 10
most "bob" 44
most "zoë😀" 7
notes "ann" 1000 "hi ann"
notes "ann" 61000 "hi ann"
notes "bob" 2000 null
notes "bob" 62000 null
notes "zoë😀" 3000 "hi zoë😀"`

const lists = `
latest@0 "ann" 10
latest@0 "bob" 44
latest@1 "ann" 10
latest@1 "bob" 44
split@0 1
split@0 2
split@1 11
split@1 12
union@0 "subtask-0"
union@1 "subtask-1"`

const windows = `
_timer_state/event_window-timers "ann" {"start":0,"end":120000} 119999
_timer_state/event_window-timers "bob" {"start":0,"end":120000} 119999
_timer_state/event_window-timers "dan" {"start":0,"end":120000} 119999
_timer_state/event_window-timers "zoë😀" {"start":0,"end":120000} 119999
window-contents "ann" {"start":0,"end":120000} {"amount":15,"time":1000,"user":"ann"}
window-contents "bob" {"start":0,"end":120000} {"amount":64,"time":2000,"user":"bob"}
window-contents "dan" {"start":0,"end":120000} {"amount":9,"time":4000,"user":"dan"}
window-contents "zoë😀" {"start":0,"end":120000} {"amount":7,"time":3000,"user":"zoë😀"}`

func wantAccounts(t *testing.T, c *Checkpoint) {
	t.Helper()
	got, err := lines(t.Context(), c.Operator("accounts"))
	check(t, err)
	if text := regexp.MustCompile(`"20\d\d-[^"]*Z"`).ReplaceAllString("\n"+strings.Join(got, "\n"), "TIME"); text != accounts {
		t.Errorf("the accounts are%s\nwant%s", text, accounts)
	}
}

// TestLayouts checks that each layout yields the same state. The checkpoints are not where Flink
// wrote them.
func TestLayouts(t *testing.T) {
	layouts := []Layout{Canonical, Canonical, Heap, RocksDB, Heap, RocksDB}
	for i, name := range samples {
		t.Run(name, func(t *testing.T) {
			_, folder := sample(t, name)
			c := open(t, filepath.Join(folder, metadataFile))
			if stopped := !strings.HasPrefix(name, "checkpoint"); stopped && c.Ending != Stopped || !stopped && c.Ending != Continued {
				t.Errorf("the ending is %d for the type %q", c.Ending, c.Type)
			}
			if o := c.Operator("accounts"); o.Layout != layouts[i] || o.ID != OperatorID("accounts") || o.Unreadable != nil {
				t.Errorf("the operator is %+v", o)
			}
			wantAccounts(t, c)
			wantLines(t, c.Operator("lists"), lists)
			if o := c.Operator("windows"); !strings.Contains(name, "rocksdb") {
				wantLines(t, o, windows)
			}
			if b, err := c.Operator("files").Coordinator(t.Context()); err != nil || !bytes.Contains(b, []byte("/second")) {
				t.Errorf("the enumerator has %q, %v", b, err)
			}
		})
	}
}

// TestEntries checks what Show leaves out: the order of key groups, the choice of states, the raw
// bytes, and the error of the caller.
func TestEntries(t *testing.T) {
	for _, name := range samples {
		_, folder := sample(t, name)
		o := open(t, folder).Operator("accounts")
		var got []string
		group := 0
		check(t, o.Keyed(t.Context(), func(s *State) bool { return s.Name != "last" && s.Name != "account" }, func(e *Entry) error {
			if e.KeyGroup < group || !slices.Contains(o.States, e.State) {
				t.Errorf("%s: %+v follows key group %d", name, e, group)
			}
			if group = e.KeyGroup; e.Key == "ann" && e.State.Kind != Timers {
				got = append(got, fmt.Sprintf("%s %q %x %x", e.State.Name, e.RawKey, e.RawValue, e.RawElements))
			}
			return nil
		}))
		slices.Sort(got)
		if want := []string{
			`amounts "\x04ann"  [000000000000000a 0000000000000005]`, `most "\x04ann" 000000000000000a []`,
			`notes "\x04ann" 07686920616e6e []`, `notes "\x04ann" 07686920616e6e []`,
		}; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
		stop, calls := errors.New("stop"), 0
		if err := o.Keyed(t.Context(), func(*State) bool { return true }, func(*Entry) error { calls++; return stop }); err != stop || calls != 1 {
			t.Errorf("%s: %d calls, and then %v", name, calls, err)
		}
	}
}

// TestKryo checks that values of a user's class are bytes where they have lengths, and are refused
// where they have none.
func TestKryo(t *testing.T) {
	_, folder := sample(t, "canonical")
	raw := 0
	check(t, open(t, folder).Operator("secrets").Keyed(t.Context(), func(*State) bool { return true }, func(e *Entry) error {
		if v, is := e.Value.(dynamic.Raw); is && len(v.Bytes) > 0 && strings.Contains(v.Reason.Error(), "Samples$Secret") && e.Key == int64(-1<<40) {
			raw++
		}
		return nil
	}))
	if raw != 2 {
		t.Errorf("%d values are bytes with a reason, want 2", raw)
	}
	_, folder = sample(t, "native-heap-compressed")
	_, err := lines(t.Context(), open(t, folder).Operator("secrets"))
	wantError(t, err, savepoint.ErrForeign, `operator "secrets", state "secret`, "Samples$Secret", "take a canonical savepoint")
}

func wantError(t *testing.T, err, class error, parts ...string) {
	t.Helper()
	if !errors.Is(err, class) || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(err.Error(), part) }) {
		t.Errorf("got %v, want an error that matches %q and contains %q", err, class, parts)
	}
}

func TestOperatorByHash(t *testing.T) {
	const id = "ca4f5fe9a637b656f09ea78b3e7a15b9"
	c := &Checkpoint{Operators: []*Operator{{ID: id}}}
	if c.Operator(strings.ToUpper(id)).String() != id || c.Operator("value-process-uid").String() != "value-process-uid" ||
		c.Operator("other") != nil || c.Operator("") != nil {
		t.Error("an operator is not found by exactly its id and its uid")
	}
}

// TestRareForms reads forms of state that do not occur in the samples.
func TestRareForms(t *testing.T) {
	long := valueHeader("Int", "VoidNamespace", "Long")
	seven := java(7, byte(0))
	for _, c := range []struct {
		name     string
		metadata []byte
		want     string
	}{
		{"subtasks with different serializers", metadata(
			keyedSubtask(1, inline(tagCanonical, 1, valueHeader("Int", "VoidNamespace", "String"), onePair(1, java(keyIn(1, 2), byte(0)), text("new")))),
			keyedSubtask(0, inline(tagCanonical, 0, long, onePair(0, java(keyIn(0, 2), byte(0)), java(int64(5))))),
		), strings.Join(slices.Sorted(slices.Values([]string{fmt.Sprint("v ", keyIn(0, 2), " 5"), fmt.Sprint("v ", keyIn(1, 2), ` "new"`)})), "\n")},
		{"a key and a namespace of variable lengths", metadata(keyedSubtask(0, inline(tagCanonical, 0, valueHeader("String", "String", "Int"),
			onePair(0, java(text("ann"), byte(4), text("x"), byte(2)), java(1))))), `v "ann" "x" 1`},
		{"key group 0 of a full checkpoint of RocksDB", metadata(keyedSubtask(0, inline(tagKeyGroups, 0, long, onePair(0, seven, java(int64(5)))))), "v 7 5"},
		{"key group 0 of the heap", metadata(keyedSubtask(0, inline(tagKeyGroups, 0, long, java(0, uint16(0), 1, byte(0), 7, int64(5))))), "v 7 5"},
		{"a finished subtask", metadata(java(-1)), ""},
		{"a finished operator and a master state", java(metadataMagic, 3, int64(1), 1, masterStateMagic, blob(java(1, "hook", blob{1})),
			1, make([]byte, 16), 1, 1, byte(tagNone), -1), ""},
	} {
		t.Run(c.name, func(t *testing.T) { wantLines(t, open(t, folderWith(t, c.metadata)).Operators[0], c.want) })
	}
}

// keyIn returns the least int that Flink puts into a key group.
func keyIn(group, groups int) (key int) {
	for keyGroupOf(uint32(key), groups) != group {
		key++
	}
	return key
}

// TestUnknownSerializer checks that the states of a canonical savepoint are still shown, as bytes.
// It tries a snapshot without a body, whose end can be inferred, and one with a body.
func TestUnknownSerializer(t *testing.T) {
	for _, body := range []string{"", "own"} {
		header := append(valueHeader("Int", "VoidNamespace", "Mine"), body...)
		o := open(t, folderWith(t, metadata(keyedSubtask(0, inline(tagCanonical, 0, header, onePair(0, java(7, byte(0)), []byte{0xab})))))).Operators[0]
		if body == "" {
			check(t, o.Unreadable)
		} else {
			wantError(t, o.Unreadable, savepoint.ErrForeign, `state "v"`, "MineSerializer")
		}
		if got, err := lines(t.Context(), o); err != nil || len(got) != 1 || !strings.Contains(got[0], `{"bytes":"ab","reason":"the serializer`) {
			t.Errorf("got %q, %v", got, err)
		}
	}
}

func TestUnknownSerializerOfLastList(t *testing.T) {
	for _, between := range []string{"", snappyIdentifier} {
		header := java(6, byte(min(1, len(between))), uint16(1), "l", backendList, 1, "OPERATOR_STATE_DISTRIBUTION_MODE", "SPLIT_DISTRIBUTE",
			1, "VALUE_SERIALIZER", simple("Mine"), uint16(0), []byte(between))
		file := java(header, byte(0xab))
		s := &sequence{ctx: t.Context(), file: strings.NewReader(string(file)), size: int64(len(file))}
		h := &listsHandle{lists: []list{{name: "l", kind: SplitList, offsets: []int64{int64(len(header))}}}}
		if err := h.readHeader(s); err != nil || h.hidden != nil {
			t.Errorf("before %q: %v, %v", between, err, h.hidden)
		}
	}
}

// TestPaths checks which files a _metadata can make Open read.
func TestPaths(t *testing.T) {
	header := valueHeader("Int", "VoidNamespace", "Int")
	data := java(header, onePair(0, java(7, byte(0)), java(5)))
	root, err := filepath.EvalSymlinks(t.TempDir())
	check(t, err)
	for _, name := range []string{"job/chk-1/own", "job/shared/common", "job/shared/op/merged", "job/notes", "other/shared/claimed"} {
		check(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
		check(t, os.WriteFile(filepath.Join(root, name), data, 0o644))
	}
	check(t, os.Symlink(filepath.Join(root, "job/chk-1"), filepath.Join(root, "latest")))
	damaged, foreign := savepoint.ErrDamaged, savepoint.ErrForeign
	for _, c := range []struct {
		tag          byte
		path         string
		plain, flags error // without and with FollowAbsolute
	}{
		{tagRelative, "own", nil, nil},
		{tagRelative, "../shared/common", damaged, damaged},
		{tagRelative, root + "/job/notes", damaged, damaged},
		{tagRelative, "missing", damaged, damaged},
		{tagAbsolute, "s3://bucket/0123/chk-1/own", nil, nil},
		{tagAbsolute, "file:/before/shared/0123/shared/common", nil, nil},
		{tagAbsolute, "hdfs://host:8020/0123/shared/op/merged", nil, nil},
		{tagAbsolute, "file:" + root + "/job/shared/missing", damaged, damaged},
		{tagAbsolute, "file:" + root + "/job/notes", foreign, nil},
		{tagAbsolute, "file://" + root + "/other/shared/claimed", foreign, nil},
		{tagAbsolute, root + "/other/shared/missing", foreign, damaged},
		{tagAbsolute, "file:" + root + "/job/shared/../notes", damaged, damaged},
		{tagAbsolute, "own", damaged, damaged},
		{tagAbsolute, "/a/\x1b[2J", damaged, damaged},
	} {
		handle := java(c.tag, int64(len(data)), c.path)
		if c.tag == tagRelative {
			handle = java(c.tag, c.path, int64(len(data)))
		}
		file := metadata(keyedSubtask(0, java(byte(tagCanonical), 0, 1, int64(len(header)), handle)))
		check(t, os.WriteFile(filepath.Join(root, "job/chk-1", metadataFile), file, 0o644))
		for i, want := range []error{c.plain, c.flags} {
			got, err := readAll(t.Context(), filepath.Join(root, "latest"), Options{FollowAbsolute: i == 1})
			if !errors.Is(err, want) || (len(got) == 1) != (want == nil) || want == foreign && !strings.Contains(err.Error(), "--follow-absolute") {
				t.Errorf("path %q, following %t: got %q, %v; want %v", c.path, i == 1, got, err, want)
			}
		}
	}
}

// TestBucket reads a checkpoint through a store that is not a file system.
func TestBucket(t *testing.T) {
	root, folder := sample(t, "checkpoint-rocksdb-rescaled")
	objstore.Register("s3", func(location string) (objstore.Store, error) {
		store, files := objstore.NewMemory(location), os.DirFS(root+strings.TrimPrefix(location, "s3://bucket/job"))
		return store, fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			b, err := fs.ReadFile(files, name)
			return errors.Join(err, objstore.Put(t.Context(), store, name, bytes.NewReader(b)))
		})
	})
	wantAccounts(t, open(t, "s3://bucket/job/"+filepath.Base(folder)))
}

// large returns a snapshot with n entries of 100 bytes in one key group.
func large(t testing.TB, layout Layout, n int) string {
	header, value := valueHeader("Int", "VoidNamespace", "String"), text(strings.Repeat("x", 85))
	data, tag := java(header, uint16(0)), byte(tagCanonical)
	if layout == Heap {
		data, tag = java(header, 0, uint16(0), n), tagKeyGroups
	}
	for key := range n {
		switch {
		case layout == Heap:
			data = append(data, java(byte(0), key, value)...)
		case key < n-1:
			data = append(data, java(6, byte(0), key, byte(0), blob(value))...)
		default:
			data = append(data, onePair(0, java(key, byte(0)), value)[2:]...)
		}
	}
	dir := folderWith(t, metadata(keyedSubtask(0, java(tag, 0, 1, int64(len(header)), byte(tagRelative), "data", int64(len(data))))))
	check(t, os.WriteFile(filepath.Join(dir, "data"), data, 0o644))
	return dir
}

// TestStreaming checks that memory does not hold a key group, and that reading can be canceled.
func TestStreaming(t *testing.T) {
	const entries = 150_000
	live := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	all := func(*State) bool { return true }
	for _, layout := range []Layout{Canonical, Heap} {
		o := open(t, large(t, layout, entries)).Operators[0]
		before, n := live(), 0
		check(t, o.Keyed(t.Context(), all, func(e *Entry) error {
			if n++; e.Key != int64(n-1) || len(e.RawValue) != 86 {
				t.Fatalf("%s: entry %d is %+v", layout, n, e)
			}
			if n%(entries/3) == 0 {
				if grown := live() - before; grown > 2*maxRequest {
					t.Errorf("%s: %d bytes are in use after %d entries", layout, grown, n)
				}
			}
			return nil
		}))
		ctx, cancel := context.WithCancel(t.Context())
		err := o.Keyed(ctx, all, func(*Entry) error { cancel(); return nil })
		if cancel(); n != entries || !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %d entries; after the cancellation %v", layout, n, err)
		}
	}
}

func BenchmarkKeyed(b *testing.B) {
	for _, layout := range []Layout{Canonical, Heap} {
		b.Run(string(layout), func(b *testing.B) {
			o := open(b, large(b, layout, 500_000)).Operators[0]
			b.SetBytes(o.Bytes)
			for b.Loop() {
				check(b, o.Keyed(b.Context(), func(*State) bool { return true }, func(*Entry) error { return nil }))
			}
		})
	}
}
