package rest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/rest/flink"
)

const openAPIFile = "openapi.json"

// TestOpenAPI checks that openapi.json describes exactly the routes that exist. With -update it
// regenerates the paths, schemas, status codes and allowEmptyValue from the responses of the handlers.
// Summaries, descriptions and query parameters are edited in the file itself, and are preserved.
func TestOpenAPI(t *testing.T) {
	before, err := openapi3.NewLoader().LoadFromFile(openAPIFile)
	if err != nil {
		t.Fatal(err)
	}
	d := describe(t, before)
	b := lines(t, d, 4)
	if *update {
		if err := os.WriteFile(openAPIFile, b, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if now, err := os.ReadFile(openAPIFile); err != nil || !bytes.Equal(now, b) {
		t.Errorf("%s does not match the server's responses (%v); write it with -update, then add the missing texts",
			openAPIFile, err)
	}
	if err := d.Validate(context.Background()); err != nil {
		t.Error(err)
	}
	for p, item := range d.Paths.Map() {
		for method, o := range item.Operations() {
			if o.Summary == "" {
				t.Errorf("%s %s has no summary", method, p)
			}
		}
	}
}

// lines encodes v as JSON with one line per field down to the given depth. Deeper objects stay on
// one line, which keeps the file short.
func lines(t *testing.T, v any, depth int) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	var fields map[string]json.RawMessage
	if depth == 0 || json.Unmarshal(b, &fields) != nil || len(b) < 100 {
		return b
	}
	out := []byte("{")
	for i, name := range slices.Sorted(maps.Keys(fields)) {
		if i > 0 {
			out = append(out, ',')
		}
		out = fmt.Appendf(out, "\n%q: %s", name, lines(t, fields[name], depth-1))
	}
	return append(out, "\n}"...)
}

// described returns the path of a route as OpenAPI writes it.
func described(rt route) string { return strings.ReplaceAll(rt.path, "{$}", "") }

// describe builds the OpenAPI document from the route tables. It copies summaries, descriptions and
// query parameters from the previous version of the document (before).
func describe(t *testing.T, before *openapi3.T) *openapi3.T {
	d := &openapi3.T{
		OpenAPI: "3.0.3", Info: before.Info, Tags: before.Tags, Paths: openapi3.NewPaths(),
		Components: &openapi3.Components{
			Schemas: openapi3.Schemas{}, SecuritySchemes: before.Components.SecuritySchemes,
		}, Security: before.Security,
	}
	b := &schemas{all: d.Components.Schemas, types: map[string]reflect.Type{}}
	errorOf := map[bool]*openapi3.SchemaRef{
		false: b.of(reflect.ValueOf(api.Error{})), true: b.of(reflect.ValueOf(flinkError{})),
	}
	for _, rt := range allRoutes() {
		o := openapi3.NewOperation()
		p := described(rt)
		item := d.Paths.Value(p)
		if item == nil {
			item = &openapi3.PathItem{}
			d.Paths.Set(p, item)
		}
		item.SetOperation(rt.method, o)
		for _, name := range regexp.MustCompile(`\{(\w+)\}`).FindAllStringSubmatch(p, -1) {
			o.AddParameter(openapi3.NewPathParameter(name[1]).WithSchema(inPath(name[1], p)))
		}
		if old := before.Paths.Value(p); old != nil && old.GetOperation(rt.method) != nil {
			was := old.GetOperation(rt.method)
			o.Summary, o.Description, o.Tags = was.Summary, was.Description, was.Tags
			for _, param := range was.Parameters {
				if param.Value.In == openapi3.ParameterInQuery {
					param.Value.AllowEmptyValue = needsAllowEmptyValue(t, rt, param.Value)
					o.Parameters = append(o.Parameters, param)
				}
			}
		}
		o.Extensions = map[string]any{"x-right": rt.right.String()}
		if rt.right == probe {
			o.Security = &openapi3.SecurityRequirements{}
		}
		b.request(o, rt)
		o.Responses = openapi3.NewResponses(openapi3.WithName("default",
			openapi3.NewResponse().WithDescription("An error").WithContent(openapi3.Content{
				"application/json": &openapi3.MediaType{Schema: errorOf[strings.HasPrefix(p, v1Prefix)]},
			})))
		status, kind, responses := responsesOf(t, rt)
		if status == 0 {
			continue
		}
		content := &openapi3.MediaType{Schema: inline(openapi3.NewStringSchema())}
		switch {
		case len(responses) > 0:
			content.Schema = b.union(responses)
		case kind == "application/json": // /openapi.json itself
			content.Schema = inline(openapi3.NewObjectSchema())
		}
		o.AddResponse(status, openapi3.NewResponse().WithDescription(http.StatusText(status)).WithContent(openapi3.Content{kind: content}))
	}
	return d
}

// needsAllowEmptyValue reports whether a route accepts an empty value for a query parameter although
// the parameter's schema forbids it. Most handlers treat an empty value as an absent one.
func needsAllowEmptyValue(t *testing.T, rt route, param *openapi3.Parameter) bool {
	if param.Required || param.Schema.Value.VisitJSON("") == nil {
		return false
	}
	status := func(target string) int {
		s := newTestServer(t, fullCluster(), nil)
		return do(s, rt.method, target, func(r *http.Request) { bodyFor(rt, r) }).Code
	}
	target := fillIn(rt.path)
	separator := "?"
	if strings.Contains(target, "?") {
		separator = "&"
	}
	return status(target+separator+param.Name+"=") == status(target)
}

// inPath returns the schema of the path parameter name in the path p.
func inPath(name, p string) *openapi3.Schema {
	switch {
	case name == "checkpoint", name == "index", name == "attempt":
		return openapi3.NewIntegerSchema().WithMin(0)
	case name == "vertex" && strings.HasSuffix(p, "/flamegraph"):
		// A flame graph accepts the vertex's Flink id or its number.
		return openapi3.NewStringSchema().WithPattern("^([0-9a-f]{32}|[0-9]+)$")
	case name == "id" && strings.HasPrefix(p, "/jobs/{id}/state/"):
		// A state query also accepts the job's name.
	case name == "id" && (strings.Contains(p, "/jobs/{id}") || strings.Contains(p, "/applications/{id}")),
		name == "vertex" && strings.HasPrefix(p, v1Prefix), name == "vertex" && strings.Contains(p, "/vertices/"),
		name == "rescale":
		return openapi3.NewStringSchema().WithPattern("^[0-9a-f]{32}$")
	}
	return openapi3.NewStringSchema().WithMinLength(1)
}

// requests maps a path suffix, optionally preceded by a method, to the type of the request body.
var requests = map[string]any{
	"/drain": api.DrainRequest{}, "POST /checkpoints": api.CheckpointRequest{}, "/savepoints": api.SavepointRequest{},
	"/stop":  api.StopRequest{},
	"/start": api.StartRequest{}, "/start/check": api.StartRequest{},
	"POST /snapshots/verify": api.VerificationRequest{}, "PATCH /rescaling": api.RescaleRequest{},
	"POST /savepoint-disposal": api.DisposalRequest{},
	"/upgrades":                api.UpgradeRequest{},
	"/skips":                   api.SkipRequest{},
	"/run":                     jarRequest{}, "/run-application": jarRequest{}, "POST /plan": jarRequest{},
	"PUT /resource-requirements": map[string]flink.Requirement{},
}

func (b *schemas) request(o *openapi3.Operation, rt route) {
	if rt.method == "GET" || rt.method == "DELETE" {
		return
	}
	if rt.body == binaryBody {
		o.RequestBody = &openapi3.RequestBodyRef{Value: openapi3.NewRequestBody().WithRequired(true).WithContent(openapi3.Content{
			"multipart/form-data": &openapi3.MediaType{Schema: openapi3.NewSchemaRef("", openapi3.NewObjectSchema())},
		})}
		return
	}
	for end, v := range requests {
		method, suffix, both := strings.Cut(end, " ")
		if !both {
			method, suffix = rt.method, end
		}
		if method == rt.method && strings.HasSuffix(rt.path, suffix) {
			o.RequestBody = &openapi3.RequestBodyRef{Value: openapi3.NewRequestBody().WithContent(openapi3.Content{
				"application/json": &openapi3.MediaType{Schema: allowNulls(b.of(reflect.ValueOf(v)))},
			})}
		}
	}
}

// allowNulls makes a request schema and all of its parts nullable. Like Flink, the server treats
// null as an absent value.
func allowNulls(ref *openapi3.SchemaRef) *openapi3.SchemaRef {
	if ref == nil {
		return nil
	}
	s := ref.Value
	s.Nullable = true
	for _, part := range slices.Concat(slices.Collect(maps.Values(s.Properties)), s.AllOf,
		[]*openapi3.SchemaRef{s.Items, s.AdditionalProperties.Schema}) {
		allowNulls(part)
	}
	return ref
}

// unsupportedRoutes lists the Flink routes that don't apply to Weir and always return an error.
var unsupportedRoutes = []string{
	"DELETE /cluster", "DELETE /datasets/{dataset}", "GET /datasets/delete/{trigger}", "GET /jobs/{id}/yarn-stop",
}

// responsesOf calls a route with example requests. It returns the status and content type of a
// successful response, and the Go values that were encoded as JSON.
func responsesOf(t *testing.T, rt route) (status int, kind string, values []any) {
	t.Helper()
	if strings.HasSuffix(rt.path, "/profiler/{file}") {
		// Don't call this route, because it needs a finished profile.
		return http.StatusOK, "application/octet-stream", nil
	}
	if rt.path == "/live" { // the response never ends
		return http.StatusOK, "text/event-stream", nil
	}
	paths := []string{fillIn(rt.path)}
	if rt.method == "GET" {
		paths = examplePaths(rt.path)
	}
	for _, p := range paths {
		p = strings.Replace(p, "/taskmanagers/"+jobA, "/taskmanagers/tm-1", 1)
		p = strings.Replace(p, "/jobmanager/logs/"+jobA+"-worker-3.log", "/jobmanager/logs/taskmanager.log", 1)
		s := newTestServer(t, fullCluster(), nil)
		s.onWrite = func(code int, v any) {
			if code < 300 {
				values = append(values, v)
			}
		}
		w := do(s, rt.method, p, func(r *http.Request) { bodyFor(rt, r) })
		if w.Code < 300 {
			status = w.Code
			kind, _, _ = strings.Cut(w.Header().Get("Content-Type"), ";")
		} else if status == 0 {
			t.Logf("%s %s: %d %s", rt.method, p, w.Code, w.Body)
		}
	}
	if refuses := slices.Contains(unsupportedRoutes,
		rt.method+" "+strings.TrimPrefix(rt.path, v1Prefix)); refuses != (status == 0) {
		t.Errorf("%s %s: status %d; is it a route that only refuses? %v", rt.method, rt.path, status, refuses)
	}
	return status, kind, values
}

// bodyFor sets a body on r that is valid for the route rt.
func bodyFor(rt route, r *http.Request) {
	put := func(kind string, body []byte) {
		r.Header.Set("Content-Type", kind)
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	}
	switch {
	case strings.HasSuffix(rt.path, "/jars/upload"):
		exe, _ := os.Executable()
		program, _ := os.ReadFile(exe) // if this fails, so does the upload
		put(form(string(program)))
	case rt.body == binaryBody:
		program := []byte("a program")
		sum := sha256.Sum256(program)
		kind, body := submissionBody(api.SubmissionHead{
			ID: jobA, BinarySize: int64(len(program)), BinarySHA256: hex.EncodeToString(sum[:]),
		}, nil, program, api.PartHead, api.PartPlan, api.PartBinary)
		all, _ := io.ReadAll(body) // reading a buffer can't fail
		put(kind, all)
	case strings.HasSuffix(rt.path, "/resource-requirements") && rt.method == "PUT":
		put("application/json", fmt.Appendf(nil,
			`{"%s":{"parallelism":{"lowerBound":1,"upperBound":2}},"%s":{"parallelism":{"lowerBound":1,"upperBound":1}}}`,
			vertexA, vertexIn))
	case strings.HasSuffix(rt.path, "/savepoint-disposal") && rt.method == "POST":
		put("application/json", []byte(`{"savepoint-path":"/sp"}`))
	case rt.path == "/snapshots/verify":
		put("application/json", []byte(`{"path":"/backup/weir/savepoint-012345-4f2a"}`))
	case strings.HasSuffix(rt.path, "/profiler"):
		put("application/json", []byte(`{"mode":"CPU","duration":1}`))
	case strings.HasSuffix(rt.path, "/rescaling") && rt.method == "PATCH":
		put("application/json", []byte(`{"parallelism":2}`))
	}
}

// schemas derives OpenAPI schemas from Go types, following the rules of encoding/json. Each named
// struct type becomes a component.
type schemas struct {
	all   openapi3.Schemas
	types map[string]reflect.Type
}

func inline(s *openapi3.Schema) *openapi3.SchemaRef { return openapi3.NewSchemaRef("", s) }

// union returns a schema that matches all of the values that a route has responded with.
func (b *schemas) union(values []any) *openapi3.SchemaRef {
	var all openapi3.SchemaRefs
	for _, v := range values {
		s := b.of(reflect.ValueOf(v))
		if !slices.ContainsFunc(all, func(o *openapi3.SchemaRef) bool { return same(o, s) }) {
			all = append(all, s)
		}
	}
	if len(all) == 1 {
		return all[0]
	}
	return inline(&openapi3.Schema{AnyOf: all})
}

func same(a, b *openapi3.SchemaRef) bool {
	x, _ := json.Marshal(a)
	y, _ := json.Marshal(b)
	return bytes.Equal(x, y)
}

// of returns the schema of v. Where the static type is an interface, as in map[string]any, it uses
// the dynamic value.
func (b *schemas) of(v reflect.Value) *openapi3.SchemaRef {
	if !v.IsValid() {
		return inline(&openapi3.Schema{})
	}
	t := v.Type()
	switch {
	case t == reflect.TypeFor[time.Time]():
		return inline(openapi3.NewDateTimeSchema())
	case t.Kind() == reflect.Interface:
		return b.of(v.Elem())
	case t.Kind() == reflect.Pointer:
		if v.IsNil() {
			return b.of(reflect.Zero(t.Elem()))
		}
		return b.of(v.Elem())
	case t.Implements(reflect.TypeFor[json.Marshaler]()) ||
		reflect.PointerTo(t).Implements(reflect.TypeFor[json.Marshaler]()):
		return inline(&openapi3.Schema{})
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return inline(openapi3.NewStringSchema())
	}
	switch t.Kind() {
	case reflect.Bool:
		return inline(openapi3.NewBoolSchema())
	case reflect.String:
		return inline(openapi3.NewStringSchema())
	case reflect.Float32, reflect.Float64:
		return inline(openapi3.NewFloat64Schema())
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return inline(openapi3.NewBytesSchema())
		}
		s := openapi3.NewArraySchema()
		s.Items = b.of(reflect.Zero(t.Elem()))
		if v.Kind() == reflect.Slice && v.Len() > 0 {
			s.Items = b.of(v.Index(0))
		}
		return inline(s)
	case reflect.Map:
		return b.ofMap(v)
	case reflect.Struct:
		return b.ofStruct(v)
	}
	return inline(openapi3.NewIntegerSchema())
}

