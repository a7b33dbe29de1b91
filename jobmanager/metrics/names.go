package metrics

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/murmur3"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// FlinkID returns the id that Flink gives an operator with this uid, and the vertex that begins
// with it: 32 hex digits.
func FlinkID(uid string) string {
	first, second := murmur3.StringSum128(uid)
	b := binary.LittleEndian.AppendUint64(nil, first)
	return hex.EncodeToString(binary.LittleEndian.AppendUint64(b, second))
}

// maxNameLength is the length to which Flink truncates the name of an operator.
const maxNameLength = 80

// operatorName returns the name that Flink gives an operator in metrics. Flink's tools recognize
// sources by the prefix.
func operatorName(op *metapb.Operator) string {
	name, end := op.Name, ""
	switch op.Kind {
	case metapb.OperatorKind_OPERATOR_KIND_SOURCE:
		name = "Source: " + name
	case metapb.OperatorKind_OPERATOR_KIND_SINK:
		end = ": Writer"
	}
	if limit := maxNameLength - len(end); len(name) > limit {
		name = strings.ToValidUTF8(name[:limit], "")
	}
	return name + end
}

// taskName returns the name that Flink gives a vertex: those of its operators, such as "Source: a
// -> (b, c -> d)".
func taskName(g *job.Graph, v job.VertexID) string {
	operators := g.Vertices[v].Operators
	var from func(at int) string
	from = func(at int) string {
		var next []string
		for _, o := range operators[1:] {
			if int(g.Plan.Operators[o].Inputs[0].From) == at {
				next = append(next, from(o))
			}
		}
		name := operatorName(g.Plan.Operators[at])
		switch len(next) {
		case 0:
			return name
		case 1:
			return name + " -> " + next[0]
		}
		return name + " -> (" + strings.Join(next, ", ") + ")"
	}
	return from(operators[0])
}

// inPrometheus replaces the characters that Flink's Prometheus reporter replaces in names and label
// values. The result contains only characters that are valid in a metric name.
func inPrometheus(name string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == ':' || r == '_' {
			return r
		}
		return '_'
	}, name)
}

// inREST replaces the characters that can't be in a part of an id.
var inREST = strings.NewReplacer(" ", "_", ".", "_", ":", "_", ",", "_")

// javaNumber formats a number as Java does: 0.0, 12.35, 1.0E7. bits is 32 for a float, 64 for a
// double.
func javaNumber(v float64, bits int) string {
	switch {
	case math.IsNaN(v):
		return "NaN"
	case math.IsInf(v, 0):
		return strings.TrimPrefix(strconv.FormatFloat(v, 'f', -1, 64), "+") + "inity"
	case v != 0 && (math.Abs(v) < 1e-3 || math.Abs(v) >= 1e7):
		digits, exponent, _ := strings.Cut(strconv.FormatFloat(v, 'e', -1, bits), "e")
		if !strings.Contains(digits, ".") {
			digits += ".0"
		}
		n, _ := strconv.Atoi(exponent) // FormatFloat has written a valid number
		return digits + "E" + strconv.Itoa(n)
	}
	text := strconv.FormatFloat(v, 'f', -1, bits)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text
}

// isSource reports whether a vertex begins with a source.
func isSource(g *job.Graph, v job.VertexID) bool {
	return g.Head(v).Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE
}

// soleProducer returns the plan index of the only operator in v that has edges to other vertices,
// or -1 if there are several or none.
func soleProducer(g *job.Graph, v job.VertexID) int {
	producer := -1
	for _, e := range g.Vertices[v].Outputs {
		from := g.Edges[e].FromOperator
		if producer >= 0 && producer != from {
			return -1
		}
		producer = from
	}
	return producer
}

// operatorOf returns the plan index of the operator that has declared a metric. declared is that
// index plus one; if it names no operator of v, operatorOf returns the head of v.
func operatorOf(g *job.Graph, v job.VertexID, declared uint32) int {
	if operators := g.Vertices[v].Operators; !slices.Contains(operators, int(declared)-1) {
		return operators[0]
	}
	return int(declared) - 1
}
