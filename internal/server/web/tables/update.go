package tables

import (
	"context"
	"net/http"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// updateRoutes change a key without sending its value.
func updateRoutes() []web.Route {
	ttlCodes := []message.Code{message.Missing, message.Conflict, message.Unsupported}
	return []web.Route{
		{
			Method: "POST",
			Path:   "/v1/tables/{name}/{key}/increment",
			Name:   "incrementKey",
			About: "atomically add to the 64-bit integer at a key, and return the sum. A missing key counts as 0. " +
				"The table's value type must be int or any, or else text or bytes for decimal digits",
			Scope:    web.ScopeFull,
			Role:     message.ReadWrite,
			Keyed:    true,
			Basis:    true,
			Receipts: true,
			Body:     input.IncrementFields,
			Status:   http.StatusOK,
			Codes:    []message.Code{message.Missing, message.OutOfBounds, message.OutOfMemory, message.Unsupported},
			Handler:  web.Handle(decodeIncrement, incrementKey),
		},
		{
			Method:    "PUT",
			Path:      "/v1/tables/{name}/{key}/ttl",
			Name:      "expireKey",
			About:     "give an existing key a new TTL. Its value and version stay. With If-Match, the key must still have that version",
			Scope:     web.ScopeFull,
			Role:      message.ReadWrite,
			Keyed:     true,
			Basis:     true,
			Versioned: true,
			Body:      []input.Field{input.NewTTLField},
			Status:    http.StatusNoContent,
			Codes:     ttlCodes,
			Handler:   web.Handle(decodeExpire, expireKey),
		},
		{
			Method:    "DELETE",
			Path:      "/v1/tables/{name}/{key}/ttl",
			Name:      "persistKey",
			About:     "remove the TTL of an existing key. Its value and version stay. With If-Match, the key must still have that version",
			Scope:     web.ScopeFull,
			Role:      message.ReadWrite,
			Keyed:     true,
			Basis:     true,
			Versioned: true,
			Status:    http.StatusNoContent,
			Codes:     ttlCodes,
			Handler:   web.Handle(decodeRemove, persistKey),
		},
	}
}

type increment struct {
	delta int64
	ttl   time.Duration
}

func decodeIncrement(d *web.Decoder) increment {
	d.AllowEmptyBody()
	delta, ttl, err := input.IncrementIn(d.Fields())
	d.Check(err)
	d.BindKey(delta, ttl)
	return increment{delta, ttl}
}

func incrementKey(ctx context.Context, c *web.Call, h web.Heap, x increment) (client.TableCounter, error) {
	var counter client.TableCounter
	err := c.OnBasis(ctx, c.Vars[:1], func(ctx context.Context) (err error) {
		counter, err = h.TableIncrement(ctx, c.Vars[0], c.Vars[1], x.delta, x.ttl)
		return err
	})
	const byContent = false
	return counter, explainNoTable(err, c.Vars[0], byContent)
}

func decodeExpire(d *web.Decoder) time.Duration {
	ttl, err := input.TTLIn(d.Fields(), message.ParseTTL)
	d.Check(err)
	d.BindKey(d.Conditions(), ttl) // Conditions are the conditional headers, such as If-Match
	return ttl
}

// expireKey sets a key's TTL. changeValue turns the request's conditional headers into the version that the key must have.
func expireKey(ctx context.Context, c *web.Call, h web.Heap, ttl time.Duration) (web.None, error) {
	return web.None{}, changeValue(ctx, c, func(ctx context.Context, ifVersion uint64) error {
		return h.TableExpire(ctx, c.Vars[0], c.Vars[1], ifVersion, ttl)
	})
}

func persistKey(ctx context.Context, c *web.Call, h web.Heap, _ web.None) (web.None, error) {
	return web.None{}, changeValue(ctx, c, func(ctx context.Context, ifVersion uint64) error {
		return h.TablePersist(ctx, c.Vars[0], c.Vars[1], ifVersion)
	})
}
