package file

import "time"

// valueConfig has the options of a sink that decide how the values of a row are written.
type valueConfig struct {
	comma    rune           // separator of CSV
	formulas bool           // see EscapeFormulas
	zone     *time.Location // see Zone; may be nil
	micros   bool           // see Microseconds
}

// Zone makes ParquetSink write to a DATE column the date that a time has in zone.
//
// Without it, a time at midnight in its own zone is that day, and any other time has its date in
// UTC. But a time loses its zone when it is sent to another worker or kept in state, so local days
// need this option unless the sink directly follows the operator that makes them.
func Zone(zone *time.Location) SinkOption {
	return sinkOption(func(c *sinkConfig) { c.values.zone = zone })
}

// Microseconds makes ParquetSink write a time.Time in microseconds where it would write
// nanoseconds, which Spark 3 refuses. Finer digits are cut off.
func Microseconds() SinkOption { return sinkOption(func(c *sinkConfig) { c.values.micros = true }) }

// EscapeFormulas makes CSVSink write an apostrophe before text that a spreadsheet would run as a
// formula: text that begins with =, +, - or @, also after white space, or with a tab or a carriage
// return. Numbers are not changed. Other readers, also CSV, see the apostrophe as part of the text.
func EscapeFormulas() SinkOption { return sinkOption(func(c *sinkConfig) { c.values.formulas = true }) }
