package config

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Scope says whether a setting belongs to the cluster or to a job.
type Scope uint8

// Scopes.
const (
	// Cluster settings are read when a JobManager or TaskManager starts.
	Cluster Scope = iota + 1
	// Job settings can differ between jobs. In the cluster's configuration they are the defaults
	// for all jobs.
	Job
	// Start settings say from which snapshot a new job starts. They are not persisted, a job that
	// continues another one ignores those of its program, and a cluster has no defaults for them.
	Start
)

// String returns the scope's name in the documentation.
func (s Scope) String() string {
	switch s {
	case Cluster:
		return "cluster"
	case Job:
		return "job"
	case Start:
		return "new job"
	}
	return fmt.Sprintf("scope-%d", uint8(s))
}

// Option describes one setting in the registry. It is immutable.
type Option struct {
	Key     string
	Scope   Scope
	Type    string   // form of the values: "duration", "int", "a|b"
	Default string   // in canonical form; "" if there is none or Doc describes it
	Doc     string   // one line
	Aliases []string // older names, accepted with a notice

	// noEffect says why the setting changes nothing, if it is accepted only for the sake of Flink's
	// configurations.
	noEffect string
	// canonical checks a value and returns its canonical form.
	canonical func(string) (string, error)
}

// EnvName returns the name of the environment variable for the option.
func (o *Option) EnvName() string { return envName(o.Key) }

func (o *Option) noEffectNotice() string { return "setting " + o.Key + " has no effect: " + o.noEffect }

func envName(key string) string {
	return envPrefix + strings.ToUpper(strings.NewReplacer(".", "_", "-", "_").Replace(key))
}

// Key is an option whose values have the Go type T.
type Key[T any] struct {
	*Option
	parse func(string) (T, error)
}

// Parse parses a value of the option.
func (k Key[T]) Parse(value string) (T, error) {
	v, err := k.parse(value)
	if err != nil {
		return v, valueError(k.Option, value, err)
	}
	return v, nil
}

func valueError(o *Option, value string, err error) error {
	return fmt.Errorf("%s: value %q: %w; wanted: %s", o.Key, objstore.Redact(value), err, expectedValues(o))
}

// expectedValues describes the valid values of o for an error message.
func expectedValues(o *Option) string {
	switch o.Type {
	case typeDuration:
		return `a duration such as "10 s", "500 ms" or "1min"`
	case typeMemory:
		return `a size such as "512m" or "1gb"`
	case typeFolder:
		return "an absolute path or file:///…"
	case typeShared:
		return "an absolute path, file:///…, s3://bucket/…, gs://bucket/…, az://container/… or hdfs://host/…"
	case typeSnapshot:
		return "the path or URL of a savepoint or retained checkpoint"
	case typeInt:
		return "a whole number"
	case typeFloat:
		return "a number"
	case typeBool:
		return "true or false"
	case typePorts:
		return `a port such as "9249", or a range such as "9249-9258"`
	}
	if strings.Contains(o.Type, "|") {
		return "one of " + strings.ReplaceAll(o.Type, "|", ", ")
	}
	return o.Type
}

// registry holds all settings by key. The variable initializers in keys.go fill it.
var registry = map[string]*Option{}

// aliases maps older names to their options.
var aliases = map[string]*Option{}

func register(o *Option) {
	for _, name := range append([]string{o.Key}, o.Aliases...) {
		if registry[name] != nil || aliases[name] != nil {
			panic("weir: BUG: setting " + name + " is declared twice")
		}
	}
	registry[o.Key] = o
	for _, a := range o.Aliases {
		aliases[a] = o
	}
	if o.Default != "" {
		d, err := o.canonical(o.Default)
		if err != nil {
			panic(fmt.Sprintf("weir: BUG: default of %s: %v", o.Key, err))
		}
		o.Default = d
	}
}

// Options returns all settings, sorted by key.
func Options() []*Option {
	return slices.SortedFunc(maps.Values(registry), func(a, b *Option) int { return strings.Compare(a.Key, b.Key) })
}

