package flink

import (
	"html"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/metrics"
)

type plan struct {
	JID   string     `json:"jid"`
	Name  string     `json:"name"`
	Type  string     `json:"type"`
	Nodes []planNode `json:"nodes"`
}

type planNode struct {
	ID                  string      `json:"id"`
	Parallelism         int         `json:"parallelism"`
	Operator            string      `json:"operator"`          // always "", as in Flink
	OperatorStrategy    string      `json:"operator_strategy"` // always ""
	Description         string      `json:"description"`       // HTML: the operators as a tree
	Inputs              []planInput `json:"inputs,omitempty"`
	OptimizerProperties struct{}    `json:"optimizer_properties"`
}

type planInput struct {
	Num          int    `json:"num"`
	ID           string `json:"id"` // id of the producing node
	ShipStrategy string `json:"ship_strategy"`
	Exchange     string `json:"exchange"`
}

// Plan returns the response to GET /jobs/{id}/plan.
func Plan(j *api.Job, _ time.Time) any { return map[string]any{"plan": planOf(j)} }

// planOf returns the job's plan with one node for each vertex. It omits inputs from unknown
// vertices, because Flink's dashboard draws nothing if an input refers to a missing node.
func planOf(j *api.Job) plan {
	p := plan{JID: j.ID, Name: j.Name, Type: streaming, Nodes: []planNode{}}
	ids := map[int]string{}
	for i := range j.Vertices {
		ids[j.Vertices[i].ID] = metrics.FlinkID(j.Vertices[i].UID)
	}
	for i := range j.Vertices {
		v := &j.Vertices[i]
		n := planNode{ID: ids[v.ID], Parallelism: v.Parallelism, Description: description(v)}
		for num, in := range v.Inputs {
			if from := ids[in.Vertex]; from != "" {
				n.Inputs = append(n.Inputs, planInput{num, from, strings.ToUpper(in.Distribution), "pipelined_bounded"})
			}
		}
		p.Nodes = append(p.Nodes, n)
	}
	return p
}

// description renders the operators of a vertex as a tree in HTML, one operator per line. Each
// operator is a child of its predecessor in the chain.
func description(v *api.Vertex) string {
	if len(v.Operators) == 0 {
		return html.EscapeString(v.Name) + "<br/>"
	}
	var text strings.Builder
	var write func(o api.Operator, branch, below string)
	write = func(o api.Operator, branch, below string) {
		text.WriteString(branch + html.EscapeString(namePrefixes[o.Kind]+o.Name) + "<br/>")
		var called []api.Operator
		for _, c := range v.Operators {
			if c.From == o.UID {
				called = append(called, c)
			}
		}
		for i, c := range called {
			if i < len(called)-1 {
				write(c, below+":- ", below+":  ")
				continue
			}
			write(c, below+"+- ", below+"   ")
		}
	}
	write(v.Operators[0], "", "")
	return text.String()
}

// namePrefixes holds the prefix that Flink puts before an operator's name, by kind.
var namePrefixes = map[string]string{"source": "Source: ", "sink": "Sink: "}
