package operator

import "github.com/weirstream/weir/proto/metapb"

// Switchable was implemented by a Source or Sink that could take part in a blue/green upgrade.
//
// Deprecated: Every source and sink can take part, and CheckSwitch is not called.
type Switchable interface {
	CheckSwitch() error
}

// KeyedReceiver received the records of a keyed input, each with the hash of its key.
//
// Deprecated: The runtime passes keyed records in batches, and does not call it.
type KeyedReceiver[T any] interface {
	ReceiveKeyed(hash uint64, v T)
}

// SourceState is the state of a whole source in a checkpoint.
//
// Deprecated: Only Follower uses it.
type SourceState struct {
	Readers    [][][]byte // results of Reader.Snapshot, by subtask
	Enumerator [][]byte   // result of Enumerator.Snapshot; nil without an enumerator
}

// Follower was implemented by a Reader that could read again what another job had read.
//
// Deprecated: The new job of a blue/green upgrade opens its readers only at the switch, and these
// methods are not called.
type Follower interface {
	Follow(from, to SourceState) error
	Reached() bool
	Switch() error
}

// SetResults gives the named results the values that they have in from.
//
// Deprecated: Named results are restored with the operator's state; the runtime does not call it.
func (s *Setup) SetResults(from []*metapb.Result) {
	for _, was := range from {
		for _, r := range s.results {
			if sum, ok := r.(*Sum); ok && sum.name == was.Name {
				sum.value = was.GetSum()
			} else if text, ok := r.(*Text); ok && text.name == was.Name {
				text.value = was.GetText()
			}
		}
	}
}
