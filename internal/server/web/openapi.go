package web

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"dmalloc/internal/command/basis"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// object is a JSON object in the OpenAPI description.
type object = map[string]any

// openapi serves GET /openapi.json.
func (c *Call) openapi() error {
	description := newSchemaSet().describe(c.s.routes)
	description["servers"] = c.s.servers(c.R)
	b, err := json.MarshalIndent(description, "", " ")
	if err != nil {
		return fmt.Errorf("encode the OpenAPI description: %w", err)
	}
	return WriteBody(c.W, http.StatusOK, c.Route.ContentType, append(b, '\n'))
}

// describe returns the OpenAPI 3.1 description of the routes, without servers.
func (s *schemaSet) describe(routes []Route) object {
	paths := map[string]object{}
	for i := range routes {
		rt := &routes[i]
		if paths[rt.Path] == nil {
			paths[rt.Path] = object{}
		}
		paths[rt.Path][strings.ToLower(rt.Method)] = s.operation(rt)
	}
	return object{
		"openapi": "3.1.0",
		"info": object{
			"title":   "dmalloc",
			"version": "1",
			"description": "A replicated heap shared by a cluster. Any node can serve any request. " +
				"Register numbers are 64-bit integers, but JavaScript and jq round JSON numbers above 2^53. " +
				"Responses therefore contain each register number twice: as a number in addr or next, " +
				"and as an exact decimal string in address or next_address. Requests accept both numbers and strings.",
		},
		"paths":    paths,
		"security": []object{{}, {"bearer": []string{}}}, // the empty requirement is for nodes without tokens
		"components": object{
			"securitySchemes": object{"bearer": object{"type": "http", "scheme": "bearer"}},
			"schemas":         s.named,
		},
	}
}

// operation describes one route.
func (s *schemaSet) operation(rt *Route) object {
	op := object{
		"operationId": rt.Name,
		"summary":     rt.About,
		"responses":   s.responses(rt),
		"parameters":  parameters(rt),
	}
	if rt.needsToken() {
		op["x-role"] = rt.access().String()
	}

	switch {
	case rt.RawBody:
		content := object{"application/octet-stream": object{}}
		if name := rt.RequestName; name != "" {
			content["application/json"] = object{"schema": jsonschema.Ref(name)}
		}
		op["requestBody"] = object{"required": true, "content": content}
	case rt.Body != nil:
		content := object{"application/json": object{"schema": s.request(rt)}}
		op["requestBody"] = object{"required": true, "content": content}
	}
	return op
}

// pathParam describes the placeholder in segment i of the path. It reports false for any other segment.
func (rt *Route) pathParam(i int) (PathParam, bool) {
	if p, ok := rt.pathParams[rt.segments[i]]; ok {
		return p, true
	}
	switch rt.segments[i] {
	case "{addr}":
		return PathParam{
			Schema: object{"type": "string"},
			About: "a heap address or register number, in decimal or in hexadecimal with 0x. " +
				"The name or the handle of an allocation can be used in place of a heap address",
		}, true
	case "{id}":
		return PathParam{
			Schema: object{"type": "integer", "minimum": 0},
			About:  "the id, as listed by GET /v1/" + rt.segments[i-1],
		}, true
	case "{name}":
		return PathParam{
			Schema: object{"type": "string", "minLength": 1, "maxLength": message.MaxJobName},
			About:  "the name, as listed by GET /v1/" + rt.segments[i-1],
		}, true
	}
	return PathParam{}, false
}

// parameters describes the parameters of a route in its path, its query and its headers.
func parameters(rt *Route) []object {
	all := []object{}
	for i, s := range rt.segments {
		if p, ok := rt.pathParam(i); ok {
			all = append(all, object{
				"name":        strings.Trim(s, "{}"),
				"in":          "path",
				"required":    true,
				"schema":      p.Schema,
				"description": p.About,
			})
		}
	}

	limited := "the request"
	if rt.Long {
		limited = "each step of the request"
	}
	timeout := Param{"timeout", "the time limit for " + limited + ", such as 2s or 500ms; at most " + rt.timeoutLimit().String()}
	for _, p := range append(slices.Clone(rt.Query), timeout) {
		all = append(all, object{"name": p.Name, "in": "query", "schema": object{"type": "string"}, "description": p.About})
	}

	return append(all, headerParameters(rt)...)
}

