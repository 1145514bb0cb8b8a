package web

import (
	"maps"
	"reflect"
	"slices"
	"strings"
)

// streamSchema describes a stream of server-sent events.
type streamSchema struct {
	name string // of the union of all payloads
	// payloads has the data of each event type: the name of a schema, a mergePatchOf, or a value of the Go type that is sent.
	payloads map[string]any
}

// mergePatchOf stands for a JSON merge patch (RFC 7386) of a Go type. The arrays named in byID are patched as objects whose keys
// are the ids of the elements.
type mergePatchOf struct {
	value any
	byID  []string
}

// stream describes the events of a route. OpenAPI 3.1 has no notation for them, so schema describes the data of one event, and
// x-events has the schema for each event type.
func (s *schemaSet) stream(rt *route) object {
	stream := rt.events
	if stream == nil {
		s.problem("the events of %s have no schemas; set the route's Events", rt.name)
		return object{}
	}
	events, union := object{}, []object{}
	for _, event := range slices.Sorted(maps.Keys(stream.payloads)) {
		var schema object
		switch payload := stream.payloads[event].(type) {
		case string:
			schema = schemaRef(payload)
		case mergePatchOf:
			schema = s.mergePatch(s.ofType(reflect.TypeOf(payload.value)), payload.byID)
		default:
			schema = s.ofType(reflect.TypeOf(payload))
		}
		events[event] = schema
		if !slices.ContainsFunc(union, func(other object) bool { return reflect.DeepEqual(other, schema) }) {
			union = append(union, schema)
		}
	}
	return object{"schema": s.define(stream.name, withDescription(unionSchema(union...), "the data of one server-sent event")), "x-events": events}
}

// mergePatch describes a patch of the schema that target refers to. A patch replaces values other than objects entirely.
func (s *schemaSet) mergePatch(target object, byID []string) object {
	path, _ := target["$ref"].(string)
	name := strings.TrimPrefix(path, schemaPrefix)
	properties, ok := s.named[name]["properties"].(object)
	if !ok {
		return target
	}
	required, _ := s.named[name]["required"].([]string)
	patched := object{}
	for property, value := range properties {
		schema := s.mergePatch(value.(object), nil)
		if items, ok := schema["items"].(object); ok && slices.Contains(byID, property) {
			schema = withDescription(mapSchema(nullableSchema(s.mergePatch(items, nil))), "the changed elements by id; null removes one")
		}
		if !slices.Contains(required, property) {
			schema = nullableSchema(schema)
		}
		patched[property] = schema
	}
	return s.define(name+"Patch", withDescription(objectSchema(patched), "a JSON merge patch (RFC 7386) of "+name))
}
