package storageha

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/weirstream/weir/coordinator/ha"
)

// TestTranscripts runs the files in testdata/transcripts. The commands are:
//
//	claim process=a · alive · resign     apply the next entry of the log
//	change [put=k:v,…] [delete=k,…] [absent=k] [present=k] [equal=k:v]
//	                                     apply a transaction as the next entry
//	entry number=3 after=x [epoch=1] [kind=change]
//	                                     apply an arbitrary entry
//	restart                              encode the state as a snapshot and decode it
//	next [known=3] [trusted=3] [unindexed=2] [reached=9] [partial]
//	                                     call listing.next
//	before n=3 [claims=1,2]              call listing.before
//	see at=3s newest=7                   poll as a standby with a timeout of 5 s
//
// The input of next and before is a listing: entry numbers, and snapshot numbers with the suffix s.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata/transcripts", func(t *testing.T, path string) {
		s := &script{t: t}
		datadriven.RunTest(t, path, s.run)
	})
}

type script struct {
	t     *testing.T
	state state
	watch leaderWatch
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	id := fmt.Sprintf("id%d", s.state.number+1)
	switch d.Cmd {
	case "claim":
		return s.apply(s.state.nextClaim(id, []byte(arg(d, "process"))))
	case "change":
		e, err := s.state.nextChange(ha.Txn{
			Absent: words(d, "absent"), Present: words(d, "present"), Equal: pairs(d, "equal"),
			Puts: pairs(d, "put"), Deletes: words(d, "delete"),
		}, id)
		if err != nil {
			return err.Error() + "\n"
		}
		return s.apply(e)
	case "alive", "resign":
		return s.apply(s.state.next(kind(d.Cmd), id))
	case "entry":
		e := entry{
			ID: id, After: arg(d, "after"), Kind: kind(arg(d, "kind")), Number: number(t, d, "number"),
			Epoch: number(t, d, "epoch"),
		}
		return s.apply(e)
	case "restart":
		b := encode(&s.state)
		s.state = state{}
		if err := decode("it", b, &s.state); err != nil {
			return err.Error()
		}
		return s.format()
	case "next":
		l := listed(t, d)
		l.partial, l.reached = d.HasArg("partial"), number(t, d, "reached")
		return string(l.next(number(t, d, "known"), number(t, d, "trusted"), number(t, d, "unindexed"))) + "\n"
	case "before":
		var claims []uint64
		d.MaybeScanArgs(t, "claims", &claims)
		return strings.Join(slices.Concat(listed(t, d).before(number(t, d, "n"), claims)), "\n") + "\n"
	case "see":
		at, err := time.ParseDuration(arg(d, "at"))
		if err != nil {
			t.Fatal(err)
		}
		if s.watch.timedOut(time.Unix(1, 0).Add(at), number(t, d, "newest"), 5*time.Second) {
			return "claim\n"
		}
		return "wait\n"
	}
	t.Fatalf("unknown command %s", d.Cmd)
	return ""
}

func (s *script) apply(e entry) string {
	if err := s.state.apply(e); err != nil {
		return err.Error() + "\n"
	}
	return s.format()
}

func (s *script) format() string {
	r := &s.state
	text := fmt.Sprintf("entry %d (%s), epoch %d, leader %q, changed %d, claims %v\n",
		r.number, r.id, r.epoch, r.leader, r.changed, r.claims)
	for _, e := range r.list("") {
		text += fmt.Sprintf("  %s = %s\n", e.Key, e.Value)
	}
	return text
}

func words(d *datadriven.TestData, key string) []string {
	for _, a := range d.CmdArgs {
		if a.Key == key {
			return a.Vals
		}
	}
	return nil
}

func arg(d *datadriven.TestData, key string) string { return strings.Join(words(d, key), ",") }

func number(t *testing.T, d *datadriven.TestData, key string) (n uint64) {
	d.MaybeScanArgs(t, key, &n)
	return n
}

func pairs(d *datadriven.TestData, key string) (all []ha.Entry) {
	for _, w := range words(d, key) {
		k, v, _ := strings.Cut(w, ":")
		all = append(all, ha.Entry{Key: k, Value: []byte(v)})
	}
	return all
}

func listed(t *testing.T, d *datadriven.TestData) *listing {
	l := new(listing)
	for w := range strings.FieldsSeq(d.Input) {
		var n uint64
		if _, err := fmt.Sscan(strings.TrimSuffix(w, "s"), &n); err != nil {
			t.Fatalf("%s: %v", w, err)
		}
		if strings.HasSuffix(w, "s") {
			l.add(snapshotName(n))
		} else {
			l.add(entryName(n))
		}
	}
	return l
}

var update = flag.Bool("update", false, "rewrite testdata/*.golden")

// TestFormat compares the stored format with golden files, so that the objects of earlier releases
// stay readable.
func TestFormat(t *testing.T) {
	var r state
	first := r.nextClaim("first", []byte("leader"))
	if err := r.apply(first); err != nil {
		t.Fatal(err)
	}
	second, err := r.nextChange(ha.Txn{
		Puts: []ha.Entry{{Key: "k", Value: []byte{0, 1, 255}}}, Deletes: []string{"old"},
	}, "second")
	if err != nil {
		t.Fatal(err)
	}
	if err := r.apply(second); err != nil {
		t.Fatal(err)
	}
	third, later := r.next(alive, "third"), r
	third.Indexed = true
	check(t, later.apply(third))
	for name, v := range map[string]any{
		"claim": first, "change": second, "snapshot": &r,
		"indexed": third, "indexed-snapshot": &later,
	} {
		path := "testdata/" + name + ".golden"
		b := encode(v)
		if *update {
			if err := os.WriteFile(path, b, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(path)
		if err != nil || string(b) != string(want) {
			t.Errorf("%s is now\n%s\nand was (%v)\n%s", name, b, err, want)
		}
		var read any = new(entry)
		if strings.HasSuffix(name, "snapshot") {
			read = new(state)
		}
		check(t, decode(name, want, read))
		if again := encode(read); string(again) != string(b) {
			t.Errorf("%s is read as\n%s", name, again)
		}
		b[len(b)-2] ^= 1
		if err := decode(name, b, new(any)); !errors.Is(err, ha.ErrDamaged) {
			t.Errorf("%s with a flipped bit: %v", name, err)
		}
	}
	if err := decode("it", []byte("weir-records 2 00000000\n{}"), new(any)); err == nil ||
		!strings.Contains(err.Error(), "version 2") {
		t.Errorf("a newer version: %v", err)
	}
}
