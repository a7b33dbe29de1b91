package convert

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/murmur3"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

var (
	importMiB       = flag.Int("import.mib", 64, "size of the state that BenchmarkImport generates, in MiB")
	importOperators = flag.Int("import.operators", 1, "number of operators that share that state")
)

// generatedGroups is the number of key groups of generated state. It is small because all keys are
// hashed once for each group.
const generatedGroups = 16

// generatedPair is the size of a generated key and value in a canonical file, in bytes.
const generatedPair = (4 + 10) + (4 + 53)

// generated is the Go type of a generated value.
type generated struct {
	Balance, Count int64
	Note           string
}

// dataOutput builds what Java's DataOutput writes.
type dataOutput []byte

func (b dataOutput) i32(v int) dataOutput     { return binary.BigEndian.AppendUint32(b, uint32(v)) }
func (b dataOutput) i64(v int64) dataOutput   { return binary.BigEndian.AppendUint64(b, uint64(v)) }
func (b dataOutput) raw(v ...byte) dataOutput { return append(b, v...) }
func (b dataOutput) blob(v []byte) dataOutput { return b.i32(len(v)).raw(v...) }
func (b dataOutput) utf(s string) dataOutput {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
}

func simpleSnapshot(pkg, name string) dataOutput {
	return dataOutput{}.utf(fmt.Sprintf("org.apache.flink.%s.%sSerializer$%[2]sSerializerSnapshot", pkg, name)).i32(3)
}

// generatedHeader describes keys of the type long, and a value state "account" with a POJO.
func generatedHeader() dataOutput {
	const base, tableMagic = "api.common.typeutils.base", 0x4F2C69A3D70
	b := dataOutput{}.i32(6).raw(0).i32(2).raw(simpleSnapshot(base, "Long")...).raw(0, 1)
	b = b.utf("account").i32(0).i32(1).utf("KEYED_STATE_TYPE").utf("VALUE").i32(2)
	b = b.utf("NAMESPACE_SERIALIZER").i32(2).raw(simpleSnapshot("runtime.state", "VoidNamespace")...)
	b = b.utf("VALUE_SERIALIZER").i32(2).utf("org.apache.flink.api.java.typeutils.runtime.PojoSerializerSnapshot").i32(2)
	b = b.utf("Account").i64(tableMagic).i32(3)
	for _, f := range [][2]string{{"balance", "Long"}, {"count", "Long"}, {"note", "String"}} {
		b = b.utf(f[0]).raw(1).blob(dataOutput{}.utf("Account").utf(f[0])).raw(1).blob(simpleSnapshot(base, f[1]))
	}
	return b.i64(tableMagic).i32(0).i64(tableMagic).i32(0)
}

// generateKeyed writes a canonical file with the keys from 0 to keys-1. It returns the offsets of the
// key groups, followed by the file's size.
func generateKeyed(path string, keys int) (offsets []int64, err error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	w, random := bufio.NewWriter(f), rand.New(rand.NewPCG(1, 2))
	b, size := generatedHeader(), 0
	for group := range generatedGroups {
		offsets = append(offsets, int64(size+len(b)))
		b = b.raw(0, 0) // the number of the state
		for key := range keys {
			var hashCode [4]byte
			binary.LittleEndian.PutUint32(hashCode[:], uint32(key))
			if h := int32(murmur3.Sum32(hashCode[:])); int(max(h, -h, 0))%generatedGroups != group {
				continue
			}
			w.Write(b) // Flush returns the error
			size += len(b)
			b = b[:0].i32(10).raw(byte(group)).i64(int64(key)).raw(0).i32(generatedPair - 18)
			b = b.raw(2, 0).i64(int64(key)).raw(0).i64(random.Int64N(1000)).raw(0, 33)
			b = hex.AppendEncode(b, dataOutput(make([]byte, 0, 16)).i64(random.Int64()).i64(random.Int64()))
		}
		b[4] |= 0x80 // the last key of the state
		b = b.raw(0xff, 0xff)
	}
	w.Write(b)
	return append(offsets, int64(size+len(b))), errors.Join(w.Flush(), f.Close())
}

// generate writes a canonical savepoint with that many operators and keys in each, and returns it
// with the plan of a program for it.
func generate(t testing.TB, operators, keys int) (dir string, plan *metapb.Plan) {
	dir, plan = t.TempDir(), &metapb.Plan{Name: "generated"}
	offsets, err := generateKeyed(filepath.Join(dir, "keyed"), keys)
	keyCodec, keyErr := codec.ForKey[int64]()
	valueCodec, valueErr := codec.For[generated]()
	if err := errors.Join(err, keyErr, valueErr); err != nil {
		t.Fatal(err)
	}
	m := dataOutput{}.i32(0x4960672D).i32(3).i64(1).i32(0).i32(operators)
	for i := range operators {
		uid := fmt.Sprint("accounts-", i)
		id, _ := hex.DecodeString(checkpoint.OperatorID(uid))
		m = m.raw(id...).i32(1).i32(generatedGroups).raw(0).i32(1).i32(0).i32(0).i32(0).raw(7).i32(0).i32(generatedGroups)
		for _, at := range offsets[:generatedGroups] {
			m = m.i64(at)
		}
		m = m.raw(6).utf("keyed").i64(offsets[generatedGroups]).raw(0).i32(0).i32(0)
		plan.Operators = append(plan.Operators, &metapb.Operator{Uid: uid, KeySchema: keyCodec.Schema(), States: []*metapb.State{
			{Name: "account", Kind: metapb.StateKind_STATE_KIND_VALUE, ValueSchema: valueCodec.Schema()},
		}})
	}
	if err := os.WriteFile(filepath.Join(dir, "_metadata"), m, 0o644); err != nil {
		t.Fatal(err)
	}
	return dir, plan
}

