package codec

import (
	"math"
	"reflect"
	"time"
	"unsafe"
)

// Canonical returns a function that returns a key as decoding its encoding gives it: with times in
// UTC and without a monotonic reading, 0 for −0, one NaN for all, and nil for an empty []byte. Keys
// that are equal then also look the same. The function does not allocate.
//
// Canonical returns nil if all values of K have that form already, or if K can't be a key.
func Canonical[K any]() func(K) K {
	p := canonicalPlanOf(reflect.TypeFor[K]())
	if p == nil {
		return nil
	}
	return func(k K) K {
		p.canonicalize(noescape(unsafe.Pointer(&k)))
		return k
	}
}

// canonicalPlanOf returns the plan for Canonical, or nil if it needs none.
//
//go:noinline
func canonicalPlanOf(t reflect.Type) *keyPlan {
	p, err := keyPlanOf(t, "")
	if err != nil {
		return nil
	}
	return p.ambiguous()
}

// ambiguous returns a plan with only the steps of p that encode several values alike, or nil if
// there are none.
func (p *keyPlan) ambiguous() *keyPlan {
	var steps []keyStep
	for _, s := range p.steps {
		switch s.op {
		case keyFloat4, keyFloat8, keyBytes, keyTime:
			steps = append(steps, s)
		case keyArray:
			if s.elem = s.elem.ambiguous(); s.elem != nil {
				steps = append(steps, s)
			}
		}
	}
	if steps == nil {
		return nil
	}
	return &keyPlan{steps: steps}
}

func (p *keyPlan) canonicalize(v unsafe.Pointer) {
	for i := range p.steps {
		s := &p.steps[i]
		q := unsafe.Add(v, s.off)
		switch s.op {
		case keyFloat4:
			if f := (*float32)(q); *f != *f {
				*f = math.Float32frombits(0x7fc00000)
			} else if *f == 0 {
				*f = 0
			}
		case keyFloat8:
			if f := (*float64)(q); *f != *f {
				*f = math.Float64frombits(0x7ff8000000000000)
			} else if *f == 0 {
				*f = 0
			}
		case keyBytes:
			if b := (*[]byte)(q); len(*b) == 0 {
				*b = nil
			}
		case keyTime:
			t := (*time.Time)(q)
			*t = t.UTC() // which also drops the monotonic reading
		case keyArray:
			for i := range s.n {
				s.elem.canonicalize(unsafe.Add(q, uintptr(i)*s.size))
			}
		}
	}
}
