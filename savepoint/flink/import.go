package flink

import (
	"context"
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot/flink/convert"
	"github.com/weirstream/weir/proto/metapb"
)

// Change changes what Import does. It is a result of Convert or ConvertKeys, or Options.
type Change interface{ apply(*changes) }

type changes struct {
	options convert.Options
	hooks   []convert.Hook
}

// Options has the flags of weir snapshot import. If Import gets several, the last one counts.
type Options struct {
	// Check reads and converts everything, but writes nothing (--check).
	Check bool
	// AllowNonRestored drops the operators, states and fields that the program does not have (-n).
	AllowNonRestored bool
	// MapUIDs maps the uids or ids of Flink's operators to uids of the program (--map-uid).
	MapUIDs map[string]string
	// MapStates maps "uid:old" to the name of a state in the program (--map-state). uid is that of the
	// program's operator, and old is the name of the state in Flink.
	MapStates map[string]string
	// AssumeStopped confirms that the job was not drained and has not run after the snapshot, and that
	// its pending transactions and files were committed (--assume-stopped).
	AssumeStopped bool
	// FollowAbsolute reads files that the snapshot names outside of its job's folder
	// (--follow-absolute).
	FollowAbsolute bool
	// Types are those that the program registers with weir.Env.Use. Only Convert and ConvertKeys need them.
	Types []codec.Type
}

func (o Options) apply(c *changes) { c.options = convert.Options(o) }

type hook convert.Hook

func (h hook) apply(c *changes) { c.hooks = append(c.hooks, convert.Hook(h)) }

// Convert makes Import call f for each value of a state: a value or accumulator, an element of a list,
// or a value of a map or broadcast state. uid is that of the program's operator, and state is the name
// of the state in Flink. New must be the type that the program declares. Entries keep their times for
// the TTL. An error of f refuses the import.
//
// K is the type of the key, or of the map's key in a broadcast state; struct{} ignores it, and operator
// lists have none. It gets Flink's key, also if ConvertKeys changes that. Old gets Flink's value as in Reader.Values. So []byte gets the bytes that Flink's
// serializer wrote. A struct may also describe a class in Kryo; see also ConvertKryo.
//
// The elements of a keyed list and the entries of a broadcast state have no lengths, so they can't be
// told apart if they can't be decoded. For such a list, let f return a slice of the program's
// elements: it then gets the whole list, with commas between the elements. For such a broadcast
// state, let it return a map: it then gets a count (4 bytes, big endian), followed by keys and values.
func Convert[K, Old, New any](uid, state string, f func(K, Old) (New, error)) Change {
	return hook(convert.NewHook(uid, state, f))
}

// ConvertKeys makes Import call f for the keys of the program's operator uid: those of all its
// states, timers and windows. If state is not "", f converts the keys within the map or broadcast state
// of that name in Flink instead. New must be the program's type of these keys.
//
// Old gets Flink's key as it would get a value, so it may have pointers, slices and maps. For the
// operator's keys, []byte gets the bytes that Flink's serializer wrote. f is called for each entry, and
// must return the same result for the same key. The import is refused if f returns an error, or the
// same result for two keys.
func ConvertKeys[Old any, New comparable](uid, state string, f func(Old) (New, error)) Change {
	return hook(convert.NewKeyHook(uid, state, f))
}

// Import converts the savepoint or retained checkpoint of Flink at from into a savepoint in the folder
// to, as weir snapshot import does. plan is that of the program that is to start from it, which
// weir.Program returns. The result has the verdict for each state, warnings that should be shown, and
// in From the location of the new savepoint.
//
// State is converted exactly or not at all. If it is refused, Import returns an error with the first
// problem, and a result whose Problems list all of them. After any error the folder has no
// new snapshot, and Import can be called again.
func Import(ctx context.Context, from, to string, plan *metapb.Plan, with ...Change) (api.StartCheck, error) {
	var c changes
	for _, change := range with {
		change.apply(&c)
	}
	r, err := convert.Import(ctx, from, to, plan, c.options, c.hooks...)
	var view api.StartCheck
	if err == nil {
		view, err = r.View(), r.Err()
		view.From = r.Location
	}
	if err != nil {
		return view, fmt.Errorf("import %s: %w", from, err)
	}
	return view, nil
}
