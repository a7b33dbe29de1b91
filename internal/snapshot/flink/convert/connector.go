package convert

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/handover"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/proto/metapb"
)

// Names of the states of Flink's sources.
const (
	readerState   = "SourceReaderState"
	consumerState = "topic-partition-offset-states" // of FlinkKafkaConsumer
)

// convertConnector converts or checks the states of a source or sink, and passes each to
// p.converted. It does nothing for other operators. p.to is nil if the program has no such
// operator, which is normal for the committer of a sink. It is called before any keyed state is
// written.
func convertConnector(ctx context.Context, p *pair) error {
	if p.to != nil && p.to.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE {
		err := convertSource(ctx, p)
		if err != nil {
			p.hint(advice.RenameSource(p.to.Uid))
		}
		return err
	}
	if p.to != nil && p.hasPosition() {
		return errors.New("it is a source in Flink, but not in the program: give the uid to the program's source")
	}
	if s := p.flinkState(asyncState); s != nil { // checked here, so that -n can't drop its records
		if err := checkAsync(ctx, p, s); err != nil {
			return err
		}
	}
	return checkSink(ctx, p)
}

// flinkState returns the state of Flink's operator with this name, or nil.
func (p *pair) flinkState(name string) *checkpoint.State {
	for _, s := range p.from.States {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// hasPosition reports whether Flink's operator is known to be a source.
func (p *pair) hasPosition() bool {
	return p.flinkState(readerState) != nil || p.flinkState(consumerState) != nil
}

// convertSource writes the position of a source as the state of the program's enumerator.
func convertSource(ctx context.Context, p *pair) error {
	if len(p.from.States) == 0 && !p.from.HasCoordinator {
		return nil
	}
	var at handover.State
	var detail string
	var err error
	s := p.flinkState(readerState)
	switch old := p.flinkState(consumerState); {
	case s != nil:
		at, detail, err = readSource(ctx, p, s)
	case old != nil:
		s = old
		at.Kafka, detail, err = readConsumer(ctx, p, s)
	default:
		return errors.New("only the positions of KafkaSource, FlinkKafkaConsumer and FileSource can be converted")
	}
	if err != nil {
		return fmt.Errorf("state %q: %w", s.Name, err)
	}
	connector := position.Files
	if at.Kafka != nil {
		connector = position.Kafka
	}
	if c := p.to.Connector; len(p.to.Inputs) > 0 && c != "" && c != position.Unnamed && c != connector {
		return fmt.Errorf("state %q has the position in %s, but the program's source is of the connector %q", s.Name, detail, c)
	}
	for _, in := range p.to.Inputs {
		if en := p.plan.Operators[in.From]; en.Kind == metapb.OperatorKind_OPERATOR_KIND_ENUMERATOR {
			const splits = "weir.splits"
			p.converted(s, splits, detail)
			return p.output(en).entries(splits, [][]byte{at.Encode()})
		}
	}
	return fmt.Errorf("state %q has the position in %s, but the program's source reads neither Kafka nor files", s.Name, detail)
}

// canStayFinished reports whether the program's operator is a source whose end can be written without
// knowing its input. A slice has no split once it has ended, and no enumerator that could find one.
func (p *pair) canStayFinished() bool {
	return p.to.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE && p.to.Connector == position.FromSlice && len(p.to.States) > 0
}

// keepFinished writes the state of a source that has ended.
func (p *pair) keepFinished() error {
	p.warn("source %q had finished in Flink, so it emits no records in the program", p.to.Uid)
	return p.output(p.to).entries(p.to.States[0].Name, nil)
}

// versioned is the output of one of Flink's SimpleVersionedSerializers.
type versioned struct {
	version int32
	data    []byte
}

func readVersioned(r *javaio.Reader) versioned { return versioned{r.Int32(), r.Blob()} }

// versionedEntries returns the elements of a list of versioned values.
func versionedEntries(ctx context.Context, p *pair, s *checkpoint.State) (all []versioned, err error) {
	err = p.from.Entries(ctx, s, func(e *checkpoint.Entry) error {
		b, _ := e.Value.([]byte)
		r := javaio.FromBytes(b)
		all = append(all, readVersioned(r))
		return r.End()
	})
	return all, err
}

// readSource reads the position of a source that has readers and a coordinator. Flink does not
// store which connector it is, so it must be recognized by its bytes.
func readSource(ctx context.Context, p *pair, s *checkpoint.State) (position handover.State, detail string, err error) {
	splits, err := versionedEntries(ctx, p, s)
	if err != nil {
		return position, "", err
	}
	b, err := p.from.Coordinator(ctx)
	if err != nil {
		return position, "", err
	}
	r := javaio.FromBytes(b)
	if v := r.Int32(); v != 1 {
		r.Unsupported("version %d", v)
	}
	enumerator := readVersioned(r)
	if err := r.End(); err != nil {
		return position, "", fmt.Errorf("the coordinator of the source: %w", err)
	}
	if isFileEnumerator(enumerator) {
		position.Files, detail, err = readFiles(enumerator, splits, p.warn)
	} else {
		position.Kafka, detail, err = readKafka(enumerator, splits, p.warn)
	}
	return position, detail, err
}
