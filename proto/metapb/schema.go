package metapb

// Discarded reports whether the values of the schema are read as the zero value.
func (x *Schema) Discarded() bool { return x.GetValues() != Schema_VALUES_KEPT }