func (b *schemas) ofMap(v reflect.Value) *openapi3.SchemaRef {
	s := openapi3.NewObjectSchema()
	if v.Type().Elem().Kind() != reflect.Interface {
		elem := v.Type().Elem()
		s.AdditionalProperties.Schema = nullable(b.of(reflect.Zero(elem)), elem.Kind() == reflect.Pointer)
		return inline(s)
	}
	for _, k := range v.MapKeys() {
		s.WithPropertyRef(k.String(), nullable(b.of(v.MapIndex(k)), true))
	}
	return inline(s)
}

// nullable returns a variant of s that also allows null. If the parameter yes is false, it returns
// s unchanged.
func nullable(s *openapi3.SchemaRef, yes bool) *openapi3.SchemaRef {
	switch {
	case !yes:
		return s
	case s.Ref != "":
		return inline(&openapi3.Schema{Nullable: true, AllOf: openapi3.SchemaRefs{s}})
	}
	own := *s.Value
	own.Nullable = true
	return inline(&own)
}

// nameOf returns the name under which a struct type appears among the OpenAPI components. The types
// of package flink get the prefix "Flink". So do the types named unversioned*, in place of their
// own prefix, because generated clients depend on the published names.
func nameOf(t reflect.Type) string {
	name := strings.ToUpper(t.Name()[:1]) + t.Name()[1:]
	name = regexp.MustCompile(`\W+`).ReplaceAllString(name, "_")
	if path.Base(t.PkgPath()) == "flink" || strings.HasPrefix(name, "Unversioned") {
		name = strings.TrimPrefix(name, "Unversioned")
		return "Flink" + strings.TrimPrefix(name, "Flink")
	}
	return name
}