// Lookup returns the option with the given name or alias. For an alias, notice tells the user the
// current name. For an unknown key, the error suggests a similar name.
func Lookup(key string) (o *Option, notice string, err error) {
	if o := registry[key]; o != nil {
		return o, "", nil
	}
	if o := aliases[key]; o != nil {
		return o, fmt.Sprintf("setting %s is called %s now", key, o.Key), nil
	}
	if instead := foreign(key); instead != "" {
		return nil, "", fmt.Errorf("setting %s has no meaning in Weir: %s", key, instead)
	}
	if near := nearest(key); near != "" {
		return nil, "", fmt.Errorf("unknown setting %q; did you mean %s?", key, near)
	}
	return nil, "", fmt.Errorf("unknown setting %q; %v", key, advice.ListSettings().For("to see all"))
}

// nearest returns the name of the setting that key misspells or is the end of, or "".
func nearest(key string) string {
	names := append(slices.Sorted(maps.Keys(registry)), slices.Sorted(maps.Keys(aliases))...)
	if near := corrected(key, names); near != "" || len(key) < 4 {
		return near
	}
	for _, name := range names {
		// A single word, such as "path", is too little to suggest a change to the state of a job.
		vague := !strings.ContainsAny(key, ".-") && (IsStart(name) || ForOneStart(name))
		if strings.HasSuffix(name, "."+key) && !vague {
			return name
		}
	}
	return ""
}

// corrected returns the most similar of the keys or variables in names that typed misspells, or "".
func corrected(typed string, names []string) string {
	differs := func(name string) bool { return !misspells(typed, name) }
	return Nearest(typed, slices.DeleteFunc(slices.Clone(names), differs))
}

// misspells reports whether typed differs from name in one letter, in punctuation, or by slips
// within its words. The distance between whole names can't tell that: unrelated settings share long
// prefixes, so that another word at the end would count as a small difference.
func misspells(typed, name string) bool {
	a, b := strings.Split(dotted(typed), "."), strings.Split(dotted(name), ".")
	if Distance(strings.Join(a, ""), strings.Join(b, "")) <= 1 {
		return true
	}
	return slices.EqualFunc(a, b, func(x, y string) bool {
		d := Distance(x, y)
		swapped := d == 2 && slices.Equal(slices.Sorted(slices.Values([]byte(x))), slices.Sorted(slices.Values([]byte(y))))
		return swapped || d <= max(len(x), len(y))/4
	})
}

// dotted returns a key or a variable in lower case, with dots between all its words.
func dotted(name string) string { return separators.Replace(strings.ToLower(name)) }

var separators = strings.NewReplacer("-", ".", "_", ".")

// Nearest returns the name with the smallest edit distance to word, provided that the distance is
// at most 2 or a third of the word's length. Failing that, it returns a name whose last dotted part
// is word, or "".
func Nearest(word string, names []string) string {
	names = slices.Sorted(slices.Values(names))
	best, near := max(2, len(word)/3)+1, ""
	for _, n := range names {
		if d := Distance(strings.ToLower(word), strings.ToLower(n)); d < best {
			best, near = d, n
		}
	}
	if near != "" || len(word) < 4 {
		return near
	}
	for _, n := range names {
		if strings.HasSuffix(n, "."+word) {
			return n
		}
	}
	return ""
}

// Distance returns the Levenshtein distance, in bytes.
func Distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			substitute := diagonal
			if a[i] != b[j] {
				substitute++
			}
			diagonal = row[j+1]
			row[j+1] = min(substitute, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}

// Explain describes a setting in a few lines.
func Explain(key string) (string, error) {
	o, notice, err := Lookup(key)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	if notice != "" {
		fmt.Fprintf(&b, "%s\n", notice)
	}
	def := o.Default
	if def == "" {
		def = "none"
	}
	fmt.Fprintf(&b, "%s\n  %s\n  type:        %s\n  default:     %s\n  scope:       %s\n  environment: %s\n",
		o.Key, o.Doc, o.Type, def, o.Scope, o.EnvName())
	if len(o.Aliases) > 0 {
		fmt.Fprintf(&b, "  older names: %s\n", strings.Join(o.Aliases, ", "))
	}
	return b.String(), nil
}

// Types of values.
const (
	typeDuration = "duration"
	typeMemory   = "memory"
	typeInt      = "int"
	typeFloat    = "float"
	typeBool     = "bool"
	typeString   = "string"
	typeFolder   = "folder"
	typeShared   = "folder or store"
	typeSnapshot = "path or URL"
	typeList     = "list, separated by commas"
	typePorts    = "port or range"
)

