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
)

// schemaSet derives the named schemas of the OpenAPI description from the routes: responses from their Go types, and requests
// from their fields. Anything that it cannot name or describe gets an inline schema and an entry in problems, which fails a test.
type schemaSet struct {
	named      map[string]object
	explicit   map[string]object       // the schemas that are written out instead of derived
	types      map[string]reflect.Type // the Go type that each name was given to
	typeNames  map[string]string
	properties map[string]object
	problems   []string
}

func newSchemaSet() *schemaSet {
	s := &schemaSet{explicit: map[string]object{}, typeNames: map[string]string{}, properties: map[string]object{}, types: map[string]reflect.Type{}}
	for _, f := range newFeatures() {
		merge(s, s.explicit, f.schemas)
		merge(s, s.typeNames, f.typeNames)
		merge(s, s.properties, f.properties)
	}
	s.named = maps.Clone(s.explicit)
	return s
}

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
	return schemaRef(name)
}

// request describes the JSON body of a route.
func (s *schemaSet) request(rt *route) object {
	return s.ofFields(cmp.Or(rt.requestName, strings.ToUpper(rt.name[:1])+rt.name[1:]+"Request"), rt.body)
}

// ofFields describes an object in a request.
func (s *schemaSet) ofFields(name string, fields []field) object {
	if s.explicit[name] != nil {
		return schemaRef(name)
	}
	properties, required := object{}, []string{}
	for _, f := range fields {
		schema := s.override(name, f.name, f.kind == Any)
		if schema == nil {
			schema = s.ofField(f)
		}
		properties[f.name] = withDescription(schema, f.about)
		if f.required {
			required = append(required, f.name)
		}
	}
	return s.define(name, withKeyword(objectSchema(properties, required...), "additionalProperties", false))
}

func (s *schemaSet) ofField(f field) object {
	if f.kind != Nested && f.kind != Steps && f.kind != Batch {
		return kinds[f.kind].schema
	}
	if f.of.name == "" {
		s.problem(`the object in the request field %q has no schema name; set the Name of its Of`, f.name)
	}
	part := s.ofFields(f.of.name, f.of.fields)
	if f.kind != Nested {
		return withKeyword(kinds[f.kind].schema, "items", part)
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

// ofType describes how encoding/json encodes a type.
func (s *schemaSet) ofType(t reflect.Type) object {
	name := s.typeNames[t.String()]
	if name == "" {
		if t.Kind() == reflect.Struct && !typeImplements[encoding.TextMarshaler](t) {
			s.problem(`the type %s has no schema name; add %[1]q: "PublicName" to the feature's TypeNames`, t.String())
			return object{"type": "object"}
		}
		return s.derive("", t)
	}
	if s.explicit[name] != nil || s.types[name] == t {
		return schemaRef(name)
	}
	s.types[name] = t // before derive, because a type may contain itself
	return s.define(name, s.derive(name, t))
}

func typeImplements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

func (s *schemaSet) derive(name string, t reflect.Type) object {
	switch kind := t.Kind(); {
	case typeImplements[encoding.TextMarshaler](t):
		return stringSchema
	case typeImplements[json.Marshaler](t): // its fields say nothing about its encoding
	case kind == reflect.Pointer:
		return nullableSchema(s.ofType(t.Elem()))
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return kinds[Base64].schema
	case kind == reflect.Slice, kind == reflect.Array:
		return arraySchema(s.ofType(t.Elem()))
	case kind == reflect.Map:
		return mapSchema(s.ofType(t.Elem()))
	case kind == reflect.Struct:
		properties := object{}
		return objectSchema(properties, s.addProperties(properties, name, t)...)
	case kind == reflect.Bool:
		return booleanSchema
	case kind == reflect.String:
		return stringSchema
	case reflect.Zero(t).CanFloat():
		return object{"type": "number"}
	case reflect.Zero(t).CanInt():
		return object{"type": "integer"}
	case reflect.Zero(t).CanUint():
		return unsignedSchema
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
		switch schema := s.override(parent, name, f.Type == reflect.TypeFor[json.RawMessage]()); {
		case schema != nil:
			properties[name] = schema
		case strings.Contains(options, "string"):
			properties[name] = decimalSchema
		case optional && f.Type.Kind() == reflect.Pointer:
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