func TestImportGenerated(t *testing.T) {
	const operators, keys = 3, 1000
	from, plan := generate(t, operators, keys)
	r, err := Import(t.Context(), from, t.TempDir(), plan, Options{AssumeStopped: true})
	if err != nil || r.Err() != nil {
		t.Fatal(err, r)
	}
	s, err := savepoint.Open(t.Context(), r.Location)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for _, op := range plan.Operators {
		reader, err := s.Operator(op.Uid)
		if err != nil {
			t.Fatal(err)
		}
		right := 0
		err = reader.Values(t.Context(), "account", func(key int64, v generated) error {
			if v.Balance == key && len(v.Note) == 32 {
				right++
			}
			return nil
		})
		if err != nil || right != keys {
			t.Errorf("operator %s has %d of %d values: %v", op.Uid, right, keys, err)
		}
	}
}

// TestRefusedImportReadsEverything checks that an import finds the problem of its very last entry,
// although it is refused from the first.
func TestRefusedImportReadsEverything(t *testing.T) {
	const keys = 3000
	from, plan := generate(t, 2, keys)
	failAt := func(uid string, entry int) Hook {
		return NewHook(uid, "account", func(_ int64, v generated) (generated, error) {
			if entry--; entry == 0 {
				return v, errors.New("no rate")
			}
			return v, nil
		})
	}
	r, err := Import(t.Context(), from, t.TempDir(), plan, Options{AssumeStopped: true}, failAt("accounts-0", 1), failAt("accounts-1", keys))
	if err != nil || len(r.Problems()) != 2 {
		t.Errorf("got %q, %v", r.Problems(), err)
	}
}

// The generated _metadata has no properties, like one of Flink 1.15.
func TestUnknownEndingIsRefused(t *testing.T) {
	from, plan := generate(t, 1, 1000)
	r, err := Import(t.Context(), from, "", plan, Options{Check: true})
	if err != nil || r.Restorable || !strings.Contains(r.Reason, "pass --assume-stopped if flink stop took it without --drain") {
		t.Errorf("got %+v, %v", r, err)
	}
}

// TestEqualKeysAcrossSpills checks that two keys that convert to the same key are detected, even in
// different states and with many spills between them.
func TestEqualKeysAcrossSpills(t *testing.T) {
	_, plan := generate(t, 1, 1000)
	to := plan.Operators[0]
	to.States = append(to.States, &metapb.State{Name: "timers", Kind: metapb.StateKind_STATE_KIND_TIMER})
	for _, c := range []struct{ rawKey, want string }{{"7", ""}, {"07", "become equal, as 7"}} {
		im := &importer{ctx: t.Context(), table: &table{}}
		w := im.newConversion(&checkpoint.Operator{}, to).writer(to)
		w.origins.Memory = 2000
		err := w.put("account", &checkpoint.Entry{Key: int64(7), RawKey: []byte(c.rawKey)}, nil, positional(generated{}))
		for key := range int64(500) {
			err = errors.Join(err, w.timer("timers", &checkpoint.Entry{Key: key, RawKey: fmt.Append(nil, key)}, 1))
			err = errors.Join(err, w.timer("timers", &checkpoint.Entry{Key: key, RawKey: fmt.Append(nil, key)}, 1))
		}
		if err != nil || !w.origins.Spilled() {
			t.Fatalf("nothing was spilled: %v", err)
		}
		if err := w.checkKeys(); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("serialized as %q: %v, want %q", c.rawKey, err, c.want)
		}
	}
}

// BenchmarkImport imports generated canonical state. Its peak RSS is that of the process, so run it
// alone:
//
//	go test -run '^$' -bench Import -benchtime 1x ./internal/snapshot/flink/convert -import.mib 2048
func BenchmarkImport(b *testing.B) {
	from, plan := generate(b, *importOperators, *importMiB<<20 / *importOperators / generatedPair)
	usage := func() (seconds, peakMiB float64) {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		if peakMiB = float64(u.Maxrss) / 1024; runtime.GOOS == "darwin" { // which counts bytes
			peakMiB /= 1024
		}
		return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e9, peakMiB
	}
	before, _ := usage()
	for b.Loop() {
		if r, err := Import(b.Context(), from, b.TempDir(), plan, Options{AssumeStopped: true}); err != nil || r.Err() != nil {
			b.Fatal(err, r)
		}
	}
	after, peak := usage()
	b.ReportMetric(float64(b.N**importMiB)/b.Elapsed().Seconds(), "MiB/s")
	b.ReportMetric(float64(b.N**importMiB)/(after-before), "MiB/cpu-s")
	b.ReportMetric(peak, "peak-RSS-MiB")
}