func (b *schemas) ofStruct(v reflect.Value) *openapi3.SchemaRef {
	t := v.Type()
	if t.Name() == "" {
		return inline(b.fields(v))
	}
	name := nameOf(t)
	if at := b.types[name]; at != nil && at != t {
		name += "2"
	}
	if b.types[name] == nil {
		b.types[name] = t
		b.all[name] = inline(openapi3.NewObjectSchema()) // register the name first: a type may be recursive
		*b.all[name].Value = *b.fields(v)
	}
	return openapi3.NewSchemaRef("#/components/schemas/"+name, b.all[name].Value)
}

func (b *schemas) fields(v reflect.Value) *openapi3.Schema {
	s := openapi3.NewObjectSchema()
	for i := range v.NumField() {
		f := v.Type().Field(i)
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case name == "-" || !f.IsExported() && !f.Anonymous:
			continue
		case f.Anonymous && name == "":
			at := v.Field(i)
			pointer := at.Kind() == reflect.Pointer
			if pointer {
				at = reflect.Zero(f.Type.Elem())
			}
			inner := b.fields(at)
			for key, p := range inner.Properties {
				s.WithPropertyRef(key, p)
			}
			if !pointer { // the fields of an embedded pointer are absent if it is nil
				s.Required = append(s.Required, inner.Required...)
			}
			continue
		case name == "":
			name = f.Name
		}
		optional := strings.Contains(options, "omit")
		var p *openapi3.SchemaRef
		if f.Type.Kind() == reflect.Interface {
			p = inline(&openapi3.Schema{Nullable: true})
		} else {
			p = nullable(b.of(reflect.Zero(f.Type)), f.Type.Kind() == reflect.Pointer && !optional)
		}
		if strings.Contains(options, "string") {
			p = inline(openapi3.NewStringSchema())
		}
		s.WithPropertyRef(name, p)
		if !optional {
			s.Required = append(s.Required, name)
		}
	}
	slices.Sort(s.Required)
	s.Required = slices.Compact(s.Required)
	return s
}
