package serializer

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// java writes as DataOutput does: an int has 4 bytes, and a string follows its length.
func java(parts ...any) (b []byte) {
	for _, p := range parts {
		switch p := p.(type) {
		case int:
			b = binary.BigEndian.AppendUint32(b, uint32(p))
		case string:
			b = append(binary.BigEndian.AppendUint16(b, uint16(len(p))), p...)
		default:
			b, _ = binary.Append(b, binary.BigEndian, p)
		}
	}
	return b
}

func simpleSnapshot(name string) []byte {
	return java(base+name+"Serializer$"+name+"SerializerSnapshot", 3)
}

func compositeSnapshot(class string, parts ...[]byte) []byte {
	return java(class, 3, compositeMagic, 1, nestedMagic, 1, len(parts), bytes.Join(parts, nil))
}

func listSnapshot(elem []byte) []byte { return compositeSnapshot(base+"ListSerializerSnapshot", elem) }

func avroSnapshot(schema string) []byte {
	return java(flink+"formats.avro.typeutils.AvroSerializerSnapshot", 2, "class", schema)
}

func TestRefusals(t *testing.T) {
	deep, doubling := simpleSnapshot("Int"), `{"type":"record","name":"R0","fields":[]}`
	for i := range 40 {
		deep = listSnapshot(listSnapshot(listSnapshot(deep)))
		doubling = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"type":%s},{"type":"R%d"}]}`, i+1, doubling, i)
	}
	// Field 11 of this row also claims the contents of field 13.
	scalars := sampleNamed(t, "sql scalars")
	shared := bytes.Clone(scalars.values[0])
	binary.LittleEndian.PutUint64(shared[4+8+8*11:], uint64(8+8*16+8)<<32|24)
	for _, c := range []struct {
		snapshot, value []byte
		want            string
	}{
		{java("com.shop.MoneySnapshot", 1, "body"), nil, `the serializer "com.shop.MoneySnapshot" is not supported`},
		{java("\x1b[2J", 1, "body"), nil, `"\x1b[2J"`},
		{java(base+"IntSerializer$IntSerializerSnapshot", 4), nil, "version 4 of the serializer"},
		{compositeSnapshot(base + "MapSerializerSnapshot"), nil, "has 0 parts instead of 2"},
		{deep, nil, "levels of nesting"},
		{simpleSnapshot("String"), []byte{0xff, 0xff, 0xff, 0xff, 7}, "above the limit"},
		{simpleSnapshot("String"), []byte{2, 0xff, 0xff, 4}, "more than 16 bits"},
		{simpleSnapshot("BigInt"), java(maxNumber+5, make([]byte, maxNumber+1)), "a number of 65537 bytes"},
		{simpleSnapshot("LocalDate"), java(2023, []byte{2, 29}), "the date 2023-02-29"},
		{simpleSnapshot("Instant"), java(int64(0), int(1e9)), "1000000000 nanoseconds"},
		{listSnapshot(simpleSnapshot("Long")), java(math.MaxInt32), "a count of"},
		{listSnapshot(simpleSnapshot("Long")), java(javaio.MaxLength), "too early"},
		{listSnapshot(simpleSnapshot("NullValue")), java(javaio.MaxLength), "elements without bytes"},
		{java(base+"EnumSerializer$EnumSerializerSnapshot", 3, "Tier", 1, "GOLD"), java(1), "no constant 1"},
		{avroSnapshot(`{"type":"array","items":"null"}`), []byte{0xff, 0xff, 0x7f}, "elements without bytes"},
		{avroSnapshot(doubling), nil, "parts without bytes"},
		{avroSnapshot(`{"type":"record","name":"R","fields":[{"type":"R"},{"type":"R"}]}`), nil, "levels of nesting"},
		{avroSnapshot(`["null","Missing"]`), nil, `does not define the type "Missing"`},
		{avroSnapshot(`["null","int"]`), java(2), "no branch 2"},
		{avroSnapshot(`"string"`), java(1, byte(0xff)), "not UTF-8"},
		{scalars.snapshot[4:], shared, "no room for 2 bytes"},
	} {
		if _, _, err := decode(java(2, c.snapshot), c.value); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}

// TestUnknownSnapshot checks that the header continues after a snapshot whose end is evident.
func TestUnknownSnapshot(t *testing.T) {
	own := java("com.shop.MoneySnapshot", 3)
	for i, c := range []struct {
		snapshot, next []byte
		skipped        bool
	}{
		{own, java("NAMESPACE_SERIALIZER", 2), true},
		{listSnapshot(own), java("next", 0, 1, "KEYED_STATE_TYPE"), true},
		{own, java("_timer_state/event_user-timers", 3, 0, 1, "VALUE_SERIALIZER"), true},
		{compositeSnapshot("com.shop.MoneySnapshot", simpleSnapshot("Long")), java(1, 2, 3), true},
		{java(own, "a body"), java("NAMESPACE_SERIALIZER", 2), false},
	} {
		r := javaio.FromStream(iotest.OneByteReader(bytes.NewReader(java(2, c.snapshot, c.next))))
		typ := Read(r)
		if rest := r.Take(len(c.next)); (r.End() == nil && bytes.Equal(rest, c.next)) != c.skipped {
			t.Errorf("case %d: %v, with the rest %q", i, r.Err(), rest)
		}
		if err := typ.Unreadable(); !errors.Is(err, javaio.ErrUnsupported) || !strings.Contains(err.Error(), "MoneySnapshot") {
			t.Errorf("case %d: unreadable because of %v", i, err)
		}
	}
}

// TestScala uses the layouts of the files in the tests of flink-scala 1.20.
func TestScala(t *testing.T) {
	named := func(class, text string, parts ...[]byte) []byte {
		return java(scala+class+"SerializerSnapshot", 3, compositeMagic, 2, text, nestedMagic, 1, len(parts), bytes.Join(parts, nil))
	}
	number := simpleSnapshot("Int")
	option := compositeSnapshot(scala+"ScalaOptionSerializerSnapshot", number)
	for _, c := range []struct {
		snapshot, value []byte
		want            string
	}{
		{named("ScalaCaseClass", "shop.Item", option, option), java(true, 7, false), `[7,null]`},
		{named("Traversable", "implicitly[CanBuildFrom[Seq[Int], Int, Seq[Int]]]", number), java(1, true, 7), `[7]`},
		{named("Traversable", "implicitly[CanBuildFrom[mutable.Map[Int,Int], (Int, Int), mutable.Map[Int,Int]]]",
			named("ScalaCaseClass", "scala.Tuple2", number, number)), java(1, true, 7, 8), `{"7":8}`},
		{java(scala+"ScalaEnumSerializerSnapshot", 3, "Tier$", 1, "GOLD", 5), java(5), `"GOLD"`},
		{compositeSnapshot(scala+"ScalaOptionSerializerSnapshot", option), java(true, false),
			"Some(null) or Some(None), which would become None, is not supported"},
	} {
		if _, v, err := decode(java(2, c.snapshot), c.value); show(t, v, err) != c.want {
			t.Errorf("got %s, want %s", show(t, v, err), c.want)
		}
	}
}

// check decodes arbitrary input. The result must be a value that can be shown, ErrDamaged or
// ErrUnsupported.
func check(t *testing.T, snapshot, value []byte) error {
	typ, v, err := decode(snapshot, value)
	text := fmt.Sprint(typ, typ.Unreadable(), err)
	if strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		t.Fatalf("%q is not harmless in a terminal", text)
	}
	if err == nil {
		if _, err := json.Marshal(dynamic.Show(v)); err != nil {
			t.Fatal(err)
		}
	} else if !errors.Is(err, javaio.ErrDamaged) && !errors.Is(err, javaio.ErrUnsupported) {
		t.Fatal(err)
	}
	return err
}

func TestTruncatedAndAltered(t *testing.T) {
	for _, s := range samples(t) {
		value := s.values[len(s.values)/2]
		if strings.HasPrefix(s.name, "sql") {
			value = s.values[0]
		}
		for i := range value {
			if check(t, s.snapshot, value[:i]) == nil {
				t.Errorf("%s: the first %d bytes of a value are accepted", s.name, i)
			}
			altered := bytes.Clone(value)
			altered[i] ^= 0x81
			check(t, s.snapshot, altered)
		}
		for i := 0; i < len(s.snapshot); i += 1 + len(s.snapshot)/20 {
			if check(t, s.snapshot[:i], value) == nil {
				t.Errorf("%s: the first %d bytes of the snapshot are accepted", s.name, i)
			}
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, s := range samples(f) {
		for _, value := range s.values {
			f.Add(s.snapshot, value)
		}
	}
	f.Fuzz(func(t *testing.T, snapshot, value []byte) { check(t, snapshot, value) })
}
