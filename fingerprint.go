package weir

import (
	"fmt"
	"hash/maphash"
	"reflect"
)

// fingerprintBudget limits the values of a record that its fingerprint covers. A record may refer to
// a large table, or to itself.
const fingerprintBudget = 1 << 16

var fingerprintSeed = maphash.MakeSeed()

// fingerprint hashes the content of records that need not have a codec. Unlike reflect.DeepEqual, it
// detects a later change in place, and finds a NaN equal to itself. The result is valid only in this
// process.
func fingerprint(records []any) (sum uint64) {
	for _, r := range records {
		sum = hashPair(sum, hashValue(reflect.ValueOf(r), fingerprintBudget))
	}
	return sum
}

// hashValue divides the budget evenly among the parts of v, so that the order of a map does not
// matter. It leaves out what other goroutines may be changing: structs with a lock, and the targets of
// unexported pointers and maps.
func hashValue(v reflect.Value, budget int) (sum uint64) {
	if !v.IsValid() || budget == 0 {
		return 0
	}
	switch v.Kind() {
	case reflect.Func, reflect.Chan, reflect.UnsafePointer:
	case reflect.Interface:
		return hashValue(v.Elem(), budget)
	case reflect.Pointer:
		if v.CanInterface() {
			return hashValue(v.Elem(), budget/2)
		}
	case reflect.Map:
		if !v.CanInterface() || v.Len() >= budget {
			return 0
		}
		budget /= v.Len() + 1
		for key, value := range v.Seq2() {
			sum += hashPair(hashValue(key, budget), hashValue(value, budget))
		}
	case reflect.Slice, reflect.Array:
		n := min(v.Len(), budget-1)
		sum = uint64(v.Len())
		for i := range n {
			sum = hashPair(sum, hashValue(v.Index(i), budget/(n+1)))
		}
	case reflect.Struct:
		if hasLock(v.Type()) {
			return 0
		}
		for i := range v.NumField() {
			sum = hashPair(sum, hashValue(v.Field(i), budget/v.NumField()))
		}
	default:
		return maphash.String(fingerprintSeed, fmt.Sprintf("%#v", v))
	}
	return sum
}

func hashPair(a, b uint64) uint64 { return maphash.Comparable(fingerprintSeed, [2]uint64{a, b}) }

// hasLock reports whether a field of the struct t has a type of package sync or sync/atomic.
func hasLock(t reflect.Type) bool {
	for f := range t.Fields() {
		of := f.Type
		if of.Kind() == reflect.Pointer {
			of = of.Elem()
		}
		if of.PkgPath() == "sync" || of.PkgPath() == "sync/atomic" {
			return true
		}
	}
	return false
}
