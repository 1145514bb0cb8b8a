package web

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"dmalloc/client"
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

var documentStreamSchema = streamSchema{"DocumentEvent", map[string]any{
	client.DocumentWhole:   "DocumentContentEvent",
	client.DocumentChanged: "DocumentChangesEvent",
	client.DocumentCurrent: "DocumentCurrentEvent",
	client.DocumentGone:    "DocumentGoneEvent",
	client.DocumentFell:    "DocumentRollbackEvent",
	client.DocumentState:   "WatchStateEvent",
}}

// streamSchemas lists the event streams by route.
var streamSchemas = map[string]streamSchema{
	"watchDocument":  documentStreamSchema,
	"watchDocuments": documentStreamSchema,
	"listKeys": {"TableEvent", map[string]any{
		client.WatchReset:  "EmptyEvent",
		client.WatchReady:  "EmptyEvent",
		client.WatchPut:    client.TableRow{},
		client.WatchRemove: "KeyRemovedEvent",
		client.WatchExpire: "KeyRemovedEvent",
		client.WatchState:  "WatchStateEvent",
		"error":            "Error",
	}},
	"watchPicture": {"ClusterViewEvent", map[string]any{
		"state":  client.Picture{},
		"change": mergePatchOf{client.Picture{}, []string{"nodes", "companies", "events"}},
	}},
}

// eventSchemas describes the JSON of client.DocumentEvent and client.TableEvent.
func eventSchemas() map[string]object {
	documentEvent := func(properties object, required ...string) object {
		properties["name"], properties["rev"] = withDescription(stringSchema, "NAMESPACE/ID"), decimalSchema
		return objectSchema(properties, append(required, "name", "rev")...)
	}
	edits := withDescription(arraySchema(stringSchema), "the changes_id of recent edits that this version includes")
	fresh := withDescription(booleanSchema, "false if the state may be stale")
	unconfirmed := withDescription(booleanSchema, "present and false until the namespace's custom pager has confirmed the document")
	return map[string]object{
		"DocumentContentEvent": documentEvent(object{"hash": stringSchema, "fresh": fresh, "document": schemaRef("Document"), "edits": edits},
			"hash", "fresh", "document"),
		"DocumentChangesEvent": documentEvent(object{"hash": stringSchema, "fresh": unconfirmed, "from": decimalSchema, "changes": arraySchema(schemaRef("DocumentChange")), "edits": edits},
			"hash", "from", "changes"),
		"DocumentCurrentEvent":  documentEvent(object{"hash": stringSchema}, "hash"),
		"DocumentGoneEvent":     documentEvent(object{"fresh": unconfirmed}),
		"DocumentRollbackEvent": documentEvent(object{"from": decimalSchema}, "from"),
		"KeyRemovedEvent":       objectSchema(object{"key": stringSchema, "version": unsignedSchema}, "key", "version"),
		"EmptyEvent":            objectSchema(object{}),
		"WatchStateEvent": objectSchema(object{"fresh": fresh,
			"since_ms": object{"type": "integer", "description": "how long the owners have been unreachable"}}, "fresh"),
	}
}

// stream describes the events of a route. OpenAPI 3.1 has no notation for them, so schema describes the data of one event, and
// x-events has the schema for each event type.
func (s *schemaSet) stream(rt *route) object {
	stream, ok := streamSchemas[rt.name]
	if !ok {
		s.problem(`the events of %s have no schemas; add %[1]q: {"PublicName", map[string]any{"EVENT": goType{}}} to streamSchemas in openapi_events.go`, rt.name)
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
