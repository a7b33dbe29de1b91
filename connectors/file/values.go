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
// Without it, a time has the date of its own location. Operators get keys in UTC, so a local day that
// comes from a key needs this option.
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
