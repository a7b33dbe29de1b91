package format

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

// Proto returns the wire format of protocol buffers for a message: Proto[*shop.Order]().
func Proto[T proto.Message](opts ...Option) Format[T] {
	c := newConfig(opts)
	var v T
	f := &protoFormat[T]{name: string(v.ProtoReflect().Descriptor().FullName())}
	if c.schema != "" {
		f.err = errors.New("format.AvroSchema is only for Avro")
	}
	if c.registry != nil {
		f.registry, f.err = c.registry, errors.Join(f.err, c.registry.err)
	}
	return f
}

type protoFormat[T proto.Message] struct {
	name     string // full name of the message
	err      error  // error in the options
	registry *registry
}

// Check implements Checker.
func (f *protoFormat[T]) Check() error {
	if f.err != nil {
		return fmt.Errorf("the format of the message %s: %w", f.name, f.err)
	}
	return nil
}

func (f *protoFormat[T]) Decode(b []byte) (T, error) { return f.DecodeHeader(nil, b) }

// DecodeHeader implements HeaderDecoder.
func (f *protoFormat[T]) DecodeHeader(header, b []byte) (v T, err error) {
	if b == nil {
		return v, ErrNoValue
	}
	if err := f.Check(); err != nil {
		return v, err
	}
	rest := b
	if f.registry != nil {
		rest, err = f.registry.unwrap(header, b, f.name)
	}
	m := v.ProtoReflect().New().Interface()
	if err == nil {
		err = proto.Unmarshal(rest, m)
	}
	if err != nil {
		return v, fmt.Errorf("read %d bytes as the message %s: %w", len(b), f.name, err)
	}
	return m.(T), nil
}

func (f *protoFormat[T]) Append(dst []byte, v T) (out []byte, err error) {
	if err := f.Check(); err != nil {
		return dst, err
	}
	if !v.ProtoReflect().IsValid() {
		return dst, fmt.Errorf("write the message %s: it is nil, and would be read as an empty one", f.name)
	}
	out = dst
	if f.registry != nil {
		out, err = f.registry.wrap(dst, f.name)
	}
	if err == nil {
		out, err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(out, v)
	}
	if err != nil {
		return dst, fmt.Errorf("write the message %s: %w", f.name, err)
	}
	return out, nil
}

// firstMessage is the position of the first message of a schema.
var firstMessage = []int{0}

// unwrap returns the encoded message in b. It returns an error if b is another message than name,
// because that could be decoded without an error, but with wrong values.
func (r *registry) unwrap(header, b []byte, name string) ([]byte, error) {
	ref, behind, message, err := schemaOf(header, b)
	if err != nil {
		return nil, err
	}
	index := firstMessage
	if len(behind) > 0 && behind[0] == 0 { // This is short for the first message; DecodeIndex would allocate.
		behind = behind[1:]
	} else if len(header) == 0 || len(behind) > 0 {
		if index, behind, err = new(sr.ConfluentHeader).DecodeIndex(behind, 0); err != nil {
			return nil, fmt.Errorf("they do not name their message in schema %v: %w", ref, err)
		}
	}
	if len(header) == 0 {
		message = behind
	}
	w, err := r.writer(ref, func(s sr.Schema) (*writer, error) {
		place, compiled, err := placesOf(s, name)
		return &writer{place: place, compiled: compiled}, err
	})
	if err != nil {
		return nil, err
	}
	if !slices.Equal(index, w.place) && !slices.Equal(index, w.compiled) {
		return nil, fmt.Errorf("they are another message of schema %v", ref)
	}
	return message, nil
}

// wrap appends the header for the message name. It refers to the newest schema of the subject.
func (r *registry) wrap(dst []byte, name string) ([]byte, error) {
	h, err := r.begin(func() (*head, error) {
		s, err := ask(r, "ask the registry for the newest schema of "+r.subject, true, func(ctx context.Context) (sr.SubjectSchema, error) {
			return r.client.SchemaByVersion(ctx, r.subject, -1)
		})
		if err != nil {
			return nil, err
		}
		place, err := placeOf(s.Schema, name)
		if err != nil {
			return nil, fmt.Errorf("schema %d, the newest of %s: %w", s.ID, r.subject, err)
		}
		b, err := new(sr.ConfluentHeader).AppendEncode(nil, s.ID, place)
		return &head{bytes: b}, err
	})
	if err != nil {
		return dst, err
	}
	return append(dst, h.bytes...), nil
}

// placeOf returns the position of a message in a schema: its index among the messages, preceded by
// the positions of the messages that contain it. As Confluent's clients do, it counts only messages
// that are written in the schema's text.
func placeOf(s sr.Schema, name string) ([]int, error) {
	place, _, err := placesOf(s, name)
	return place, err
}

// placesOf returns the position of a message as placeOf does. compiled is the position with which
// some clients write it: they also count the messages that the compiler generates for map fields
// and groups. If that could mean another message, compiled is equal to place.
func placesOf(s sr.Schema, name string) (place, compiled []int, err error) {
	if s.Type != sr.TypeProtobuf {
		return nil, nil, fmt.Errorf("it is a schema of %v, not of protocol buffers", s.Type)
	}
	errs := reporter.NewHandler(nil)
	file, err := parser.Parse("schema", strings.NewReader(s.Schema), errs)
	if err != nil {
		return nil, nil, err
	}
	parsed, err := parser.ResultFromAST(file, false, errs)
	if err != nil {
		return nil, nil, err
	}
	d := parsed.FileDescriptorProto()
	inside := name
	if d.GetPackage() != "" {
		inside = strings.TrimPrefix(name, d.GetPackage()+".")
	}
	top := &descriptorpb.DescriptorProto{NestedType: d.GetMessageType()}
	in := top
	for part := range strings.SplitSeq(inside, ".") {
		called := func(m *descriptorpb.DescriptorProto) bool { return m.GetName() == part }
		text := inText(in)
		at := slices.IndexFunc(text, called)
		if at < 0 {
			return nil, nil, fmt.Errorf("it has no message %s", name)
		}
		place, compiled = append(place, at), append(compiled, slices.IndexFunc(in.GetNestedType(), called))
		in = text[at]
	}
	if isPlace(top, compiled) {
		compiled = place
	}
	return place, compiled, nil
}

// inText returns the messages in m without those that the compiler generates for map fields and
// groups.
func inText(m *descriptorpb.DescriptorProto) []*descriptorpb.DescriptorProto {
	return slices.DeleteFunc(slices.Clone(m.GetNestedType()), func(in *descriptorpb.DescriptorProto) bool {
		return in.GetOptions().GetMapEntry() || slices.ContainsFunc(m.GetField(), func(f *descriptorpb.FieldDescriptorProto) bool {
			return f.GetType() == descriptorpb.FieldDescriptorProto_TYPE_GROUP && f.GetTypeName() == in.GetName()
		})
	})
}

// isPlace reports whether the text has a message at this position.
func isPlace(in *descriptorpb.DescriptorProto, place []int) bool {
	for _, i := range place {
		text := inText(in)
		if i >= len(text) {
			return false
		}
		in = text[i]
	}
	return true
}
