package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/history"
)

func (c *cli) infoCommand() *cobra.Command {
	var f runFlags
	cmd := &cobra.Command{
		Use: "info [flags] PKG|BINARY [[--] args]", Short: "Show the plan of a program",
		Long: `Show the operators of a program, their parallelism, and where their records come from. Operators of one
VERTEX run in the same subtasks and call each other directly. Nothing is run, and no cluster is needed.`,
		Example: "  weir info ./orders -- --input '/data/*.csv'\n  weir info -p 3 -o json ./orders",
		RunE: func(cmd *cobra.Command, words []string) error {
			target, args, err := f.program.target(cmd, words)
			if err != nil {
				return err
			}
			return c.info(cmd.Context(), f, target, args)
		},
	}
	fl := cmd.Flags()
	fl.StringVarP(&f.parallelism, "parallelism", "p", "", "parallelism of operators that set none (default 1)")
	fl.StringArrayVarP(&f.settings, "define", "D", nil, "`setting` of the job, as key=value; may be repeated")
	f.program.add(fl)
	return cmd
}

// info implements `weir info`: it builds the job graph locally and prints its operators.
func (c *cli) info(ctx context.Context, f runFlags, target string, args []string) error {
	typed, err := c.jobSettings(f)
	if err != nil {
		return err
	}
	plan, err := c.localPlan(ctx, target, args)
	if err != nil || plan == nil {
		return err
	}
	if err := c.checkPlan(plan, typed); err != nil {
		return err
	}
	none, err := config.Resolve()
	if err != nil {
		return err
	}
	e, err := config.ResolveJob(plan, typed, none)
	if err != nil {
		return settingError(err)
	}
	g, err := job.NewGraph(plan, cmp.Or(e.Get(config.Parallelism), 1))
	if err != nil {
		return failure(exitFailed, "BAD_PLAN", err.Error())
	}
	return c.printPlan(planOf(history.Planned(g)))
}

// programPlan is the output of `weir info -o json`.
type programPlan struct {
	Name      string            `json:"name"`
	Operators []programOperator `json:"operators"` // in topological order
}

type programOperator struct {
	UID         string         `json:"uid"`
	Name        string         `json:"name"`
	Kind        string         `json:"kind"`   // source, transform or sink
	Vertex      int            `json:"vertex"` // as in `weir describe -o json`
	Parallelism int            `json:"parallelism"`
	Inputs      []programInput `json:"inputs"`
}

type programInput struct {
	From         string `json:"from"`         // uid of the upstream operator
	Distribution string `json:"distribution"` // forward, hash, rebalance, broadcast or custom
}

// planOf flattens the vertices of j into a list of operators with their inputs.
func planOf(j *api.Job) programPlan {
	p := programPlan{Name: j.Name, Operators: []programOperator{}}
	for _, v := range j.Vertices {
		for i, op := range v.Operators {
			o := programOperator{
				UID: op.UID, Name: op.Name, Kind: op.Kind, Vertex: v.ID, Parallelism: v.Parallelism,
				Inputs: []programInput{},
			}
			if i > 0 {
				o.Inputs = append(o.Inputs, programInput{op.From, "forward"})
			} else {
				for _, in := range v.Inputs {
					o.Inputs = append(o.Inputs, programInput{in.From, in.Distribution})
				}
			}
			p.Operators = append(p.Operators, o)
		}
	}
	return p
}

func (c *cli) printPlan(p programPlan) error {
	var uids []string
	rows := [][]string{{"UID", "NAME", "PARALLELISM", "VERTEX", "INPUTS"}}
	for _, o := range p.Operators {
		uids = append(uids, o.UID)
		var from []string
		for _, in := range o.Inputs {
			from = append(from, fmt.Sprintf("%s (%s)", in.From, in.Distribution))
		}
		rows = append(rows, []string{
			o.UID, o.Name, strconv.Itoa(o.Parallelism), strconv.Itoa(o.Vertex), orDash(strings.Join(from, ", ")),
		})
	}
	if done, err := c.printStructured(p, uids); done {
		return err
	}
	c.say(fmt.Sprintf("job %q", p.Name))
	c.printTable(rows)
	return nil
}
