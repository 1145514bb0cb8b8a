package web

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"dmalloc/internal/server/web/internal/jsonschema"
)

// StreamSchema describes a stream of server-sent events.
type StreamSchema struct {
	Name string // of the union of all payloads
	// Payloads has the data of each event type: the name of a schema, a MergePatchOf, or a value of the Go type that is sent.
	Payloads map[string]any
}

// MergePatchOf stands for a JSON merge patch (RFC 7386) of a Go type. The arrays named in ByID are patched as objects whose keys
// are the ids of the elements.
type MergePatchOf struct {
	Value any
	ByID  []string
}

// stream describes the events of a route. OpenAPI 3.1 has no notation for them, so schema describes the data of one event, and
// x-events has the schema for each event type.
func (s *schemaSet) stream(rt *Route) object {
	stream := rt.Events
	if stream == nil {
		s.problem("the events of %s have no schemas; set the route's Events", rt.Name)
		return object{}
	}

	events := object{}
	union := []object{} // the distinct schemas of the events
	for _, event := range slices.Sorted(maps.Keys(stream.Payloads)) {
		var schema object
		switch payload := stream.Payloads[event].(type) {
		case string:
			schema = jsonschema.Ref(payload)
		case MergePatchOf:
			schema = s.mergePatch(s.ofType(reflect.TypeOf(payload.Value)), payload.ByID)
		default:
			schema = s.ofType(reflect.TypeOf(payload))
		}
		events[event] = schema
		if !slices.ContainsFunc(union, func(other object) bool { return reflect.DeepEqual(other, schema) }) {
			union = append(union, schema)
		}
	}

	data := jsonschema.WithDescription(jsonschema.Union(union...), "the data of one server-sent event")
	return object{"schema": s.define(stream.Name, data), "x-events": events}
}

// mergePatch returns the schema of a merge patch of the named schema that target refers to. A patch replaces any value other than
// an object entirely, so for those it returns target itself. byID is as in MergePatchOf.
func (s *schemaSet) mergePatch(target object, byID []string) object {
	path, _ := target["$ref"].(string)
	name := strings.TrimPrefix(path, jsonschema.RefPrefix)
	properties, ok := s.named[name]["properties"].(object)
	if !ok {
		return target
	}

	required, _ := s.named[name]["required"].([]string)
	patched := object{}
	for property, value := range properties {
		schema := s.mergePatch(value.(object), nil)
		if items, ok := schema["items"].(object); ok && slices.Contains(byID, property) {
			element := jsonschema.Nullable(s.mergePatch(items, nil))
			schema = jsonschema.WithDescription(jsonschema.Map(element), "the changed elements by id; null removes one")
		}
		if !slices.Contains(required, property) { // a patch removes an optional property by setting it to null
			schema = jsonschema.Nullable(schema)
		}
		patched[property] = schema
	}

	patch := jsonschema.WithDescription(jsonschema.Object(patched), "a JSON merge patch (RFC 7386) of "+name)
	return s.define(name+"Patch", patch)
}
