package conformance

import (
	"fmt"
	"maps"
	"slices"
)

// oracle knows what the sources must read, and what the sinks must publish.
type oracle struct {
	inputs   map[string][]record // by target
	inputOf  []string            // by id
	optional map[int64]bool      // a source that reads at most once may lose these
	outputs  map[string]map[int64]bounds
}

// bounds is how often a target must have a record.
type bounds struct{ min, max int }

// progress has the ids that the state of a job has read.
type progress map[int64]bool

// produce returns n new records of an input.
func (o *oracle) produce(input string, n int) []record {
	var all []record
	for range n {
		id := int64(len(o.inputOf))
		o.inputOf = append(o.inputOf, input)
		all = append(all, record{id, amountOf(id)})
	}
	o.inputs[input] = append(o.inputs[input], all...)
	return all
}

// intact returns an error unless r is a record that was produced.
func (o *oracle) intact(r record) error {
	if r.ID < 0 || r.ID >= int64(len(o.inputOf)) || r.Amount != amountOf(r.ID) {
		return fmt.Errorf("record %d has the amount %d instead of %d", r.ID, r.Amount, amountOf(r.ID))
	}
	return nil
}

// enter checks a batch that a job has read and committed, and expects its records in the output.
func (o *oracle) enter(b batch, read progress, g guarantee) error {
	for _, r := range b.Records {
		switch err := o.intact(r); {
		case err != nil:
			return fmt.Errorf("the source has changed a record: %w", err)
		case o.inputOf[r.ID] != b.Input:
			return fmt.Errorf("the program names %s, and its source has read record %d of %s", b.Input, r.ID, o.inputOf[r.ID])
		case read[r.ID] && g != atLeastOnce:
			return fmt.Errorf("the source has read record %d of %s twice", r.ID, b.Input)
		}
		read[r.ID] = true
		o.expect(b.Output, r.ID, bounds{1, 1})
	}
	return nil
}

// expect adds to the number of times that an output must have a record.
func (o *oracle) expect(output string, id int64, more bounds) {
	b := o.outputs[output][id]
	o.outputs[output][id] = bounds{b.min + more.min, b.max + more.max}
}

// unread returns the ids that a job has yet to read.
func (o *oracle) unread(input string, read progress) (ids []int64) {
	for _, r := range o.inputs[input] {
		if !read[r.ID] && !o.optional[r.ID] {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// compare returns the ids that an output lacks so far, and an error for what it must never have.
func (o *oracle) compare(output string, published []record, sink adapter) (missing []int64, err error) {
	counts := map[int64]int{}
	for _, r := range published {
		if err := o.intact(r); err != nil {
			return nil, fmt.Errorf("the sink has changed a record in %s: %w", output, err)
		}
		counts[r.ID]++
	}
	want := func(id int64) bounds {
		b := o.outputs[output][id]
		if sink.replaces {
			return bounds{min(b.min, 1), min(b.max, 1)}
		}
		return b
	}
	var surplus []int64
	for _, id := range slices.Sorted(maps.Keys(counts)) {
		if counts[id] > want(id).max && sink.guarantee != atLeastOnce {
			surplus = append(surplus, id)
		}
	}
	if len(surplus) > 0 {
		return nil, fmt.Errorf("%s has %s too often; the first %d times instead of %d", output, some(surplus),
			counts[surplus[0]], want(surplus[0]).max)
	}
	for _, id := range slices.Sorted(maps.Keys(o.outputs[output])) {
		if counts[id] < want(id).min {
			missing = append(missing, id)
		}
	}
	return missing, nil
}

// some describes a list of ids.
func some(ids []int64) string {
	return fmt.Sprintf("%d records, such as %v,", len(ids), ids[:min(len(ids), 5)])
}