// headerParameters describes the request headers that a route honors.
func headerParameters(rt *Route) (all []object) {
	add := func(name string, schema object, description string) {
		all = append(all, object{"name": name, "in": "header", "schema": schema, "description": description})
	}

	if rt.Keyed {
		add("Idempotency-Key", object{"type": "string", "minLength": 1, "maxLength": maxKey},
			"a random string. A retry with the same key is applied only once")
		add(ageHeader, object{"type": "number", "minimum": 0, "maximum": maxAge},
			"the seconds since the first attempt with this Idempotency-Key, and 0 in that attempt. A retry whose result may have been evicted then always fails with too_old")
	}
	if rt.Basis {
		add(basisHeader, object{"type": "string", "minLength": 1, "maxLength": basis.MaxText},
			"none, or the value of this header in an earlier response, which saves a round trip. It must be the same in all attempts. "+
				"If a response has exactly the value outdated, nothing was changed: send the request again with a new key, and with none. "+
				"A value that ends in \"; max-age=SECONDS\" follows a restore or a recovery: see docs/reference/retries.md")
	}
	if rt.issuesReceipts() {
		add(receiptHeader, object{"type": "string", "enum": []string{"yes"}},
			"request receipts for the change. The Receipt header of the response then contains their ids, for use with GET /v1/receipts/{receipt}")
	}
	if rt.Versioned {
		add("If-Match", object{"type": "string"},
			"proceed only if the resource has one of these ETags or, with *, if it exists")
		add("If-None-Match", object{"type": "string"},
			"proceed only if the resource has none of these ETags or, with *, if it does not exist; otherwise a read returns 304 and a write returns 412")
	}
	if rt.Ranged {
		if rt.Method == http.MethodGet {
			add("Range", object{"type": "string"}, "the byte range to read, such as bytes=20-99, bytes=20- or bytes=-80")
		} else {
			add("Content-Range", object{"type": "string", "pattern": "^bytes [0-9]+-[0-9]+/([0-9]+|\\*)$"},
				"the byte range to write, relative to the address: with bytes 20-99/100 or bytes 20-99/*, the body is written at the address + 20")
		}
	}
	return all
}

// responses describes success, the route's specific errors, and a default for all others.
func (s *schemaSet) responses(rt *Route) object {
	success := object{"description": http.StatusText(rt.Status)}
	if content := s.successContent(rt); len(content) > 0 {
		success["content"] = content
	}
	failed := object{"application/json": object{"schema": jsonschema.Ref("Error")}}
	out := object{
		fmt.Sprint(rt.Status): success,
		"default":             object{"description": "the request was rejected or failed", "content": failed},
	}

	if rt.Versioned && rt.Method == http.MethodGet {
		out[fmt.Sprint(http.StatusNotModified)] = object{"description": http.StatusText(http.StatusNotModified)}
	}
	if rt.Ranged && rt.Method == http.MethodGet {
		out[fmt.Sprint(http.StatusPartialContent)] = object{
			"description": http.StatusText(http.StatusPartialContent),
			"content":     object{rt.ContentType: object{}},
		}
	}

	codes := errorCodes(rt)
	for _, status := range slices.Sorted(maps.Keys(codes)) {
		out[fmt.Sprint(status)] = object{"description": strings.Join(codes[status], ", "), "content": failed}
	}
	return out
}

// errorCodes returns the error codes with which a route can fail, by HTTP status.
func errorCodes(rt *Route) map[int][]string {
	codes := map[int][]string{}
	add := func(status int, code string) { codes[status] = append(codes[status], code) }

	for _, c := range append([]message.Code{message.InvalidArgument, message.Forbidden}, rt.Codes...) {
		add(c.HTTPStatus(), c.String())
	}
	if rt.Keyed {
		add(message.TooOld.HTTPStatus(), message.TooOld.String())
	}
	if rt.RawBody || rt.Body != nil {
		add(http.StatusRequestEntityTooLarge, "too_large")
		add(http.StatusRequestTimeout, message.Timeout.String())
	}
	if rt.RawBody {
		add(http.StatusLengthRequired, "length_required")
	}
	if rt.Ranged && rt.Method == http.MethodGet {
		add(http.StatusRequestedRangeNotSatisfiable, message.OutOfBounds.String())
	}
	if !rt.Unlimited { // probes and metrics ignore preconditions, and are exempt from the limits
		add(http.StatusPreconditionFailed, conflict)
	}
	if rt.Method != http.MethodGet {
		add(http.StatusUnsupportedMediaType, message.Unsupported.String())
	}

	add(message.Unavailable.HTTPStatus(), message.Unavailable.String())
	if !rt.Unlimited {
		add(message.Busy.HTTPStatus(), message.Busy.String())
		add(message.Timeout.HTTPStatus(), message.Timeout.String())
	}
	return codes
}

// successContent describes the body of a successful response, by media type.
func (s *schemaSet) successContent(rt *Route) object {
	content := object{}
	if rt.ContentType != "" {
		content[rt.ContentType] = object{}
	}
	switch {
	case rt.Response != nil:
		content["application/json"] = object{"schema": s.ofType(reflect.TypeOf(rt.Response))}
	case rt.ResponseName != "":
		content["application/json"] = object{"schema": jsonschema.Ref(rt.ResponseName)}
	}
	if rt.ContentType == EventStream || rt.takes(WatchParameter) {
		content[EventStream] = s.stream(rt)
	}
	return content
}
