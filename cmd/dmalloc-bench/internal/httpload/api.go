package httpload

import (
	"encoding/base64"
	"fmt"
	"net/http"
)

// request is an HTTP request that any of a system's servers accepts. No field contains a tab or a newline.
type request struct{ method, path, body string }

// API describes how a system stores keys over HTTP.
type API struct {
	name   string    // of the system, for put.py
	create []request // sent before the first put
	remove request   // removes all keys
	put    func(key, value string) request
	get    func(key string) request  // linearizable
	encode func(value string) string // how a value appears in the reply to a get
}

const (
	tablePath = "/v1/tables/measured-http"
	keyPrefix = "key-"
	keysEnd   = "key." // the first string after those that start with keyPrefix
)

// Table is the API of a dmalloc table with text keys and values.
var Table = API{
	name:   "dmalloc",
	create: []request{{http.MethodPut, tablePath, `{"keys":"text","type":"text"}`}},
	remove: request{http.MethodDelete, tablePath, ""},
	put:    func(key, value string) request { return request{http.MethodPut, tablePath + "/" + key, quoted(value)} },
	get:    func(key string) request { return request{http.MethodGet, tablePath + "/" + key, ""} },
	encode: quoted,
}

// Etcd is the API of etcd's JSON gateway.
var Etcd = API{
	name: "etcd",
	remove: request{
		method: http.MethodPost,
		path:   "/v3/kv/deleterange",
		body:   fmt.Sprintf(`{"key":%s,"range_end":%s}`, encoded(keyPrefix), encoded(keysEnd)),
	},
	put: func(key, value string) request {
		return request{http.MethodPost, "/v3/kv/put", fmt.Sprintf(`{"key":%s,"value":%s}`, encoded(key), encoded(value))}
	},
	get: func(key string) request {
		return request{http.MethodPost, "/v3/kv/range", fmt.Sprintf(`{"key":%s}`, encoded(key))}
	},
	encode: encoded,
}

// quoted returns the JSON string for a text that needs no escapes.
func quoted(s string) string { return `"` + s + `"` }

// encoded returns the JSON string in which etcd's gateway carries bytes.
func encoded(s string) string { return quoted(base64.StdEncoding.EncodeToString([]byte(s))) }
