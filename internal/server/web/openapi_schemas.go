package web

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"dmalloc/internal/server/web/internal/input"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// schemaSet derives the named schemas of the OpenAPI description from the routes: responses from their Go types, and requests
// from their fields. Anything that it cannot name or describe gets an inline schema and an entry in problems, which fails a test.
type schemaSet struct {
	named      map[string]object       // the result: all schemas, by name
	explicit   map[string]object       // the schemas that are written out instead of derived
	types      map[string]reflect.Type // the Go type that each name was given to
	typeNames  map[string]string       // the features' TypeNames: the schema name of each Go type
	properties map[string]object       // the features' Properties: replacements for derived schemas, by SCHEMA.PROPERTY
	problems   []string
}

func newSchemaSet() *schemaSet {
	s := &schemaSet{
		explicit:   map[string]object{},
		typeNames:  map[string]string{},
		properties: map[string]object{},
		types:      map[string]reflect.Type{},
	}
	for _, f := range newFeatures() {
		merge(s, s.explicit, f.Schemas)
		merge(s, s.typeNames, f.TypeNames)
		merge(s, s.properties, f.Properties)
	}
	s.named = maps.Clone(s.explicit)
	return s
}

// merge adds the entries of more to all, and records a problem for each duplicate key.
func merge[V any](s *schemaSet, all, more map[string]V) {
	for key, v := range more {
		if _, ok := all[key]; ok {
			s.problem("two features describe %s; remove or rename one entry", key)
		}
		all[key] = v
	}
}

func (s *schemaSet) problem(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.problems, text) {
		s.problems = append(s.problems, text)
	}
}

// define adds a named schema and returns a reference to it. Without a name, it returns the schema itself.
func (s *schemaSet) define(name string, schema object) object {
	if name == "" {
		return schema
	}
	if old, ok := s.named[name]; ok && !reflect.DeepEqual(old, schema) {
		s.problem("two different schemas are named %s; rename the new one", name)
		return schema
	}
	s.named[name] = schema
	return jsonschema.Ref(name)
}

// request describes the JSON body of a route.
func (s *schemaSet) request(rt *Route) object {
	defaultName := strings.ToUpper(rt.Name[:1]) + rt.Name[1:] + "Request"
	return s.ofFields(cmp.Or(rt.RequestName, defaultName), rt.Body)
}

// ofFields describes an object in a request.
func (s *schemaSet) ofFields(name string, fields []input.Field) object {
	if s.explicit[name] != nil {
		return jsonschema.Ref(name)
	}

	properties := object{}
	required := []string{}
	for _, f := range fields {
		schema := s.override(name, f.Name, f.Kind == input.Any) // a field of kind Any holds raw JSON
		if schema == nil {
			schema = s.ofField(f)
		}
		properties[f.Name] = jsonschema.WithDescription(schema, f.About)
		if f.Required {
			required = append(required, f.Name)
		}
	}

	closed := jsonschema.WithKeyword(jsonschema.Object(properties, required...), "additionalProperties", false)
	return s.define(name, closed)
}

// ofField describes one field of a request.
func (s *schemaSet) ofField(f input.Field) object {
	// A Nested field is an object, and Steps and Batch are arrays of objects; f.Of describes those. Other kinds have fixed
	// schemas.
	if f.Kind != input.Nested && f.Kind != input.Steps && f.Kind != input.Batch {
		return input.Kinds[f.Kind].Schema
	}
	if f.Of.Name == "" {
		s.problem(`the object in the request field %q has no schema name; set the Name of its Of`, f.Name)
	}
	part := s.ofFields(f.Of.Name, f.Of.Fields)
	if f.Kind != input.Nested {
		return jsonschema.WithKeyword(input.Kinds[f.Kind].Schema, "items", part)
	}
	return part
}

// override returns a property's entry in Feature.Properties, or nil. A property that holds raw JSON must have one.
func (s *schemaSet) override(parent, property string, raw bool) object {
	key := parent + "." + property
	if raw && parent != "" && s.properties[key] == nil {
		s.problem(`%s holds raw JSON; add %[1]q: schema.Ref("NAME") to the feature's Properties, with JSONValue as NAME if any value is valid`, key)
	}
	return s.properties[key]
}

// ofType describes how encoding/json encodes a type. If the type has a schema name, it defines that schema and returns a
// reference.
func (s *schemaSet) ofType(t reflect.Type) object {
	name := s.typeNames[t.String()]
	if name == "" {
		if t.Kind() == reflect.Struct && !typeImplements[encoding.TextMarshaler](t) {
			s.problem(`the type %s has no schema name; add %[1]q: "PublicName" to the feature's TypeNames`, t.String())
			return object{"type": "object"}
		}
		return s.derive("", t)
	}
	if s.explicit[name] != nil || s.types[name] == t { // it is already defined, or being derived
		return jsonschema.Ref(name)
	}
	s.types[name] = t // before derive, because a type may contain itself
	return s.define(name, s.derive(name, t))
}

