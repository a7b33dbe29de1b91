package http

import "github.com/weirstream/weir/operator"

type address struct{ sum string }

func (a address) start() *position { return &position{Sum: a.sum} }

type position struct{ Sum, Last string }

func (p *position) encode() []byte { return []byte(p.Sum + " " + p.Last) }

// enumerator embeds the interface for the methods that the page does not show.
type enumerator struct {
	operator.Enumerator
	addresses []address
	given     map[string]*position
	notify    func()
}

var _ operator.Enumerator = (*enumerator)(nil)

// Next implements operator.Enumerator.
func (e *enumerator) Next(reader, readers, _ int) (splits [][]byte, none bool, err error) {
	left := 0
	for i, a := range e.addresses {
		switch _, given := e.given[a.sum]; {
		case given:
		case i%readers == reader:
			e.given[a.sum] = a.start()
			splits = append(splits, a.start().encode())
		default:
			left++
		}
	}
	if left == 0 && len(splits) > 0 {
		e.notify() // the others may be told that there are no more
	}
	return splits, left == 0, nil
}
