// Package zone encodes the location of a time in 16 bytes, so that a process on another host gets a
// location with the same name and rules. The layout is in codec/format.go.
//
// Rules are not stored, but named by their line in names.txt, which lists the IANA time zone database.
// Each program links a copy of that database for hosts without zone files.
//
// The package's only state is its caches. Reading them takes no lock and allocates nothing.
//
// This package is not for import.
package zone

import (
	"bytes"
	_ "embed"
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"time"
	_ "time/tzdata"
)

// Size is the length of a Zone in bytes.
const Size = 16

// Zone is the location of a time, and its offset at that time. The zero value is UTC.
type Zone [Size]byte

// Kinds of zones. NB: persisted; never renumber.
const (
	fixed       = 1 // a name follows
	fixedListed = 2 // the number of a name follows
	ruled       = 3 // the number of the rules follows, then a name if it is not theirs
)

// Places in a Zone, which begins with the offset.
const (
	kindAt   = 3
	numberAt = 4
	renameAt = 6
)

// maxOffset is the largest offset that three bytes can have, in seconds.
const maxOffset = 1<<23 - 1

// nameList has a name of the database in each line. NB: line numbers are persisted; only append.
//
//go:embed names.txt
var nameList string

var names = sync.OnceValue(func() []string { return strings.Fields(nameList) })

var numbers = sync.OnceValue(func() map[string]int {
	all := make(map[string]int, len(names()))
	for i, name := range names() {
		all[name] = i
	}
	return all
})

// Of returns the zone of t. The error says why no other process could restore it, and what to write
// instead.
func Of(t time.Time) (z Zone, err error) {
	loc := t.Location()
	if loc == time.UTC {
		return z, nil
	}
	abbreviation, offset := t.Zone()
	if offset < -maxOffset || offset > maxOffset {
		return z, fmt.Errorf("its zone is %d seconds from UTC; time.FixedZone takes seconds", offset)
	}
	if name := loc.String(); name == abbreviation && isFixed(t) {
		z, err = fixedZone(name)
	} else {
		z, err = ruledZone(loc)
	}
	z[0], z[1], z[2] = byte(offset), byte(offset>>8), byte(offset>>16)
	return z, err
}

func isFixed(t time.Time) bool {
	start, end := t.ZoneBounds()
	return start.IsZero() && end.IsZero()
}

func fixedZone(name string) (z Zone, _ error) {
	if z.setName(numberAt, name) {
		z[kindAt] = fixed
		return z, nil
	}
	if n, ok := numbers()[name]; ok {
		return listed(fixedListed, n), nil
	}
	return z, fmt.Errorf("the name of its zone, %.40q, is not a text of at most %d bytes; give time.FixedZone a shorter one", name, Size-numberAt)
}

func listed(kind byte, number int) (z Zone) {
	z[kindAt] = kind
	binary.LittleEndian.PutUint16(z[numberAt:], uint16(number))
	return z
}

// setName stores name from z[at] on, if it fits.
func (z *Zone) setName(at int, name string) bool {
	if len(name) > Size-at || strings.IndexByte(name, 0) >= 0 {
		return false
	}
	copy(z[at:], name)
	return true
}

func (z *Zone) name(at int) string { return string(bytes.TrimRight(z[at:], "\x00")) }

func (z *Zone) offset() int { return int(int32(binary.LittleEndian.Uint32(z[:])<<8) >> 8) }

// rules returns the name in the database that z has the number of.
func (z *Zone) rules() (string, error) {
	n := int(binary.LittleEndian.Uint16(z[numberAt:]))
	if n >= len(names()) {
		return "", fmt.Errorf("time zone number %d is not known to this release", n)
	}
	return names()[n], nil
}

// locations caches the results of Zone.load.
var locations cache[Zone, *time.Location]

// In returns t in the zone. If this host's edition of the rules gives t another offset than the
// writer's did, the result has the writer's offset as a fixed zone, so that its clock is the same.
func (z Zone) In(t time.Time) (time.Time, error) {
	if z == (Zone{}) {
		return t.UTC(), nil
	}
	loc, ok := locations.get(z)
	if !ok {
		var err error
		if loc, err = z.load(); err != nil {
			return t, err
		}
		locations.put(z, loc)
	}
	if t = t.In(loc); z[kindAt] == ruled {
		if _, offset := t.Zone(); offset != z.offset() {
			t = t.In(time.FixedZone("", z.offset()))
		}
	}
	return t, nil
}

// load returns the location of z. That is time.Local if it has the same name and rules, so that ==
// finds a local time equal to its copy.
func (z Zone) load() (loc *time.Location, err error) {
	var name string
	switch z[kindAt] {
	case fixed:
		loc = time.FixedZone(z.name(numberAt), z.offset())
	case fixedListed:
		name, err = z.rules()
		loc = time.FixedZone(name, z.offset())
	case ruled:
		if name, err = z.rules(); err == nil {
			loc, err = loadAs(name, z.name(renameAt))
		}
	default:
		err = fmt.Errorf("time zone of kind %d", z[kindAt])
	}
	if err == nil && loc.String() == time.Local.String() && agreeSince(loc, time.Local, newYear(periods[0].to)) == always {
		loc = time.Local
	}
	return loc, err
}

// loadAs returns the location with these rules of the database. It is called name, unless that is "".
func loadAs(rules, name string) (*time.Location, error) {
	loc, err := time.LoadLocation(rules)
	if err != nil || name == "" {
		return loc, err
	}
	// Package time names a location only from the bytes of a zone file, which it does not give out.
	renamed := *loc
	*(*string)(reflect.ValueOf(&renamed).Elem().FieldByName("name").Addr().UnsafePointer()) = name
	return &renamed, nil
}
