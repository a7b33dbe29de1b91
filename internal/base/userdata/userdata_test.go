package userdata

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
)

func TestMarks(t *testing.T) {
	message := func() error { return fmt.Errorf("key %.3q, value %x: %w", Of("anna"), Of("b"), Of(io.EOF)) }
	const plain = `key "ann", value 62: EOF`
	if got := message().Error(); got != plain {
		t.Errorf("without Enable: %s", got)
	}
	defer Enable()()
	err := message()
	if text := err.Error(); Reveal(text) != plain || Omit(text) != "key [omitted], value [omitted]: [omitted]" || !errors.Is(err, io.EOF) {
		t.Errorf("%s is shown as %s and %s", text, Reveal(text), Omit(text))
	}
	returned := fmt.Errorf("mine: %w", ForProgram(err))
	if returned.Error() != "mine: "+plain || Text(returned) != "mine: "+err.Error() || !errors.Is(returned, io.EOF) {
		t.Errorf("a program sees %q, and fails with %q", returned, Text(returned))
	}
	if got := Omit(Text(fmt.Errorf("a %w b", Of(returned)))); got != "a [omitted] b" {
		t.Errorf("nested marks: %s", got)
	}
}

// FuzzOmit checks that no value shows, whatever it contains, and wherever its message is cut.
func FuzzOmit(f *testing.F) {
	for _, v := range []string{"", "a⸣b", "⸢", "a\nb\n", "\xe2\xb8⸣\xa3", strings.Repeat("é", 3*maxMarked)} {
		f.Add(v, uint16(9))
	}
	f.Fuzz(func(t *testing.T, v string, cut uint16) {
		defer Enable()()
		text := fmt.Sprintf("before %s after", Of("#"+v+"#"))
		if got := strings.NewReplacer(Omitted, "", "\n", "").Replace(Omit(text)); got != "before  after" {
			t.Errorf("%q is shown as %q", text, Omit(text))
		}
		at := int(cut) % len(text)
		for at > 0 && text[at]&0xc0 == 0x80 {
			at--
		}
		for _, part := range []string{text[:at], text[at:], strconv.Quote(text)} {
			if strings.Contains(Omit(part), "#") {
				t.Errorf("%q is shown as %q", part, Omit(part))
			}
		}
	})
}

// TestReleased has messages of releases without marks, also as a log quotes them.
func TestReleased(t *testing.T) {
	const subtask = `operator "in", subtask 0 of 1`
	for text, stays := range map[string]string{
		subtask + `, at key 4711 (key group 3): panic: mine, at main.go:7 (main.f)`:                                      "(key group 3): panic: mine, at main.go:7",
		`operator "a": wrong: it gave key 4711 to a record that was sent here by another key`:                            "by another key",
		`operator "a": record of key 4711 belongs to key group 3`:                                                        "key group 3",
		`load state "sum", key 4711: damaged`:                                                                            ": damaged",
		`read file /a.json, line 2, "{\"at\":\"4711\"}": read 9 bytes of JSON as T: cannot, "4711"`:                      "/a.json, line 2",
		`read file /a.csv: the row at byte 11, line 2: it is not read as CSV: column cents: "4711" is not a valid int64`: "column cents",
		`read file /a.csv: the row at byte 11: it is not read as CSV: csvutil: cannot unmarshal "4711"`:                  "byte 11",
		`read file /a.csv: it is not read as CSV: "4711" may be a value, or repeat the name`:                             "as CSV",
		`read file /a.json, bytes 0 to 9, line "4711": cannot`:                                                           "bytes 0 to 9",
		`read file /a.csv: it has no column "card": its columns are "4711"`:                                              "no column",
		`read file /a.parquet: column n holds 4711, which does not fit into int8`:                                        "column n",
		`read file /a: the line that ends at byte 9 ("4711") is not in the encoding that`:                                "not in the encoding",
		`write files: "../4711" can't be a folder below the sink's`:                                                      "can't be a folder",
		`write a row as CSV: 4711`:                                                                "as CSV",
		`read 9 bytes of JSON as main.T: 4711`:                                                    "main.T",
		`read 9 bytes of Avro as main.T: 4711`:                                                    "main.T",
		`write main.T as JSON: 4711`:                                                              "main.T",
		`write main.T as Avro: 4711`:                                                              "main.T",
		subtask + `: topic orders, partition 3, offset 18: parsing "4711"`:                        "offset 18",
		`queue orders, message "4711": parsing "4711"`:                                            "queue orders",
		`no queue gets messages with exchange "x", routing key "4711"`:                            "no queue",
		subtask + `, source at table t, after key 4711: panic: mine`:                              "panic: mine",
		`read table t: row with id = 4711: converting "4711"`:                                     "row with id",
		`table t refuses a row, which is dropped: row 1 of 2 (id = 4711): Duplicate entry '4711'`: "row 1 of 2",
		`msg="the table refuses a row" table=t batch=b error="row 1 of 2" values="4711"`:          "table=t",
		`{"msg":"the table refuses a row","table":"t","error":"row 1 of 2","values":"4711"}`:      "table",
		`write to table t: column n: 4711 is outside; no checkpoint contains the record: correct`: "correct",
		`look up key 4711 in table t: EOF`:                                                        "t: EOF",
		`table t has 2 rows for key 4711; use All`:                                                "use All",
		subtask + `, at key 4711 (key group 3): panic: mine; a new note on ⸢4711⸣`:                "mine; a new note",
	} {
		for _, text := range []string{text, strconv.Quote(text)} {
			if strings.HasPrefix(text, `"{`) {
				continue // a line of a log is not logged again
			}
			if got := Omit(text); strings.Contains(got, "4711") || !strings.Contains(got, stays) {
				t.Errorf("%s\nis shown as %s", text, got)
			}
		}
	}
	const other = subtask + `, source at topic orders, partition 3, offsets 1 to 4711: connection refused`
	if got := Omit(other); got != other {
		t.Errorf("a message without data is shown as %s", got)
	}
}
