package weir

import (
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/taskmanager/task"
)

// This file declares the keyed operators of views, their stages. A job has many, each with record types of
// its own, and compiles for these all code that they can reach. So stages are connected without Stream and
// Keyed, and have no dead letters and no timers.

// stage returns the identity and the options of an operator that runs before that of a view.
func stage(id identity, o options, name string) (identity, options) {
	id.uid += "#" + name
	if o.name != "" {
		o.name += "#" + name
	}
	return id, o
}

// declareStage declares a stage that gets the records of from by their key, and returns its output.
func declareStage[K comparable, T, B any](e *Env, id identity, o options, from []upstream, key func(T) K,
	factory func(*Setup) Processor[K, T, B],
) []upstream {
	keys := keyCodec[K](e)
	if keys == nil {
		return e.refuse(id, o, nil)
	}
	return e.declareWithKeys(id, o, operator.KeyInfoOf(keys), keyedInputs(from, keys, key), keyedCode{
		factory: func(s *Setup) any { return factory(s) },
		link: func(l *task.Linker, s *Setup) {
			p, out := factory(s), task.Out[B](l)
			cursor := operator.NewKeyCursor(s, keys, false)
			task.InSome(l, &keyedProcessor[K, T, B]{chained: chainedIn(l), key: canonicalKeys(key), cursor: cursor, ctx: cursor.Ctx(), p: p, out: out})
			linkStage(l, p, cursor, out)
		},
	})
}

// declareMatch is declareStage for two inputs.
func declareMatch[K comparable, L, R, B any](e *Env, id identity, o options, left []upstream, leftKey func(L) K,
	right []upstream, rightKey func(R) K, factory func(*Setup) CoProcessor[K, L, R, B],
) []upstream {
	keys := keyCodec[K](e)
	if keys == nil {
		return e.refuse(id, o, nil)
	}
	inputs := append(keyedInputs(left, keys, leftKey), atPort(1, keyedInputs(right, keys, rightKey))...)
	return e.declareWithKeys(id, o, operator.KeyInfoOf(keys), inputs, keyedCode{
		factory: func(s *Setup) any { return factory(s) },
		link: func(l *task.Linker, s *Setup) {
			p := factory(s)
			r := &twoInputs[K, B]{chained: chainedIn(l), cursor: operator.NewKeyCursor(s, keys, false), out: task.Out[B](l)}
			task.InSome(l, &keyedInput[K, L, B]{r, leftKey, p.ProcessLeft, nil})
			task.InPort(l, 1, &keyedInput[K, R, B]{r, rightKey, p.ProcessRight, nil})
			linkStage(l, p, r.cursor, r.out)
		},
	})
}

// linkStage is linkHooks for a stage.
func linkStage[K comparable, B any](l *task.Linker, p any, cursor *operator.KeyCursor[K], out *Collector[B]) {
	if own, ok := p.(linkExtender[K, B]); ok {
		own.link(l, cursor, out)
	}
	l.Lifecycle(p)
}
