package dialect

import (
	jsonv1 "encoding/json"
	"encoding/json/v2"

	"github.com/weirstream/weir/connectors/internal/jsonplan"
)

// Document returns the text of v for a column of JSON. The driver writes it and package sqltable
// checks it, so both must call this function. Unlike json.Marshal of version 1, it always calls
// methods with a pointer receiver, without which a big.Int would be written as {}.
func Document(v any) ([]byte, error) {
	return json.Marshal(v, jsonv1.DefaultOptionsV1(), jsonv1.CallMethodsWithLegacySemantics(false), jsonplan.ExactTimes)
}
