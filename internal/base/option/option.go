// Package option seals the options of packages weir and operator with one method, so that an option
// of a state, such as Queryable, is also an option of an operator.
package option

// Option is implemented by Sealed, and by the types that embed it.
type Option interface{ unseal() Sealed }

// Sealed has the content of an Option.
type Sealed struct {
	Name  string // as error messages print it
	Apply any    // a function of the package that has made the option
}

func (s Sealed) unseal() Sealed { return s }

// Unseal returns the content of o.
func Unseal(o Option) Sealed { return o.unseal() }
