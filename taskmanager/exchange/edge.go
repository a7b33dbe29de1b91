package exchange

import (
	"errors"
	"reflect"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/host"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Edge describes the records of one input of an operator, and their distribution. The program is built again for
// each subtask, so the two ends of an edge have different values of Edge. They agree because all workers run the
// same binary.
type Edge[T any] struct {
	// Codec encodes records for consumers in another worker.
	Codec codec.Codec[T]
	// Hash is the xxh3-64 of the encoded key of v. Hash edges only, else nil.
	Hash func(v T) uint64
	// Target is the consumer's subtask index, of subtasks in all. Direct edges only, else nil.
	Target func(v T, subtasks int) int
	// HasTimes: the records have event times.
	HasTimes bool
}

// AnyEdge is an *Edge[T] of some T. Jobs compile its methods for each record type, so they do only
// what needs that type, and edgeCore does the rest. A batch is a *stream.Batch[T].
type AnyEdge interface {
	core() *edgeCore
	// newReceiver returns the operator.Receiver[T] of an output, and its sender, which needs init.
	newReceiver(d metapb.Distribution) (any, *sender)
	// newRunner returns the loop that passes records to receiver, or nil if that takes another type; see NewConsumer.
	newRunner(rt *operator.Runtime, receiver any) runner
	// encodeValues appends the records of batch from index from on and before to.
	encodeValues(dst []byte, batch any, from, to int) []byte
	// decodeValues decodes n records into the empty batch, and returns their size in bytes.
	decodeValues(batch any, in []byte, n int) (used int, err error)
	// hashValues appends the hashes of the keys of batch.
	hashValues(dst []uint64, batch any) []uint64
}

// edgeCore is an Edge without its type parameter.
type edgeCore struct {
	typed      AnyEdge
	batchType  reflect.Type // stream.Batch[T]
	recordType reflect.Type
	codec      converter
	pointers   bool // records contain pointers
	omits      bool // the codec leaves out fields of the records
	keyed      bool // batches have hashes
	timed      bool // batches have times
	hasTarget  bool
}

// converter is the part of a codec.Codec that needs no record type.
type converter interface {
	From(codec.Schema) (codec.Mover, error)
}

func newEdgeCore(typed AnyEdge, batchType reflect.Type, c converter, keyed, timed, hasTarget bool) *edgeCore {
	recordType := batchType.Field(valuesField).Type.Elem()
	return &edgeCore{
		typed: typed, batchType: batchType, recordType: recordType, codec: c,
		pointers: host.HasPointers(recordType), omits: codec.Omits(c), keyed: keyed, timed: timed, hasTarget: hasTarget,
	}
}

func (e *edgeCore) validate(d metapb.Distribution) error {
	switch {
	case e.codec == nil:
		return errors.New("edge has no codec")
	case d == metapb.Distribution_DISTRIBUTION_HASH && !e.keyed:
		return errors.New("hash edge has no Hash")
	case d == metapb.Distribution_DISTRIBUTION_DIRECT && !e.hasTarget:
		return errors.New("direct edge has no Target")
	}
	return nil
}

func (e *Edge[T]) core() *edgeCore {
	if e == nil {
		return &edgeCore{} // validate refuses it
	}
	return newEdgeCore(e, reflect.TypeFor[stream.Batch[T]](), e.Codec, e.Hash != nil, e.HasTimes, e.Target != nil)
}

func (e *Edge[T]) encodeValues(dst []byte, batch any, from, to int) []byte {
	return e.Codec.AppendBatch(dst, batch.(*stream.Batch[T]).Values[from:to])
}

func (e *Edge[T]) decodeValues(batch any, in []byte, n int) (used int, err error) {
	b := batch.(*stream.Batch[T])
	b.Values, used, err = e.Codec.DecodeBatch(b.Values, in, n)
	return used, err
}

func (e *Edge[T]) hashValues(dst []uint64, batch any) []uint64 {
	for _, v := range batch.(*stream.Batch[T]).Values {
		dst = append(dst, e.Hash(v))
	}
	return dst
}
