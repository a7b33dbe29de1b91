package run

import (
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

func timerKey(g stream.KeyGroup, state statebackend.StateID, at int64) []byte {
	return statebackend.AppendKey(nil, statebackend.Key{Group: g, State: state, Timer: true, Time: at, User: []byte("k")})
}

func earliestIn(x TimerIndex, state statebackend.StateID) (earliest map[stream.KeyGroup]int64, known bool) {
	earliest = map[stream.KeyGroup]int64{}
	return earliest, x.Each(state, func(g stream.KeyGroup, at int64) { earliest[g] = at })
}

// TestTimerIndexGolden holds the stored layout of a timer index.
func TestTimerIndexGolden(t *testing.T) {
	const want = "0107050304a902050800"
	x := newTimerIndex([]statebackend.StateID{7, 8})
	for _, key := range [][]byte{timerKey(3, 7, 3000), timerKey(3, 7, 9000), timerKey(3, 9, 0), timerKey(300, 7, -1)} {
		x.add(key)
	}
	if s := x.appendTo(nil); len(s) != 1 || s[0].State != math.MaxUint32 || hex.EncodeToString(s[0].Bytes) != want {
		t.Errorf("the index is %x, want %s", s, want)
	}
	decode := func(text string) (TimerIndex, error) {
		b, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		return timerIndexIn([]Schema{{1, []byte("schema")}, {math.MaxUint32, b}})
	}
	x, err := decode(want)
	if got, known := earliestIn(x, 7); err != nil || !known || !maps.Equal(got, map[stream.KeyGroup]int64{3: 2048, 300: -1024}) {
		t.Errorf("state 7 has %v, %v, %v", got, known, err)
	}
	if got, known := earliestIn(x, 8); !known || len(got) > 0 {
		t.Errorf("state 8 has %v, %v", got, known)
	}
	if _, known := earliestIn(x, 9); known {
		t.Error("state 9 is known")
	}
	if x, err := decode("02ffff"); x != nil || err != nil {
		t.Errorf("an index of a later version is read as %v, %v", x, err)
	}
	for _, damaged := range []string{"0107", "01070503", "01070103", "01070480800400", "01070b00ffffffffffffffffff01"} {
		if _, err := decode(damaged); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", damaged, err)
		}
	}
}

// TestTimerIndex: each file tells the earliest timer that it sets in each group, also after tombstones and if the group
// began in the file before.
func TestTimerIndex(t *testing.T) {
	for seed := range uint64(8) {
		r, dir := rand.New(rand.NewPCG(seed, 0)), t.TempDir()
		set := map[string]bool{} // false: deleted
		for range 3000 {
			at := []int64{math.MinInt64, math.MaxInt64, r.Int64N(1 << 30), -r.Int64N(1 << 30)}[min(3, r.IntN(200)%(3+r.IntN(100)))]
			set[string(timerKey(stream.KeyGroup(r.IntN(1<<r.IntN(17))), statebackend.StateID(1+r.IntN(3)), at))] = r.IntN(3) > 0
		}
		w, err := NewWriter(Options{ID: "r", Dir: dir, TargetSize: 2000, BlockSize: 256, Plain: seed%2 == 0, Unsynced: true, Timers: []statebackend.StateID{1, 3}})
		keys := slices.Sorted(maps.Keys(set))
		for _, key := range keys {
			if set[key] {
				err = errors.Join(err, w.Set([]byte(key), []byte{0}))
			} else {
				err = errors.Join(err, w.Delete([]byte(key)))
			}
		}
		run, finish := w.Finish()
		if err = errors.Join(err, finish); err != nil || len(run.Files) < 3 {
			t.Fatalf("%d files, %v", len(run.Files), err)
		}
		for n, f := range run.Files {
			file, err := LocalOpener(nil, dir)(t.Context(), f.Name)
			if err != nil {
				t.Fatal(err)
			}
			x, err := run.ReadTimerIndex(t.Context(), n, file)
			if err = errors.Join(err, file.Close()); err != nil {
				t.Fatal(err)
			}
			for _, state := range []statebackend.StateID{1, 3} {
				want := map[stream.KeyGroup]int64{}
				for _, key := range slices.Backward(keys) {
					if k, _ := statebackend.ParseKey([]byte(key), true); set[key] && k.State == state && key >= string(f.Smallest) && key <= string(f.Largest) {
						want[k.Group] = k.Time &^ 1023
					}
				}
				if got, known := earliestIn(x, state); !known || !maps.Equal(got, want) {
					t.Fatalf("seed %d, file %d, state %d: %v, want %v", seed, n, state, got, want)
				}
			}
		}
	}
}

// bounded is a file that notes reads outside of an extent.
type bounded struct {
	objstore.Reader
	from, to int64
	outside  int
}

func (b *bounded) ReadPrefetched(p []byte, off int64) bool {
	if off < b.from || off+int64(len(p)) > b.to {
		b.outside++
	}
	return false
}

// TestExtent: a cursor reads no block outside of the extent of its key or range, also if the file has no such key.
func TestExtent(t *testing.T) {
	key := func(n int) []byte { return fmt.Appendf(statebackend.AppendPrefix(nil, 1, 1), "%04d", n) }
	for _, plain := range []bool{false, true} {
		dir := t.TempDir()
		w, err := NewWriter(Options{ID: "r", Dir: dir, BlockSize: 256, Plain: plain, Unsynced: true})
		for n := 10; n < 1000; n += 3 {
			err = errors.Join(err, w.Set(key(n), make([]byte, 50)))
		}
		run, finish := w.Finish()
		if err = errors.Join(err, finish); err != nil {
			t.Fatal(err)
		}
		r, err := LocalOpener(nil, dir)(t.Context(), run.Files[0].Name)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		file := &bounded{Reader: r}
		x, err := run.ReadIndex(t.Context(), 0, file, false)
		if err != nil {
			t.Fatal(err)
		}
		for n := range 1010 {
			for _, hi := range [][]byte{nil, key(n + 1), key(n + 20)} {
				if file.from, file.to, err = x.Extent(key(n), hi, 1<<20); err != nil || file.to-file.from > 1500 {
					t.Fatalf("plain: %v: the extent of key %d is %d to %d: %v", plain, n, file.from, file.to, err)
				}
				var c Cursor
				if hi == nil {
					_, _, _ = c.Get(x, key(n))
				} else {
					for c.Seek(x, key(n), hi); func() bool { _, ok := c.Next(); return ok }(); {
					}
				}
				if file.outside > 0 || c.Err() != nil {
					t.Fatalf("plain: %v: keys %q to %q are read outside of their extent: %v", plain, key(n), hi, c.Err())
				}
			}
		}
		if from, to, err := x.Extent(key(0), key(1000), 1000); err != nil || to-from > 1000 || to-from < 500 {
			t.Errorf("plain: %v: an extent of at most 1000 bytes is %d to %d: %v", plain, from, to, err)
		}
	}
}
