//go:build servers

package serializer

import (
	"io/fs"
	"maps"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/servers"
)

// flinkValues has what Flink's upgrade tests write, by the name of a folder without its release.
var flinkValues = map[string]string{
	"generic-avro-serializer":  `{"num":239,"street":"Baker Street","city":"London","state":"London","zip":"NW1 6XE"}`,
	"specific-avro-serializer": `{"num":239,"street":"Baker Street","city":"London","state":"London","zip":"NW1 6XE"}`,

	"big-dec-serializer":             `"123456789012345678901234567890123456.789"`,
	"big-int-serializer":             `"123456789012345678901234567890123456"`,
	"boolean-serializer":             `true`,
	"byte-serializer":                `42`,
	"short-serializer":               `123`,
	"int-serializer":                 `123456`,
	"long-serializer":                `1234567890`,
	"double-serializer":              `12345.6789`,
	"string-serializer":              `"123456789012345678901234567890123456"`,
	"string-value-serializer":        `"123456789012345678901234567890123456"`,
	"date-serializer":                `"1970-01-19T06:59:42.96Z"`,
	"sql-timestamp-serializer":       `"1970-01-19T06:59:42.96Z"`,
	"int-primitive-array-serializer": `[0,1,2,3,4,5,6,7,8,9]`,
	"generic-array-serializer":       `["Apache","Flink"]`,
	"list-serializer":                `["Apache","Flink"]`,
	"arraylist-serializer":           `["Apache","Flink"]`,
	"set-serializer":                 `["Apache","Flink"]`,
	"map-serializer":                 `{"0":"0","1":"1","2":"2"}`,
	"linked-list-serializer":         `[42,-42,0,9223372036854775807,-9223372036854775808]`,
	"enum-serializer":                `"EMMA"`,
	"either-serializer":              `{"left":"ApacheFlink","right":null}`,
	"nullable-padded-serializer":     `null`,
	"tuple-serializer":               `["hello Gordon","ciao",14]`,
	"row-serializer":                 `[null,42,"My string.",null]`,

	"pojo-serializer-identical-schema":             `{"age":27,"favoriteColor":"BLUE","married":false,"name":"Gordon"}`,
	"pojo-serializer-with-new-registered-subclass": `{"age":7,"favoriteColor":"BLUE","married":false,"name":"gt","subclassField":911108,` + subclassA,
	"pojo-serializer-with-non-registered-subclass": `{"age":7,"favoriteColor":"BLUE","married":false,"name":"gt","subclassField":911108,` + subclassA,

	"buffer-entry-serializer":        `{"element":"hello","hasBeenJoined":false}`,
	"stream-element-serializer":      `{"timestamp":123456,"value":"key"}`,
	"time-window-serializer":         `{"start":12345,"end":67890}`,
	"timer-serializer":               `{"time":12345,"key":"key","namespace":678}`,
	"ttl-serializer":                 `{"last-access":"1970-01-01T00:00:00.013Z","value":"hello Gordon"}`,
	"ttl-aware-serializer-ttl-value": `{"last-access":"1970-01-01T00:00:00.013Z","value":"hello Gordon"}`,
	"union-serializer-two":           `{"one":null,"two":23456}`,
}

// TestFlinkFiles reads all pairs of a snapshot and a value that Flink's releases have written for
// their own upgrade tests.
func TestFlinkFiles(t *testing.T) {
	// refusedClass finds the class in a refusal, without its package and its outer class.
	refusedClass := regexp.MustCompile(`[.$](\w+)"|JavaSerializer|Variant`)
	read, refused, unseen := 0, map[string]int{}, maps.Clone(flinkValues)
	for _, module := range []string{"core", "runtime", "avro", "table-runtime", "streaming-java"} {
		files := servers.FlinkTestFiles(t, "flink-"+module)
		snapshots, _ := fs.Glob(files, "*/serializer-snapshot")
		for _, file := range snapshots {
			folder := path.Dir(file)
			snapshot, err := fs.ReadFile(files, file)
			value, valueErr := fs.ReadFile(files, folder+"/test-data")
			if err != nil || valueErr != nil {
				t.Fatal(err, valueErr)
			}
			name, release, _ := strings.CutLast(folder, "-")
			typ, v, err := decodeRelease(int(release[0]-'0'), snapshot, value)
			got := show(t, v, err)
			if want, ok := flinkValues[name]; ok && got != want {
				t.Errorf("%s: got %s, want %s", folder, got, want)
			}
			delete(unseen, name)
			if (err == nil) != (typ.Unreadable() == nil) || typ.String() == "?" || typ.Length >= 0 && typ.Length != len(value) {
				t.Errorf("%s: type %s of length %d, unreadable: %v; value: %v", folder, typ, typ.Length, typ.Unreadable(), err)
			}
			if err == nil {
				read++
			} else {
				refused[strings.Trim(refusedClass.FindString(got), `.$"`)]++
			}
		}
	}
	t.Logf("%d read to their last byte; refused: %v", read, refused)
	// The first two are classes of the tests in Kryo, and NameValue and SimpleCopyable serialize
	// themselves.
	want := map[string]int{"Animal": 26, "Dog": 26, "JavaSerializer": 13, "NameValue": 13, "SimpleCopyable": 13, "Variant": 2}
	if read != 939 || !maps.Equal(refused, want) || len(unseen) > 0 {
		t.Errorf("want 939 and %v; values without files: %v", want, unseen)
	}
}

// subclassA is the end of an instance of a subclass, which names its class.
const subclassA = `"java_class":"org.apache.flink.api.java.typeutils.runtime.PojoSerializerUpgradeTestSpecifications$StaticSchemaPojoSubclassA"}`