func typeImplements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

// derive builds the schema of a type from its kind. name is the name that the schema will have, or "".
func (s *schemaSet) derive(name string, t reflect.Type) object {
	switch kind := t.Kind(); {
	case typeImplements[encoding.TextMarshaler](t):
		return jsonschema.String
	case typeImplements[json.Marshaler](t):
		// Its fields say nothing about its encoding, so report the problem below.
	case kind == reflect.Pointer:
		return jsonschema.Nullable(s.ofType(t.Elem()))
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return input.Kinds[input.Base64].Schema
	case kind == reflect.Slice, kind == reflect.Array:
		return jsonschema.Array(s.ofType(t.Elem()))
	case kind == reflect.Map:
		return jsonschema.Map(s.ofType(t.Elem()))
	case kind == reflect.Struct:
		properties := object{}
		required := s.addProperties(properties, name, t)
		return jsonschema.Object(properties, required...)
	case kind == reflect.Bool:
		return jsonschema.Boolean
	case kind == reflect.String:
		return jsonschema.String
	case reflect.Zero(t).CanFloat():
		return object{"type": "number"}
	case reflect.Zero(t).CanInt():
		return object{"type": "integer"}
	case reflect.Zero(t).CanUint():
		return jsonschema.Unsigned
	}

	s.problem("the schema of %s cannot be derived; name it in the feature's TypeNames, and add it to its Schemas", t)
	return object{}
}

// addProperties adds the fields of a struct and of its embedded structs, and returns the names of those that are always present.
func (s *schemaSet) addProperties(properties object, parent string, t reflect.Type) (required []string) {
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous && name == "" && f.Type.Kind() == reflect.Struct {
			required = append(required, s.addProperties(properties, parent, f.Type)...)
			continue
		}
		if name == "-" || !f.IsExported() {
			continue
		}

		name = cmp.Or(name, f.Name)
		optional := strings.Contains(options, "omitempty") || strings.Contains(options, "omitzero")
		isRawJSON := f.Type == reflect.TypeFor[json.RawMessage]()
		schema := s.override(parent, name, isRawJSON)
		switch {
		case schema != nil:
			properties[name] = schema
		case strings.Contains(options, "string"): // a number that is encoded as a string
			properties[name] = jsonschema.Decimal
		case optional && f.Type.Kind() == reflect.Pointer: // a nil pointer is omitted, so the value is never null
			properties[name] = s.ofType(f.Type.Elem())
		default:
			properties[name] = s.ofType(f.Type)
		}
		if !optional {
			required = append(required, name)
		}
	}
	return required
}

// explicitSchemas returns the shared schemas that cannot be derived, because their values have custom encoders or parsers.
func explicitSchemas() map[string]object {
	codes := []string{unauthorized, "not_found", "method_not_allowed", "too_large", "length_required"}
	for _, c := range message.Codes()[1:] { // code 0 is success
		codes = append(codes, c.String())
	}
	return map[string]object{
		"JSONValue":          {"description": "any JSON value"},
		"OpenAPIDescription": jsonschema.Map(jsonschema.Ref("JSONValue")),
		"Address":            jsonschema.WithDescription(jsonschema.String, "a heap address in hexadecimal, such as 0x500000001000"),
		"WatchStateEvent": jsonschema.Object(object{
			"fresh":    jsonschema.WithDescription(jsonschema.Boolean, "false if the state may be stale"),
			"since_ms": object{"type": "integer", "description": "how long the owners have been unreachable"},
		}, "fresh"),

		"Error": jsonschema.Object(object{
			"error": jsonschema.Ref("ErrorDetails"),
			"missing_companies": jsonschema.WithDescription(jsonschema.Array(jsonschema.Unsigned),
				"the companies that an incomplete listing omits; the body then also has the members of the usual response"),
		}, "error"),
		"ErrorCode": jsonschema.Enum(codes...),
		"ErrorDetails": jsonschema.Object(object{
			"code":    jsonschema.Ref("ErrorCode"),
			"message": jsonschema.String,
			"holder":  jsonschema.WithDescription(jsonschema.String, "who holds the lock that could not be acquired"),
			"ms_left": object{"type": "integer", "description": "when that lock expires, unless it is renewed"},
		}, "code", "message"),
	}
}