// newKey registers o, and returns a typed Key for it.
func newKey[T any](o *Option, parse func(string) (T, error), format func(T) string) Key[T] {
	o.canonical = func(s string) (string, error) {
		v, err := parse(s)
		if err != nil {
			return "", err
		}
		return format(v), nil
	}
	register(o)
	return Key[T]{o, parse}
}

func durationKey(key, def string, scope Scope, doc string, old ...string) Key[time.Duration] {
	return newKey(&Option{Key: key, Scope: scope, Type: typeDuration, Default: def, Doc: doc, Aliases: old},
		ParseDuration, FormatDuration)
}

func memoryKey(key, def string, scope Scope, doc string, old ...string) Key[int64] {
	return newKey(&Option{
		Key: key, Scope: scope, Type: typeMemory, Default: def, Doc: doc, Aliases: old,
	}, ParseMemory, FormatMemory)
}

func intKey(key, def string, lowest, highest int, scope Scope, doc string, old ...string) Key[int] {
	return newKey(&Option{Key: key, Scope: scope, Type: typeInt, Default: def, Doc: doc, Aliases: old},
		func(s string) (int, error) { return parseInt(s, lowest, highest) }, strconv.Itoa)
}

func portsKey(key, def string, scope Scope, doc string) Key[Ports] {
	return newKey(&Option{Key: key, Scope: scope, Type: typePorts, Default: def, Doc: doc}, parsePorts, Ports.String)
}

func floatKey(key, def string, lowest float64, scope Scope, doc string) Key[float64] {
	return newKey(&Option{Key: key, Scope: scope, Type: typeFloat, Default: def, Doc: doc},
		func(s string) (float64, error) { return parseFloat(s, lowest) },
		func(f float64) string { return strconv.FormatFloat(f, 'g', -1, 64) })
}

func stringKey(key, def string, scope Scope, doc string, old ...string) Key[string] {
	return newKey(&Option{
		Key: key, Scope: scope, Type: typeString, Default: def, Doc: doc, Aliases: old,
	}, parseString, identity)
}

// noEffectKey declares a setting of Flink that is accepted with a notice, which gives the reason.
func noEffectKey(key, reason string) Key[string] {
	return newKey(&Option{
		Key: key, Scope: Job, Type: typeString, Doc: "Accepted without effect: " + reason + ".", noEffect: reason,
	}, parseString, identity)
}

// snapshotKey declares a setting for the location of a snapshot.
func snapshotKey(key, doc string, old ...string) Key[string] {
	return newKey(&Option{Key: key, Scope: Start, Type: typeSnapshot, Doc: doc, Aliases: old}, parseSnapshot, identity)
}

// endpointKey declares a setting for the URL of a store's server.
func endpointKey(key, doc string) Key[string] {
	return newKey(&Option{Key: key, Scope: Cluster, Type: typeString, Doc: doc}, parseEndpoint, identity)
}

// folderKey declares a setting for a local folder.
func folderKey(key, def string, scope Scope, doc string) Key[string] {
	return newKey(&Option{Key: key, Scope: scope, Type: typeFolder, Default: def, Doc: doc}, parseLocal, identity)
}

// sharedKey declares a setting for a folder that several hosts use, in a shared file system or an
// object store.
func sharedKey(key, def string, scope Scope, doc string, old ...string) Key[string] {
	return newKey(&Option{
		Key: key, Scope: scope, Type: typeShared, Default: def, Doc: doc, Aliases: old,
	}, parseFolder, identity)
}

func listKey(key, def string, scope Scope, doc string) Key[[]string] {
	return newKey(&Option{Key: key, Scope: scope, Type: typeList, Default: def, Doc: doc}, parseList,
		func(l []string) string { return strings.Join(l, ",") })
}

// enumKey declares a setting with a fixed set of case-insensitive values; the first is the default.
// other maps each further value that Flink accepts to one of these values, or to "!" followed by
// the reason why Weir rejects it.
func enumKey(key string, values []string, other map[string]string, scope Scope, doc string, old ...string) Key[string] {
	return newKey(&Option{
		Key: key, Scope: scope, Type: strings.Join(values, "|"), Default: values[0], Doc: doc, Aliases: old,
	}, func(s string) (string, error) { return parseEnum(s, values, other) }, identity)
}

func identity(s string) string { return s }

// IsSharedFolder reports whether the value of the setting key is a folder or a store that hosts share.
func IsSharedFolder(key string) bool { return registry[key] != nil && registry[key].Type == typeShared }
